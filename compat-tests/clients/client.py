"""A client's program, which gets the ids of scenarios and reports their outcomes. harness/talk/README.md has the protocol."""

import contextlib
import itertools
import os
import pathlib
import queue
import signal
import subprocess
import threading
import time
from collections.abc import Iterable

from harness import CACHE, TESTS
from harness.nodes import Node, restart

SCENARIO_TIMEOUT_S = 300
TIMEOUTS_S = {"idempotent-kills": 600, "group-kill-9": 1200, "groups-admin": 600, "streams-group": 600, "txn-kill-9": 1500,
              "txn-streams": 600, "verifiable": 1800}


def environment(nodes: list[Node], **variables: str) -> dict[str, str]:
    return os.environ | {
        "BOOTSTRAP": ",".join(node.broker_address for node in nodes), "DATA": str(nodes[0].data), "REPLICAS": str(len(nodes)),
        "CERTIFICATES": str(CACHE / "certificates"),
    } | variables


def kill_session(process: subprocess.Popen[str]) -> None:
    """Ends a script and all that it has started."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Client:
    """The program starts with the first scenario, and again after it has ended. Where it asks for a restart, the nodes take turns."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path, name: str, nodes: list[Node], **variables: str) -> None:
        self.name, self.directory, self.nodes = name, directory, nodes
        self.environment, self.turns = environment(nodes, **variables), itertools.cycle(nodes)
        self.process: subprocess.Popen[str] | None = None
        self.has_restarted_broker = False
        processes.callback(self.end)

    def run(self, scenario: str) -> tuple[str, str]:
        """Returns PASS, FAIL, NONE or SKIP, and the detail."""
        if not self.process or self.process.poll() is not None:
            self.start()
        deadline = time.monotonic() + TIMEOUTS_S.get(scenario, SCENARIO_TIMEOUT_S)
        reason = "the client program ended"
        try:
            self.say(scenario)
            while (line := self.lines.get(timeout=max(0, deadline - time.monotonic()))) is not None:
                word, _, rest = line.partition(" ")
                if word in ("PASS", "FAIL", "NONE", "SKIP"):
                    return word, rest[:300]
                if word == "BROKER":
                    restart(next(self.turns), {"restart": signal.SIGTERM, "kill": signal.SIGKILL}[rest])
                    self.has_restarted_broker = True
                    self.say("ok")
        except queue.Empty:
            reason = "no response in time"
        except BrokenPipeError:
            pass
        self.end()
        return "FAIL", reason

    def start(self) -> None:
        def listen(output: Iterable[str], lines: queue.Queue[str | None]) -> None:
            for line in output:
                lines.put(line.rstrip("\n"))
            lines.put(None)

        with (self.directory / "client.log").open("ab") as log:
            self.process = subprocess.Popen(
                [TESTS / "clients" / self.name / "client", "run"], cwd=self.directory, env=self.environment, text=True,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, start_new_session=True)
        self.lines, self.has_restarted_broker = queue.Queue[str | None](), False
        threading.Thread(target=listen, args=(self.process.stdout, self.lines), daemon=True).start()

    def say(self, line: str) -> None:
        assert self.process and self.process.stdin
        os.write(self.process.stdin.fileno(), f"{line}\n".encode())

    def end(self) -> None:
        if self.process:
            kill_session(self.process)
            self.process = None
