"""The campaign on one setup. It has rounds, each with a new cluster, because the clients would soon fill any disk."""

import contextlib
import dataclasses
import pathlib
import random
import subprocess
import time

from exactly_once import events
from exactly_once.cluster import Cluster, Setup
from harness.checks import Failure, say
from harness.commands import workspace

# A round ends at the first of these limits.
ROUND_EVENTS = 50
ROUND_SIZE_BYTES = 2_000_000_000


@dataclasses.dataclass
class Campaign:
    setup: Setup
    ports: list[int]
    broker: str
    clients: list[str]
    workloads: list[str]
    kinds: list[str]
    seed: int
    event_count: int
    duration_s: float
    timeout_s: int
    trace: bool
    keep: bool

    def run(self) -> None:
        self.random = random.Random(f"{self.seed} {self.setup.name}")
        self.schedule = events.schedule(self.kinds, self.random)
        self.deadline = time.monotonic() + self.duration_s
        self.played = 0
        while not self.is_over():
            with workspace(f"exactly-once-{self.setup.name}", lambda: self.keep) as directory, contextlib.ExitStack() as processes:
                self.play_round(processes, directory)
        say(f"{self.setup.name}: {self.played} events of seed {self.seed} have passed")

    def is_over(self) -> bool:
        return self.played >= self.event_count or self.deadline < time.monotonic()

    def play_round(self, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
        stage = "the start"
        try:
            cluster = Cluster(processes, directory, self.setup, self.ports, self.broker)
            cluster.start_clients(self.clients, self.workloads, self.timeout_s, trace=self.trace)
            for _ in range(ROUND_EVENTS):
                self.played += 1
                kind = next(self.schedule)
                stage = f"event {self.played}, {kind}"
                say(f"{self.setup.name}: {stage}")
                events.play(kind, cluster, self.random)
                if self.is_over() or cluster.size_bytes() > ROUND_SIZE_BYTES:
                    break
            stage = f"the last check, after {stage}"
            say(f"{self.setup.name}: {cluster.judge.request('finish')}")
        except (Failure, subprocess.SubprocessError) as failure:
            raise Failure(f"seed {self.seed}, {stage}: {failure}\n# {self.command()}") from failure

    def command(self) -> str:
        """The command that repeats the events so far."""
        return (f"compat-tests/run exactly_once --broker {self.broker} --setup {self.setup.name} --seed {self.seed}"
                f" --events {max(self.played, 1)} --client {' '.join(self.clients)} --workload {' '.join(self.workloads)}"
                f" --kind {' '.join(self.kinds)}")
