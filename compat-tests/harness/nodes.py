"""Nodes that either Apache Kafka or sordini can run, for `exactly-once`, `migration`, `mirroring`, `registry` and `tiered`."""

import base64
import contextlib
import importlib.machinery
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import time
import types
import uuid
from collections.abc import Callable, Iterable
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
run = types.ModuleType("run")
run.__file__ = str(HERE / "run")
importlib.machinery.SourceFileLoader("run", run.__file__).exec_module(run)

# Up to five JVMs share the machine, and each runs for a few minutes at most.
JVM = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"
# Errors that Apache Kafka also logs when its own nodes restart or the machine is busy, and the one that docs/migration.md names.
USUAL_ERRORS = (
    r"Could not find offset index file corresponding to log file \S+-delete/",
    r"\[ControllerApis .*\n.*NotControllerException",
    r"\[GroupCoordinator .*deleted topics .*\n.*(CoordinatorLoadInProgress|NotCoordinator)Exception",
    r"Exceptionally slow controller event",
)

# A part of a test gets a stack that ends its processes, and an empty directory.
Part = Callable[[contextlib.ExitStack, pathlib.Path], None]


class Node:
    """A properties file and its data directory, which either program can run. Each start has a log of its own."""

    def __init__(self, directory: pathlib.Path, node_id: int, roles: str, port: int) -> None:
        self.id, self.roles, self.port = node_id, roles, port
        self.is_broker, self.is_controller = "broker" in roles, "controller" in roles
        self.broker_address, self.controller_address = f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"
        self.directory = directory / str(node_id)
        self.directory.mkdir()
        self.properties = self.directory / "server.properties"
        self.metadata = self.directory / "data/__cluster_metadata-0"
        self.directory_id = base64.urlsafe_b64encode(b"\0" + uuid.uuid4().bytes[1:]).decode().rstrip("=")
        self.program = ""
        self.process: subprocess.Popen[bytes] | None = None
        self.logs: list[pathlib.Path] = []

    def configure(self, settings: dict[str, str]) -> None:
        listeners = [f"BROKER://{self.broker_address}"] * self.is_broker + [f"CONTROLLER://{self.controller_address}"] * self.is_controller
        write_properties(self.properties, {
            "node.id": str(self.id),
            "process.roles": self.roles,
            "listeners": ",".join(listeners),
            "advertised.listeners": ",".join(listeners),
            "log.dirs": str(self.metadata.parent),
        } | settings)

    def start(self, program: str, environment: dict[str, str]) -> None:
        self.program = program
        self.logs.append(self.directory / f"{len(self.logs) + 1}-{program}.log")
        with self.logs[-1].open("wb") as log:
            command = [HERE / program / "broker", self.properties]
            self.process = subprocess.Popen(command, env=os.environ | environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def send(self, how: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(how)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.wait(run.WAIT_TIMEOUT)
            self.process = None

    def listens(self) -> bool:
        return bool(self.process and run.listens(self.process.pid, self.port if self.is_broker else self.port + 1))

    def has_logged(self, text: str) -> bool:
        return text in self.logs[-1].read_text(errors="replace")

    def has_in_log(self, partitions: str, text: str) -> bool:
        """`partitions` is a pattern for the names of their directories."""
        return any(text.encode() in segment.read_bytes() for segment in self.metadata.parent.glob(f"{partitions}/*.log"))

    def until(self, what: str, holds: Callable[[], bool], timeout_s: float = run.WAIT_TIMEOUT) -> None:
        deadline = time.monotonic() + timeout_s
        while not holds():
            if self.process and self.process.poll() is not None:
                raise run.Failure(f"{self.program} has exited with {self.process.returncode}: see {self.logs[-1]}")
            if deadline < time.monotonic():
                raise run.Failure(f"not within {timeout_s} s: {what}")
            time.sleep(0.05)

    @property
    def pid(self) -> int:
        assert self.process
        return self.process.pid


class Program:
    """A client program. It reads a command from each line of its input, and responds with a line of JSON."""

    def __init__(self, processes: contextlib.ExitStack, node: Node, script: str, **variables: str) -> None:
        self.log = node.directory / "clients.log"
        environment = os.environ | {"BOOTSTRAP": node.broker_address, "REPLICAS": "1"} | variables
        with self.log.open("ab") as log:
            self.process = processes.enter_context(subprocess.Popen(
                [HERE / script], env=environment, text=True, bufsize=1,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log))
        processes.callback(self.process.kill)

    def request(self, *words: object) -> Any:
        assert self.process.stdin and self.process.stdout
        # The program may have panicked since the last request. The write is unbuffered, or closing the pipe would fail too.
        with contextlib.suppress(BrokenPipeError):
            os.write(self.process.stdin.fileno(), f"{' '.join(map(str, words))}\n".encode())
        response = self.process.stdout.readline()
        if not response:
            panics = re.findall(r"^panic: (.*)", self.log.read_text(), re.MULTILINE)
            raise run.Failure(f"{' '.join(map(str, words))}: {panics[0] if panics else 'no response'}: see {self.log}")
        return json.loads(response)

    def require(self, *words: object) -> None:
        if (response := self.request(*words)) != "ok":
            raise run.Failure(f"{' '.join(map(str, words))}: {response}")


def passes(name: str, part: Part, keep: bool) -> bool:
    print(f"# {name}", flush=True)
    began = time.monotonic()
    directory = pathlib.Path(tempfile.mkdtemp(prefix=f"compat-{name}-"))
    try:
        with contextlib.ExitStack() as processes:
            part(processes, directory)
    except (run.Failure, subprocess.SubprocessError) as failure:
        print(f"FAIL {name}: {failure}\n# {directory}", flush=True)
        return False
    print(f"PASS {name}: {time.monotonic() - began:.0f} s", flush=True)
    if keep:
        print(f"# {directory}")
    else:
        shutil.rmtree(directory)
    return True


def sordini(*arguments: object, lines: str | None = None) -> str:
    """The output of one of sordini's tools, which must succeed. `lines` is its input."""
    command = [run.BINARY, *map(str, arguments)]
    done = subprocess.run(command, input=lines, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    if done.returncode:
        raise run.Failure(f"{' '.join(command)} has exited with {done.returncode}:\n{done.stdout}")
    return done.stdout.strip()


def write_properties(path: pathlib.Path, settings: dict[str, str]) -> None:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))


def require_clean_logs(nodes: Iterable[Node], *expected: str) -> None:
    """`expected` has further patterns of errors that do not count."""
    entries = [(log, entry) for node in nodes for log in node.logs for entry in log_entries(log)]
    errors = [f"{log}: {entry[:400]}" for log, entry in entries if is_error(entry, (*USUAL_ERRORS, *expected))]
    if errors:
        raise run.Failure(f"{len(errors)} errors are logged, among them:\n" + "\n".join(errors[:5]))


def log_entries(log: pathlib.Path) -> list[str]:
    """An entry begins with its time, and includes its stack trace."""
    return re.split(r"\n(?=\[?\d{4}-)", log.read_text(errors="replace"))


def is_error(entry: str, usual: Iterable[str]) -> bool:
    is_usual = any(re.search(pattern, entry) for pattern in usual)
    return bool(re.match(r"\S+( \S+)? +(ERROR|FATAL) ", entry) and not is_usual) or "panicked at" in entry


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)
