"""The processes of one round."""

import contextlib
import dataclasses
import pathlib
import signal
import subprocess

from nodes import HERE, JVM, Node, Program, run

PROGRAM = "exactly_once/program"
CLIENTS = ("java", "librdkafka", "franz-go")
# Each of three nodes has a pair of ports, and so has its relay.
PORT_PAIRS = 6


@dataclasses.dataclass(frozen=True)
class Setup:
    name: str
    node_count: int
    round_trip_ms: int


SETUPS = {setup.name: setup for setup in (
    Setup("one", 1, 0), Setup("one-delayed", 1, 20), Setup("three", 3, 0), Setup("three-delayed", 3, 20))}

# Without these settings, a single node of Apache Kafka cannot create its internal topics.
KAFKA_ALONE = dict.fromkeys(
    ("offsets.topic.replication.factor", "transaction.state.log.replication.factor", "transaction.state.log.min.isr"), "1")
# The settings that docs/cluster.md starts with. With an ISR of one, a crash may lose acknowledged records.
REPLICATED = {"default.replication.factor": "3", "min.insync.replicas": "2"}


class Cluster:
    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path, setup: Setup, ports: list[int], broker: str) -> None:
        self.processes, self.directory, self.setup, self.broker = processes, directory, setup, broker
        free = iter(ports)
        self.nodes = [Node(directory, at + 1, "broker,controller", next(free)) for at in range(setup.node_count)]
        self.advertised_ports = {node: self.start_relay(node, next(free)) if setup.round_trip_ms else node.port for node in self.nodes}
        for node in self.nodes:
            node.configure(self.settings(node))
            processes.callback(node.stop, signal.SIGKILL)
        self.start(self.nodes)

    def start_clients(self, clients: list[str], *, trace: bool) -> None:
        self.judge = Program(
            self.processes, self.nodes[0], PROGRAM, BOOTSTRAP=",".join(f"127.0.0.1:{port}" for port in self.advertised_ports.values()),
            REPLICAS=str(len(self.nodes)), CLIENTS=" ".join(clients), LOGS=str(self.directory), TRACE="1" if trace else "")
        self.await_recovery()

    def start(self, nodes: list[Node]) -> None:
        for node in nodes:
            node.start(self.broker, {"KAFKA_JVM": JVM} if self.broker == "kafka" else {})
        for node in nodes:
            node.until(f"node {node.id} listens", node.listens, run.START_TIMEOUT)

    def restart(self, nodes: list[Node], how: signal.Signals) -> None:
        for node in nodes:
            node.send(how)
        for node in nodes:
            # `Node.stop` would send a second signal. Without a quorum, Apache Kafka takes five minutes to stop.
            assert node.process
            node.process.wait(run.START_TIMEOUT if self.broker == "kafka" else run.WAIT_TIMEOUT)
        self.start(nodes)

    def await_recovery(self) -> None:
        self.judge.require("in-sync")
        self.judge.require("progress")

    def size_bytes(self) -> int:
        # du also prints the sum if a file vanishes meanwhile.
        return 1024 * int(subprocess.run(["du", "-sk", self.directory], capture_output=True, check=False).stdout.split()[0])

    def start_relay(self, node: Node, port: int) -> int:
        routes = [f"127.0.0.1:{port}={node.broker_address}", f"127.0.0.1:{port + 1}={node.controller_address}"]
        relay = self.processes.enter_context(subprocess.Popen([HERE / PROGRAM, "relay", f"{self.setup.round_trip_ms / 2}ms", *routes]))
        self.processes.callback(relay.kill)
        return port

    def settings(self, node: Node) -> dict[str, str]:
        ports = self.advertised_ports
        listeners = {
            "controller.quorum.voters": ",".join(f"{voter.id}@127.0.0.1:{ports[voter] + 1}" for voter in self.nodes),
            "advertised.listeners": f"BROKER://127.0.0.1:{ports[node]},CONTROLLER://127.0.0.1:{ports[node] + 1}",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "BROKER",
            "listener.security.protocol.map": "BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT",
        }
        if len(self.nodes) > 1:
            return listeners | REPLICATED
        return listeners | (KAFKA_ALONE if self.broker == "kafka" else {})
