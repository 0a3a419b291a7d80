"""sordini brokers in a cluster of Apache Kafka.

Three controllers, whose quorum can change (KIP-853), and a broker are Apache Kafka's. Two sordini brokers join them. Topics and
groups move to these and back by Apache Kafka's own tool, and logs must stay the same, byte for byte. In between the Java client
runs scenarios while brokers are killed, and the active controller is killed.
"""

import json
import re
import signal
import subprocess

from clients.brokers import SETTINGS
from clients.client import Client
from harness import SORDINI
from harness.checks import check, say
from harness.commands import kafka_tool, prepare
from harness.nodes import CLUSTER_ID, create, start, stop, until

CONTROLLERS = (1, 2, 3)
KAFKA, FIRST, SECOND = 10, 11, 12
# With a broker killed in most of them.
SCENARIOS = ("group-consume", "txn-commit", "txn-offsets", "group-kill-9", "txn-kill-9")
# The metadata has an ACL, so a sordini broker would not start without an authorizer.
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


class Cluster:
    def __init__(self, processes, directory):
        self.directory = directory
        roles = dict.fromkeys(CONTROLLERS, "controller") | dict.fromkeys((KAFKA, FIRST, SECOND), "broker")
        self.nodes = {node.id: node for node in create(processes, directory, roles)}

    def start(self, program, *ids, **variables):
        nodes = [self.nodes[it] for it in ids]
        # An Apache Kafka broker asks no other controllers than these. A sordini broker finds the others by itself.
        known = CONTROLLERS if program == "kafka" else CONTROLLERS[:1]
        for node in nodes:
            node.configure(SETTINGS | AUTHORIZER | {
                "controller.quorum.bootstrap.servers": ",".join(self.nodes[it].controller_address for it in known),
                # The topic is made when all three brokers are there.
                "transaction.state.log.replication.factor": "3",
                # Brokers that join later begin with a snapshot.
                "metadata.log.max.record.bytes.between.snapshots": "5000" if node.is_controller else None,
            })
        start(nodes, program, **variables, **({"KAFKA_HEAP": "256M"} if program == "kafka" else {"CLUSTER_ID": CLUSTER_ID}))

    def start_controllers(self):
        initial = ",".join(f"{it}@{self.nodes[it].controller_address}:{self.nodes[it].directory_id}" for it in CONTROLLERS)
        self.start("kafka", *CONTROLLERS, KAFKA_FORMAT=f"--initial-controllers {initial}")

    def until(self, what, holds):
        until(list(self.nodes.values()), what, holds)
        say(what)

    def tool(self, *arguments, at=FIRST, text=None):
        server = ["--bootstrap-server", self.nodes[at].broker_address]
        # As Apache Kafka's, this one wants it before its command.
        place = 1 if arguments[0] == "metadata-quorum" else len(arguments)
        command = [SORDINI, *arguments[:place], *server, *arguments[place:]]
        done = subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.stdout

    def kafka_tool(self, name, *arguments, at=KAFKA):
        return kafka_tool(name, "--bootstrap-server", self.nodes[at].broker_address, *arguments)

    def state(self, topic, at=FIRST):
        """For each partition its leader and its in-sync replicas."""
        described = self.tool("topics", "--describe", "--topic", topic, at=at)
        return [(int(leader), {int(id) for id in isr.split(",") if id})
                for leader, isr in re.findall(r"Leader: (\S+).*?Isr: (\S*)", described)]

    def logs(self, node, topic="t"):
        files = sorted(self.nodes[node].data.glob(f"{topic}-[0-9]/*.log"))
        # Apache Kafka may have made a file longer than its records.
        return {f"{file.parent.name}/{file.name}": file.read_bytes().rstrip(b"\0") for file in files}

    def produce(self, count, at=FIRST):
        lines = "".join(f"{count} {number}\n" for number in range(count))
        return self.tool("produce", "--topic", "t", "--request-required-acks", "all", at=at, text=lines)

    def offsets(self, at=FIRST):
        """What the group g has committed."""
        described = self.tool("groups", "--describe", "--group", "g", "--offsets", at=at)
        return re.findall(r"^g +t +(\d+) +(\d+)", described, re.MULTILINE)

    def move(self, topics, replicas):
        partitions = [
            {"topic": topic, "partition": index, "replicas": replicas[index % len(replicas):] + replicas[:index % len(replicas)]}
            for topic in topics for index in range(len(self.state(topic)))
        ]
        plan = self.directory / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": partitions}))
        tool = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
        self.kafka_tool(tool, "--reassignment-json-file", str(plan), "--execute")
        self.until(f"{', '.join(topics)} moved to {replicas}", lambda: all(
            isr == set(replicas) for topic in topics for _, isr in self.state(topic)))
        verified = self.kafka_tool(tool, "--reassignment-json-file", str(plan), "--verify")
        check("the tool says so too", "still in progress" not in verified and "is completed" in verified)

    def active(self):
        status = self.tool("metadata-quorum", "describe", "--status")
        return int(re.search(r"LeaderId: +(-?\d+)", status)[1])


