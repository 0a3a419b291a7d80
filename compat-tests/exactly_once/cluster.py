"""The processes of one round."""

import contextlib
import dataclasses
import pathlib
import signal
import subprocess
import time

from harness import PATIENCE_S, START_TIMEOUT_S, TESTS
from harness.nodes import JVM, KAFKA_ALONE, Node, create, start
from harness.program import Program

PROGRAM = "exactly_once/program"
CLIENTS = ("java", "librdkafka", "franz-go", "sarama", "kafka-go", "kafka-python", "aiokafka", "kafkajs")
# judge/workloads.go describes them.
WORKLOADS = ("stream", "transactions", "idempotent", "acks-all", "acks-1", "offsets", "share")
# Each of three nodes has a pair of ports, and so has its relay.
PORT_PAIRS = 6


@dataclasses.dataclass(frozen=True)
class Setup:
    name: str
    node_count: int
    round_trip_ms: int


SETUPS = {setup.name: setup for setup in (
    Setup("one", 1, 0), Setup("one-delayed", 1, 20), Setup("three", 3, 0), Setup("three-delayed", 3, 20))}

# These are sordini's defaults, on which the campaign runs. With an ISR of one, a crash may lose acknowledged records.
KAFKA_REPLICATED = {"default.replication.factor": "3", "min.insync.replicas": "2"}
# With the default of 15 s, the first reading of the compacted topic would have to wait for the cleaner.
EAGER_CLEANER = {"log.cleaner.backoff.ms": "1000"}


class Cluster:
    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path, setup: Setup, ports: list[int], broker: str) -> None:
        self.processes, self.directory, self.setup, self.broker = processes, directory, setup, broker
        self.nodes = create(processes, directory, setup.node_count, ports[:setup.node_count])
        free = iter(ports[setup.node_count:])
        self.advertised_ports = {node: self.start_relay(node, next(free)) if setup.round_trip_ms else node.port for node in self.nodes}
        for node in self.nodes:
            node.configure(self.settings(node) | EAGER_CLEANER)
        self.start(self.nodes)

    def start_clients(self, clients: list[str], workloads: list[str], timeout_s: int, *, trace: bool) -> None:
        self.judge = Program(
            self.processes, self.nodes[0], PROGRAM, BOOTSTRAP=",".join(f"127.0.0.1:{port}" for port in self.advertised_ports.values()),
            REPLICAS=str(len(self.nodes)), CLIENTS=" ".join(clients), WORKLOADS=" ".join(workloads), TIMEOUT=f"{timeout_s}s",
            LOGS=str(self.directory), TRACE="1" if trace else "")
        self.await_recovery(is_outage=False, may_lose_acks_1=False)

    def start(self, nodes: list[Node]) -> None:
        start(nodes, self.broker, Node.listens, **({"KAFKA_JVM": JVM} if self.broker == "kafka" else {}))

    def restart(self, nodes: list[Node], how: signal.Signals, last_delay_s: float = 0) -> None:
        for node in nodes:
            time.sleep(last_delay_s if node is nodes[-1] else 0)
            node.send(how)
        for node in nodes:
            # `Node.stop` would send a second signal. Without a quorum, Apache Kafka takes five minutes to stop.
            assert node.process
            node.process.wait(START_TIMEOUT_S if self.broker == "kafka" else PATIENCE_S)
        self.start(nodes)

    def await_recovery(self, *, is_outage: bool, may_lose_acks_1: bool) -> None:
        self.judge.require("in-sync")
        if is_outage:
            self.judge.require("outage")
        self.judge.require("progress lossy" if may_lose_acks_1 else "progress")

    def size_bytes(self) -> int:
        # du also prints the sum if a file vanishes meanwhile.
        return 1024 * int(subprocess.run(["du", "-sk", self.directory], capture_output=True, check=False).stdout.split()[0])

    def start_relay(self, node: Node, port: int) -> int:
        routes = [f"127.0.0.1:{port}={node.broker_address}", f"127.0.0.1:{port + 1}={node.controller_address}"]
        relay = self.processes.enter_context(subprocess.Popen([TESTS / PROGRAM, "relay", f"{self.setup.round_trip_ms / 2}ms", *routes]))
        self.processes.callback(relay.kill)
        return port

    def settings(self, node: Node) -> dict[str, str]:
        ports = self.advertised_ports
        listeners = {
            "controller.quorum.voters": ",".join(f"{voter.id}@127.0.0.1:{ports[voter] + 1}" for voter in self.nodes),
            "advertised.listeners": f"BROKER://127.0.0.1:{ports[node]},CONTROLLER://127.0.0.1:{ports[node] + 1}",
        }
        if self.broker != "kafka":
            return listeners
        return listeners | (KAFKA_REPLICATED if len(self.nodes) > 1 else KAFKA_ALONE)
