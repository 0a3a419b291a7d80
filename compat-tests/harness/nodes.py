"""The one way to start nodes, of sordini or of Apache Kafka, one or several:

    nodes = create(processes, directory, 3)
    for node in nodes:
        node.configure(voters(nodes) | {"num.partitions": "4"})
    start(nodes, "sordini")

The script sordini/broker or kafka/broker becomes the node's process. Its head lists the variables that it reads.
"""

import base64
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import time
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence

from harness import PATIENCE_S, START_TIMEOUT_S, TESTS
from harness.checks import Failure
from harness.ports import api_keys, free_port, free_ports, listens

# The scripts format directories with this id.
CLUSTER_ID = "sordini-compat-testsAA"
COMBINED = "broker,controller"
# Up to five JVMs share the machine, and each runs for a few minutes at most.
JVM = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"
# Without these settings, a single node of Apache Kafka cannot create its internal topics.
KAFKA_ALONE = dict.fromkeys((
    "offsets.topic.replication.factor", "transaction.state.log.replication.factor", "transaction.state.log.min.isr",
    "share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr"), "1")
# Errors that Apache Kafka also logs when its own nodes restart or the machine is busy, and the one that docs/migration.md names.
USUAL_ERRORS = (
    r"Could not find offset index file corresponding to log file \S+-delete/",
    r"\[ControllerApis .*\n.*NotControllerException",
    r"\[GroupCoordinator .*deleted topics .*\n.*(CoordinatorLoadInProgress|NotCoordinator)Exception",
    r"Exceptionally slow controller event",
)


