"""The processes of the steps, and their outcomes.

Each step has a directory, which is emptied when the step starts. It holds the step's log, its products, and its outcome with its key. An
outcome therefore never outlives the files that later steps need.
"""

import contextlib
import dataclasses
import functools
import hashlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterable

from . import plan
from .plan import Files, Input, Load, Steps

PASSED = "passed"
NOT_RUN = "not run"
# A busy step shares the cores with another one, and can also wait for its lock of cargo.
TIMEOUTS_S = {Load.BUSY: 180 * 60.0, Load.WAITING: 90 * 60.0, Load.ALONE: 90 * 60.0}
# An interrupted step has this time to end its brokers.
STOP_TIMEOUT_S = 60
POLL_INTERVAL_S = 0.05


@dataclasses.dataclass(frozen=True)
class Running:
    process: subprocess.Popen[bytes]
    key: str
    first_port: int
    began: float


@dataclasses.dataclass(frozen=True)
class Runner:
    steps: Steps
    checkout: pathlib.Path
    directory: pathlib.Path
    environment: dict[str, str]

    def outcomes(self) -> dict[str, str]:
        """The outcome of each step with the inputs that it has now."""
        digest = self.snapshot()
        outcomes = {}
        for name in self.steps:
            record = self.directory / name / "outcome"
            key, _, outcome = (record.read_text() if record.exists() else "").partition(" ")
            outcomes[name] = outcome if key == plan.key(self.steps, name, digest) else NOT_RUN
        return outcomes

    def passed(self) -> set[str]:
        return {name for name, outcome in self.outcomes().items() if outcome == PASSED}

    def run(self, names: Iterable[str]) -> None:
        """Goes on after a failure, without the steps that need the failed one."""
        waiting = set(names)
        # A step that does not get to start must not count with its earlier outcome.
        for outdated in waiting:
            (self.directory / outdated / "outcome").unlink(missing_ok=True)
        running: dict[str, Running] = {}
        try:
            while True:
                # An edit during the run can outdate the files of a needed step, so each round reads the outcomes again.
                passed = self.passed()
                while name := plan.next_step(self.steps, waiting, running, passed):
                    waiting.remove(name)
                    running[name] = self.start(name, plan.first_port([step.first_port for step in running.values()]))
                if not running:
                    return
                name = self.wait(running)
                self.finish(name, running[name])
                del running[name]
        finally:
            stop([step.process for step in running.values()])

    def start(self, name: str, first_port: int) -> Running:
        out = self.directory / name
        if out.exists():
            shutil.rmtree(out)
        out.mkdir(parents=True)
        key = plan.key(self.steps, name, self.snapshot())
        variables = {"VERIFY": str(self.directory), "OUT": str(out), "COMPAT_PORT": str(first_port)}
        print(f"== {name}: {out / 'log'}", flush=True)
        with (out / "log").open("wb") as log:
            process = subprocess.Popen(["bash", "-c", self.steps[name].command], cwd=self.checkout, env=self.environment | variables,
                                       start_new_session=True, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return Running(process, key, first_port, time.monotonic())

    def wait(self, running: dict[str, Running]) -> str:
        """Returns the first step that exits or reaches its timeout."""
        while True:
            for name, step in running.items():
                if step.process.poll() is not None or TIMEOUTS_S[self.steps[name].load] < time.monotonic() - step.began:
                    return name
            time.sleep(POLL_INTERVAL_S)

    def finish(self, name: str, step: Running) -> None:
        minutes, seconds = divmod(round(time.monotonic() - step.began), 60)
        status = step.process.poll()
        stop([step.process])
        log = (self.directory / name / "log").read_text(errors="replace")
        outcome = judge(status, log)
        if outcome != PASSED:
            print(*log.splitlines()[-30:], sep="\n")
        if step.key == plan.key(self.steps, name, self.snapshot()):
            (self.directory / name / "outcome").write_text(f"{step.key} {outcome}")
        else:
            print(f"The inputs of {name} have changed while it ran, so its outcome is not kept.")
        print(f"{name:32}{outcome:10}{minutes:3} min {seconds:2} s", flush=True)

    def snapshot(self) -> Callable[[Input], str]:
        """A function that reads each input once, because most steps share theirs."""
        return functools.cache(functools.partial(digest, self.checkout))


def digest(checkout: pathlib.Path, source: Input) -> str:
    output = subprocess.run(source.command, cwd=checkout, check=True, stdout=subprocess.PIPE).stdout
    if not isinstance(source, Files):
        return hashlib.sha256(output).hexdigest()
    total = hashlib.sha256()
    # The order of git's list changes when a file is added to the index, and the list also has deleted files.
    for name in sorted(set(output.split(b"\0"))):
        path = checkout / os.fsdecode(name)
        if path.is_file():
            total.update(repr((name, path.stat().st_mode & 0o100, hashlib.sha256(path.read_bytes()).digest())).encode())
    return total.hexdigest()


def judge(status: int | None, log: str) -> str:
    if status is None:
        return "TIMED OUT"
    if status != 0:
        return "FAILED"
    # A test that the machine does not allow says so, and exits with 0.
    return "SKIPPED" if re.search(r"\bSKIPPED\b", log) else PASSED


def stop(processes: list[subprocess.Popen[bytes]]) -> None:
    """Ends what is left of these steps. SIGINT comes first, because on that signal the scripts end their clients and brokers."""
    deadline = time.monotonic() + STOP_TIMEOUT_S
    try:
        for process in processes:
            send(process, signal.SIGINT)
        for process in processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(max(0, deadline - time.monotonic()))
    finally:
        for process in processes:
            send(process, signal.SIGKILL)
            process.wait()


def send(process: subprocess.Popen[bytes], number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, number)