def fill(cluster):
    """Metadata of many kinds, a topic, and a group that has read a part of it, all before there is any sordini broker."""
    configs = "org.apache.kafka.tools.ConfigCommand"
    cluster.kafka_tool(configs, "--alter", "--entity-type", "users", "--entity-name", "u", "--add-config", "consumer_byte_rate=1048576")
    cluster.kafka_tool(configs, "--alter", "--entity-type", "users", "--entity-name", "u", "--add-config", "SCRAM-SHA-256=[password=p]")
    cluster.kafka_tool("org.apache.kafka.tools.AclCommand", "--add", "--allow-principal", "User:u", "--operation", "Read", "--topic", "t")
    cluster.tool("topics", "--create", "--topic", "t", "--partitions", "4", "--config", "segment.bytes=1048576", at=KAFKA)
    check("Apache Kafka has records", not cluster.produce(100_000, at=KAFKA))
    cluster.tool("groups", "--reset-offsets", "--group", "g", "--topic", "t", "--to-offset", "42", "--execute", at=KAFKA)
    check("and a group's offsets", [at for _, at in cluster.offsets(at=KAFKA)] == ["42"] * 4)


def test_brokers_join_and_leave(processes, directory):
    prepare("harness/kafka/broker", "clients/kafka-tools/client", "clients/java/client")
    cluster = Cluster(processes, directory)
    cluster.start_controllers()
    cluster.start("kafka", KAFKA)
    fill(cluster)

    cluster.start("sordini", FIRST)
    cluster.start("sordini", SECOND)
    cluster.until("three brokers are in the cluster", lambda: cluster.tool("cluster", "list-endpoints").count("127.0.0.1") == 3)

    (before, offsets) = (cluster.logs(KAFKA), cluster.offsets(at=KAFKA))
    cluster.move(["t", "__consumer_offsets"], [FIRST, SECOND])
    check("both have Apache Kafka's logs", before == cluster.logs(FIRST) == cluster.logs(SECOND))
    check("the group's offsets are the same", offsets == cluster.offsets())

    # With one replica a kill leaves a partition without a leader, and Apache Kafka's coordinator then skips its marker (KAFKA-20734).
    client = Client(processes, directory, "java", [cluster.nodes[FIRST]], REPLICAS="3")
    for scenario in SCENARIOS:
        outcome, detail = client.run(scenario)
        check(f"{scenario}: {outcome} {detail}", outcome == "PASS")
    client.end()

    active = cluster.active()
    cluster.nodes[active].stop(signal.SIGKILL)
    cluster.tool("topics", "--create", "--topic", "after", "--partitions", "3", "--replication-factor", "3")
    check("after a kill of the active controller a topic is created", len(cluster.state("after")) == 3)
    check("another controller is active", cluster.active() != active)

    check("acks=all is acknowledged", not cluster.produce(50_000))
    before = cluster.logs(FIRST)
    cluster.move(["t", "__consumer_offsets"], [KAFKA])
    check("Apache Kafka has sordini's logs", before == cluster.logs(KAFKA))
    check("the group's offsets are the same", offsets == cluster.offsets(at=KAFKA))

    for node in (FIRST, SECOND):
        stop([cluster.nodes[node]], signal.SIGTERM)
    check("topics are served when the sordini brokers have stopped", all(
        leader == KAFKA for topic in ("t", "after") for leader, _ in cluster.state(topic, at=KAFKA)))