class Node:
    """A properties file and its data directory, which either program can run. Each start has a log of its own.

    The node has a pair of ports, for its broker and its controller. It is killed when `processes` is closed.
    """

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path, node_id: int = 1, roles: str = COMBINED,
                 port: int | None = None, controller_port: int | None = None) -> None:
        self.id, self.roles, self.port = node_id, roles, port or free_port()
        self.controller_port = controller_port or self.port + 1
        self.is_broker, self.is_controller = "broker" in roles, "controller" in roles
        self.broker_address, self.controller_address = f"127.0.0.1:{self.port}", f"127.0.0.1:{self.controller_port}"
        self.directory = directory / str(node_id)
        self.directory.mkdir(parents=True)
        self.properties, self.data = self.directory / "server.properties", self.directory / "data"
        self.metadata = self.data / "__cluster_metadata-0"
        self.directory_id = base64.urlsafe_b64encode(b"\0" + uuid.uuid4().bytes[1:]).decode().rstrip("=")
        self.program, self.variables = "", dict[str, str]()
        self.process: subprocess.Popen[bytes] | None = None
        self.logs: list[pathlib.Path] = []
        processes.callback(self.stop, signal.SIGKILL)

    def configure(self, settings: Mapping[str, str | None]) -> None:
        """Writes the properties file. The value None removes one of the defaults here."""
        listeners = [f"BROKER://{self.broker_address}"] * self.is_broker + [f"CONTROLLER://{self.controller_address}"] * self.is_controller
        write_properties(self.properties, {
            "node.id": str(self.id),
            "process.roles": self.roles,
            "listeners": ",".join(listeners),
            "advertised.listeners": ",".join(listeners),
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "BROKER",
            "listener.security.protocol.map": "BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "log.dirs": str(self.data),
            **settings,
        })

    def launch(self, program: str, **variables: str) -> None:
        """Starts the process, and does not wait for it."""
        self.program, self.variables = program, variables
        self.logs.append(self.directory / f"{len(self.logs) + 1}-{program}.log")
        with self.logs[-1].open("wb") as log:
            command = [TESTS / "harness" / program / "broker", self.properties]
            self.process = subprocess.Popen(command, env=os.environ | variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def send(self, how: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(how)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        stop([self], how, PATIENCE_S)

    def exit_code(self) -> int | None:
        """Returns None unless the process has exited without a call of `stop`."""
        return self.process.poll() if self.process else None

    def listens(self) -> bool:
        return bool(self.process and listens(self.process.pid, self.port if self.is_broker else self.controller_port))

    def responds(self) -> bool:
        """This check works only for a listener without TLS."""
        return self.listens() and bool(api_keys(self.port if self.is_broker else self.controller_port))

    def has_started(self) -> bool:
        # Apache Kafka logs the first with ZooKeeper, and the second without.
        return self.has_logged("] started (kafka.server.") or self.has_logged("Kafka Server started")

    def has_logged(self, text: str) -> bool:
        return text in self.logs[-1].read_text(errors="replace")

    def has_in_log(self, partitions: str, text: str) -> bool:
        """`partitions` is a pattern for the names of their directories."""
        return any(text.encode() in segment.read_bytes() for segment in self.data.glob(f"{partitions}/*.log"))

    def until(self, what: str, holds: Callable[[], object], timeout_s: float = PATIENCE_S) -> None:
        until([self], what, holds, timeout_s)

    @property
    def pid(self) -> int:
        assert self.process
        return self.process.pid


def create(processes: contextlib.ExitStack, directory: pathlib.Path, roles: int | Mapping[int, str],
           ports: Sequence[int] = ()) -> list[Node]:
    """`roles` has the roles of each id, or is a number of nodes that have both roles."""
    roles = dict.fromkeys(range(1, roles + 1), COMBINED) if isinstance(roles, int) else roles
    return [Node(processes, directory, it, roles[it], port) for it, port in zip(roles, ports or free_ports(len(roles)), strict=True)]


def voters(nodes: Iterable[Node]) -> dict[str, str]:
    """The setting for a static quorum of the controllers among the nodes."""
    return {"controller.quorum.voters": ",".join(f"{node.id}@{node.controller_address}" for node in nodes if node.is_controller)}


def start(nodes: Sequence[Node], program: str, is_ready: Callable[[Node], bool] = Node.responds, /, **variables: str) -> None:
    """Launches all nodes before it waits for any, because a controller is of no use without a majority."""
    for node in nodes:
        node.launch(program, **variables)
    until(nodes, f"{program} starts", lambda: all(map(is_ready, nodes)), START_TIMEOUT_S)


def stop(nodes: Sequence[Node], how: signal.Signals, timeout_s: float = START_TIMEOUT_S) -> None:
    """Signals all nodes before it waits for any."""
    for node in nodes:
        node.send(how)
    for node in nodes:
        if node.process:
            node.process.wait(timeout_s)
            node.process = None


def restart(node: Node, how: signal.Signals) -> None:
    stop([node], how)
    start([node], node.program, **node.variables)


def until(nodes: Sequence[Node], what: str, holds: Callable[[], object], timeout_s: float = PATIENCE_S, interval_s: float = 0.05) -> None:
    """Waits for a condition, and fails at once if one of the nodes exits."""
    deadline = time.monotonic() + timeout_s
    while not holds():
        require_running(nodes)
        if deadline < time.monotonic():
            raise Failure(f"not within {timeout_s} s: {what}")
        time.sleep(interval_s)


def require_running(nodes: Iterable[Node]) -> None:
    for node in nodes:
        if node.exit_code() is not None:
            raise Failure(f"{node.program} has exited with {node.exit_code()}: see {node.logs[-1]}")


def write_properties(path: pathlib.Path, settings: Mapping[str, str | None]) -> None:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items() if value is not None))


def require_clean_logs(nodes: Iterable[Node], *expected: str) -> None:
    """`expected` has further patterns of errors that do not count."""
    entries = [(log, entry) for node in nodes for log in node.logs for entry in log_entries(log)]
    errors = [f"{log}: {entry[:400]}" for log, entry in entries if is_error(entry, (*USUAL_ERRORS, *expected))]
    if errors:
        raise Failure(f"{len(errors)} errors are logged, among them:\n" + "\n".join(errors[:5]))


def log_entries(log: pathlib.Path) -> list[str]:
    """An entry begins with its time, and includes its stack trace."""
    return re.split(r"\n(?=\[?\d{4}-)", log.read_text(errors="replace"))


def is_error(entry: str, usual: Iterable[str]) -> bool:
    is_usual = any(re.search(pattern, entry) for pattern in usual)
    return bool(re.match(r"\S+( \S+)? +(ERROR|FATAL) ", entry) and not is_usual) or "panicked at" in entry
