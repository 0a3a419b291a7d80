"""Moves a cluster of Apache Kafka to sordini and back, node by node, while clients use it. workload/ has the clients and their checks."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterable

import pytest

from harness import CACHE, PATIENCE_S, START_TIMEOUT_S, TESTS
from harness.checks import Failure, check, say, wait_for
from harness.commands import kafka_tool, prepare, sordini
from harness.nodes import CLUSTER_ID, JVM, Node, create, require_clean_logs, require_running, until, voters, write_properties

CASES = (
    "4.4.0,static,combined",
    "4.4.0,static,combined,backup,unreverted",
    "3.9.1,dynamic,combined,secured,kill-kafka,halfway",
    "4.4.0,dynamic,separate,secured,kill-sordini,frozen-kafka",
    "3.9.1,static,separate,late-kafka,unreverted",
    "voters-kafka",
)
# README.md describes each fault.
FAULTS = {"kill-kafka", "kill-sordini", "late-kafka", "frozen-kafka", "halfway", "backup", "unreverted"}
# The lines that sordini logs during a take-over, in their order.
TAKE_OVER_STEPS = ("has the newest log: taking over", "is elected, and sends", "has the metadata of node", "has taken over the quorum")
# The line before a controller that comes later gives up Apache Kafka's log.
LATE_STEP = "a copy of the metadata that Apache Kafka has left"
WORKLOAD = TESTS / "apache_kafka/workload/program"
CONTROLLERS = (1, 2, 3)
# Longer than a broker's session of 9 s. A broker that has lost the controller is fenced within this time.
STEADY_S = 12

ADMIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret"'
TRUST = {"ssl.truststore.type": "PEM", "ssl.truststore.location": f"{CACHE}/certificates/ca.pem"}
SECURED_TOOL = TRUST | {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.jaas.config": f"{ADMIN};"}
SECURED_NODE = TRUST | {
    "listener.security.protocol.map": "BROKER:SASL_SSL,CONTROLLER:SASL_SSL",
    "ssl.keystore.type": "PEM",
    "ssl.keystore.location": f"{CACHE}/certificates/broker.pem",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config": f'{ADMIN} user_admin="admin-secret";',
    "listener.name.broker.plain.sasl.jaas.config": f'{ADMIN} user_admin="admin-secret";',
    "listener.name.broker.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
}


class Case:
    """A case is a list of words with commas. README.md explains them."""

    def __init__(self, text: str) -> None:
        words = set(text.split(","))

        def choice(*values: str) -> str:
            """The first value is the default."""
            value = next((it for it in values if it in words), values[0])
            words.discard(value)
            return value

        self.kafka, self.quorum, self.roles = choice("4.4.0", "3.9.1"), choice("static", "dynamic"), choice("combined", "separate")
        self.secured, self.restart = bool(choice("", "secured")), bool(choice("", "restart"))
        self.voters = choice("", "voters-kafka", "voters-sordini").removeprefix("voters-")
        self.fault = words
        for is_wrong, reason in (
            (words - FAULTS, f"{words - FAULTS} is unknown, or contradicts another word"),
            (self.voters and "," in text, "a change of voters has a cluster of its own, and goes with no other word"),
            ({"late-kafka", "frozen-kafka"} <= words, "the third controller is either late or frozen"),
            (self.restart and words, "restart goes with no fault"),
            ("backup" in words and words - {"backup", "unreverted"}, "backup has a take-over of its own, and goes only with unreverted"),
        ):
            if is_wrong:
                raise pytest.UsageError(f"--case {text}: {reason}")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    metafunc.parametrize("case", [pytest.param(Case(text), id=text) for text in metafunc.config.option.case or CASES])


def test_migration(processes: contextlib.ExitStack, directory: pathlib.Path, case: Case) -> None:
    needed = {"": ["harness/kafka/broker"], "kafka": ["clients/kafka-tools/client"], "sordini": []}[case.voters]
    prepare(str(WORKLOAD), "harness/talk/certificates", *needed, KAFKA_RELEASE=case.kafka)
    cluster = Cluster(processes, directory, case)
    figures = change_voters(cluster, case.voters) if case.voters else Move(cluster).play()
    say(f"each once and in order: {cluster.request('finish')}")
    require_clean_logs(cluster.nodes)
    for what, seconds in figures.items():
        print(f"{what}: {seconds * 1000:.0f} ms")


class Cluster:
    """Three controllers, which are also the brokers or have two brokers beside them, and the clients."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path, case: Case) -> None:
        self.processes, self.case, self.directory = processes, case, directory
        roles = dict.fromkeys(CONTROLLERS, "broker,controller")
        if case.roles == "separate":
            roles = dict.fromkeys(CONTROLLERS, "controller") | {4: "broker", 5: "broker"}
        self.nodes = create(processes, directory, roles)
        self.brokers = [node for node in self.nodes if node.is_broker]
        self.controllers = [node for node in self.nodes if node.is_controller]
        self.bootstrap = ",".join(node.broker_address for node in self.brokers)
        self.workload: subprocess.Popen[str] | None = None
        for node in self.nodes:
            node.configure(self.settings(case.quorum))
        self.tool_properties = directory / "tool.properties"
        write_properties(self.tool_properties, SECURED_TOOL if case.secured else {})

    def settings(self, quorum: str) -> dict[str, str]:
        replicas = len(self.brokers)
        quorums = {
            "static": voters(self.controllers),
            "dynamic": {"controller.quorum.bootstrap.servers": ",".join(node.controller_address for node in self.controllers)},
        }
        return quorums[quorum] | {
            "min.insync.replicas": str(replicas - 1),
            "offsets.topic.num.partitions": "3",
            "offsets.topic.replication.factor": str(replicas),
            "transaction.state.log.num.partitions": "3",
            "transaction.state.log.replication.factor": str(replicas),
            "transaction.state.log.min.isr": str(replicas - 1),
            "group.initial.rebalance.delay.ms": "0",
            "log.cleaner.dedupe.buffer.size": str(8 << 20),
            # Each program then finds snapshots that the other one has written.
            "metadata.log.max.record.bytes.between.snapshots": "50000",
        } | (SECURED_NODE if self.case.secured else {})

    def start(self, node: Node, program: str) -> None:
        """Only the first start of Apache Kafka formats the directory."""
        environment = {"KAFKA_RELEASE": self.case.kafka, "KAFKA_HEAP": "256M", "KAFKA_JVM": JVM}
        if self.case.quorum == "dynamic":
            initial = ",".join(f"{it.id}@{it.controller_address}:{it.directory_id}" for it in self.controllers)
            environment["KAFKA_FORMAT"] = f"--initial-controllers {initial}" if node.is_controller else "--no-initial-controllers"
        say(f"node {node.id} starts as {program}")
        node.launch(program, **(environment if program == "kafka" else {}))

    def await_listeners(self) -> None:
        """The start of a JVM on a busy machine does not count against the timeouts of the checks."""
        self.until("the nodes listen", lambda: all(node.listens() for node in self.nodes if node.process), 0.2, START_TIMEOUT_S)

    def start_workload(self, *options: str) -> None:
        self.await_listeners()
        environment = {"BOOTSTRAP": self.bootstrap, "REPLICAS": str(len(self.brokers)), "CERTIFICATES": str(CACHE / "certificates")}
        command = [str(WORKLOAD), f"-first-broker={self.brokers[0].id}", f"-secured={self.case.secured}", *options]
        with (self.directory / "workload.log").open("wb") as log:
            self.workload = subprocess.Popen(
                command, env=os.environ | environment, text=True, bufsize=1, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.processes.callback(self.workload.wait)
        self.processes.callback(self.workload.kill)
        self.check()

    def request(self, *words: object) -> str:
        """Sends a command to the workload, and returns its response."""
        assert self.workload and self.workload.stdin and self.workload.stdout
        if self.workload.poll() is None:
            print(*words, file=self.workload.stdin)
        response: str = self.workload.stdout.readline()
        require_running(self.nodes)
        if not response:
            panics = re.findall(r"^panic: (.*)", (self.directory / "workload.log").read_text(), re.MULTILINE)
            raise Failure(f"the clients: {panics[0] if panics else 'see workload.log'}")
        return response.strip()

    def check(self, absent: Node | None = None) -> None:
        """Every node but the absent one is in sync, serves clients, and has the metadata that was acknowledged."""
        self.await_listeners()
        topic = self.request("check", *(node.id for node in self.brokers if node is not absent))
        followers = [node for node in self.controllers if node.program == "kafka" and node is not absent]
        self.until("in sync: " + ", ".join(f"{node.id} {node.program}" for node in self.nodes if node is not absent),
                   lambda: all(node.has_in_log(node.metadata.name, topic) for node in followers))

    def check_steady(self) -> None:
        self.request("steady", STEADY_S)
        say(f"no leader and no ISR has changed for {STEADY_S} s")
        self.check()

    def active(self) -> Node:
        node_id = int(self.request("active"))
        return next(node for node in self.nodes if node.id == node_id)

    def until(self, what: str, holds: Callable[[], bool], interval_s: float = 0.02, timeout_s: float = PATIENCE_S) -> None:
        until(self.nodes, what, holds, timeout_s, interval_s)
        say(what)

    def migrate(self, command: str, *arguments: object) -> str:
        return sordini("migrate", command, "--bootstrap-server", self.bootstrap, "--command-config", self.tool_properties, *arguments)


class Move:
    """The operator's steps, and the faults between them."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.faults = cluster, cluster.case.fault
        self.without_controller_s = 0.0

    def play(self) -> dict[str, float]:
        cluster = self.cluster
        for node in cluster.nodes:
            cluster.start(node, "kafka")
        cluster.start_workload()
        print(cluster.migrate("check", *(node.properties for node in cluster.nodes)))

        began = time.time()
        if cluster.case.restart:
            self.restart()
            return {"longest gap between acknowledged writes, restarting Kafka": float(cluster.request("write-gap", began))}
        self.forward()
        figures = {
            "longest gap between acknowledged writes, to sordini": float(cluster.request("write-gap", began)),
            "no active controller, after the Kafka process has exited": self.without_controller_s,
        }
        began = time.time()
        self.back()
        figures["longest gap between acknowledged writes, back to Kafka"] = float(cluster.request("write-gap", began))
        return figures

    def restart(self) -> None:
        """The same stops and checks as in a move."""
        for node in self.cluster.nodes:
            self.stop(node, signal.SIGTERM)
            self.cluster.start(node, "kafka")
            self.cluster.check()

    def forward(self) -> None:
        cluster = self.cluster
        # With separate roles, one broker stays behind with the third controller.
        brokers = [node for node in cluster.nodes if not node.is_controller]
        self.swap_each(brokers[:1], "sordini")
        active = cluster.active()
        first = next(node for node in cluster.controllers if node is not active)
        if "backup" in self.faults:
            for node in cluster.controllers:
                shutil.copytree(node.metadata, node.directory / "backup")
        self.swap(first, "sordini")
        if "halfway" in self.faults:
            self.swap(first, "kafka")
            self.swap(first, "sordini")
            second = cluster.active()
            self.swap(second, "sordini")
            self.swap(first, "kafka")
            # Apache Kafka leads again. The second controller waits for the next take-over when it has been reverted.
            self.swap(second, "sordini")
        if "backup" in self.faults:
            self.take_over_after_restore()
        else:
            self.take_over()
        cluster.check_steady()
        self.swap_each([node for node in cluster.nodes if node.program == "kafka"], "sordini")

    def take_over(self) -> None:
        """Replaces the controller that gives sordini the majority."""
        cluster = self.cluster
        second = cluster.active()
        third = next(node for node in cluster.controllers if node.program == "kafka" and node is not second)
        if {"kill-kafka", "frozen-kafka"} & set(self.faults):
            second, third = third, second
        first_segments = [(node, first_segment(node)) for node in cluster.nodes if node.program == "kafka" and node is not second]
        self.stop(second, signal.SIGKILL if "kill-kafka" in self.faults else signal.SIGTERM)
        stopped = time.time()
        if "kill-kafka" in self.faults:
            cluster.until("the logs differ in length", lambda: metadata_size(third) > metadata_size(second))
        if "kill-kafka" in self.faults and third.is_broker:
            cluster.request("init-ids", third.id)
            cluster.until("a coordinator waits for the killed replica", lambda: third.has_in_log("__transaction_state-*", "pending-"))
        if "late-kafka" in self.faults:
            self.stop(third, signal.SIGKILL)
        if "frozen-kafka" in self.faults:
            third.send(signal.SIGSTOP)
        cluster.start(second, "sordini")
        if "kill-sordini" in self.faults:
            self.kill_at([node for node in cluster.controllers if node.program == "sordini"], TAKE_OVER_STEPS)
        self.note_next_change(stopped)
        if {"late-kafka", "frozen-kafka"} & set(self.faults):
            cluster.check(absent=third)
            if third.process:
                third.send(signal.SIGCONT)
            else:
                cluster.start(third, "kafka")
        self.check()
        check("no node of Apache Kafka has loaded a snapshot", all(first_segment(node) == it for node, it in first_segments))

    def take_over_after_restore(self) -> None:
        """The first controller has seen more committed than its own log and the second one's backup have."""
        cluster = self.cluster
        first = next(node for node in cluster.controllers if node.program == "sordini")
        second, third = (node for node in cluster.controllers if node is not first)
        self.stop(second, signal.SIGKILL)
        shutil.rmtree(second.metadata)
        (second.directory / "backup").rename(second.metadata)
        cluster.start(second, "sordini")
        cluster.until("there is no take-over", lambda: first.has_logged("and no take-over"), 0.2)
        self.stop(third, signal.SIGKILL)
        cluster.start(third, "sordini")
        self.check()

    def require_refusal(self, node: Node) -> None:
        """Apache Kafka exits on a controller's directory that has not been reverted."""
        self.cluster.start(node, "kafka")
        assert node.process
        node.process.wait(START_TIMEOUT_S)
        check(f"Apache Kafka has refused the directory of node {node.id}", node.has_logged("data_version (-1)"))
        node.process = None
        # Its error is expected.
        node.logs.pop().rename(node.directory / "refusal.log")

    def kill_at(self, nodes: list[Node], steps: tuple[str, ...]) -> None:
        """Kills and restarts the node that logs a step, for each step. A step is left out if an earlier kill came too late for it."""
        def logged() -> list[tuple[int, Node]]:
            return [(at, node) for at, step in enumerate(steps) for node in nodes if node.has_logged(step)]

        self.cluster.until("a step is logged", lambda: bool(logged()), 0.0002)
        at, victim = logged()[0]
        victim.stop(signal.SIGKILL)
        say(f"node {victim.id} was killed after {steps[at]!r}")
        self.cluster.start(victim, "sordini")
        if steps[at + 1:]:
            self.kill_at(nodes, steps[at + 1:])

    def back(self) -> None:
        cluster = self.cluster
        brokers = [node for node in cluster.nodes if not node.is_controller]
        active = cluster.active()
        first, last = (node for node in cluster.controllers if node is not active)
        self.swap_each([*brokers[:1], first, active], "kafka")
        cluster.check_steady()
        self.swap_each([last, *brokers[1:]], "kafka")

    def swap_each(self, nodes: Iterable[Node], program: str) -> None:
        for node in nodes:
            self.swap(node, program)

    def swap(self, node: Node, program: str) -> None:
        was_kafka = node.program == "kafka"
        is_late = was_kafka and node.is_controller and sum(it.program == "sordini" for it in self.cluster.controllers) == 2
        self.stop(node, signal.SIGTERM)
        stopped = time.time()
        if not was_kafka and "unreverted" in self.faults and (node.metadata / "raft.journal").exists():
            self.require_refusal(node)
        if not was_kafka:
            release = self.cluster.case.kafka.rpartition(".")[0]
            print(sordini("migrate", "revert", node.properties, "--release-version", release))
        self.cluster.start(node, program)
        if is_late and "kill-sordini" in self.faults:
            self.kill_at([node], (LATE_STEP,))
        if was_kafka:
            self.note_next_change(stopped)
        self.check(*["--back"] * (program == "kafka"))

    def stop(self, node: Node, how: signal.Signals) -> None:
        say(f"node {node.id} gets {how.name}")
        node.stop(how)

    def note_next_change(self, stopped: float) -> None:
        self.without_controller_s = max(self.without_controller_s, float(self.cluster.request("next-change", stopped)))

    def check(self, *direction: str) -> None:
        """The clients' checks pass, and `migrate status` allows the next step and names the program of each node."""
        cluster = self.cluster
        cluster.check()
        status = wait_for(lambda: cluster.migrate("status", *direction), interval_s=0.5)
        print(status)
        listed = re.findall(r"^(\d+) +\S+ +(\w+)", status.lower().replace("apache ", ""), re.MULTILINE)
        if listed != [(str(node.id), node.program) for node in cluster.nodes]:
            raise Failure(f"migrate status lists {listed}")


def change_voters(cluster: Cluster, tools: str) -> dict[str, float]:
    """Makes a static quorum dynamic. Then adds and removes a fourth controller, and removes and adds the active one."""
    def tool(name: str, *arguments: object) -> str:
        words = ["--bootstrap-server", cluster.bootstrap, *map(str, arguments)]
        classes = {"features": "FeatureCommand", "metadata-quorum": "MetadataQuorumCommand"}
        return kafka_tool(f"org.apache.kafka.tools.{classes[name]}", *words) if tools == "kafka" else sordini(name, *words)

    def replication() -> dict[int, tuple[str, str]]:
        """The directory id and the status of each replica of the metadata log."""
        rows = [line.split() for line in tool("metadata-quorum", "describe", "--replication").splitlines()]
        return {int(row[0]): (row[1], row[-1]) for row in rows if row and row[0].isdigit()}

    def timed(node: Node, becomes_voter: bool, *arguments: object) -> float:
        began = time.time()
        print(tool("metadata-quorum", *arguments).strip())
        # The gap can begin after the response, when brokers look for the next active controller.
        cluster.request("steady", 2)
        gap = float(cluster.request("admin-gap", began))
        status = replication()[node.id][1]
        check(f"node {node.id} is listed as {status}", (status != "Observer") == becomes_voter)
        cluster.check()
        return gap

    def add(node: Node) -> float:
        return timed(node, True, "--command-config", node.properties, "add-controller")

    def remove(node: Node) -> float:
        return timed(node, False, "remove-controller", "--controller-id", node.id, "--controller-directory-id", replication()[node.id][0])

    for node in cluster.nodes:
        node.launch("sordini", CLUSTER_ID=CLUSTER_ID)
    cluster.start_workload("-probe-interval=10ms")
    print(tool("features", "upgrade", "--feature", "kraft.version=1").strip())
    cluster.request("raised", "kraft.version", 1)
    cluster.check()

    fourth = Node(cluster.processes, cluster.directory, 4, "controller")
    fourth.configure(cluster.settings("dynamic"))
    cluster.nodes.append(fourth)
    sordini("storage", "format", "--cluster-id", CLUSTER_ID, "--config", fourth.properties, "--no-initial-controllers")
    cluster.start(fourth, "sordini")
    cluster.until("node 4 is an observer", lambda: fourth.id in replication(), 1)
    figures = {"longest gap for admin requests, adding a voter": add(fourth)}
    active = cluster.active()
    figures["longest gap for admin requests, removing the active controller"] = remove(active)
    check("another controller is active", cluster.active() is not active)
    add(active)
    active = cluster.active()
    figures["longest gap for admin requests, removing another voter"] = remove(next(node for node in cluster.nodes if node is not active))
    return figures


def first_segment(node: Node) -> pathlib.Path:
    """It changes if Apache Kafka fetches a snapshot, because the metadata log restarts there."""
    return min(node.metadata.glob("*.log"))


def metadata_size(node: Node) -> int:
    return sum(segment.stat().st_size for segment in node.metadata.glob("*.log"))
