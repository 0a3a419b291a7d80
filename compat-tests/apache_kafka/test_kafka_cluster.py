#!/usr/bin/env python3
"""sordini brokers in a cluster of Apache Kafka.

    kafka-cluster [--keep]

Three controllers, whose quorum can change (KIP-853), and a broker are Apache Kafka's. Two sordini brokers join them. Topics and
groups move to these and back by Apache Kafka's own tool, and logs must stay the same, byte for byte. In between the Java client
runs scenarios while brokers are killed, and the active controller is killed.

--keep     leave the directories, with their logs, also if nothing has failed
"""

import base64
import concurrent.futures
import importlib.machinery
import importlib.util
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import uuid

HERE = pathlib.Path(__file__).resolve().parent
loader = importlib.machinery.SourceFileLoader("run", str(HERE / "run"))
run = importlib.util.module_from_spec(importlib.util.spec_from_loader("run", loader))
loader.exec_module(run)
check, until = run.check, run.until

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
    def __init__(self, directory):
        os.environ["CLUSTER_ID"] = run.CLUSTER_ID
        self.directory = directory
        first = run.free_port()
        self.ports = {node: first + 2 * at for at, node in enumerate((*CONTROLLERS, KAFKA, FIRST, SECOND))}
        self.nodes = {}

    def start(self, kind, node, **settings):
        directory = self.directory / str(node)
        directory.mkdir()
        port = self.ports[node]
        # An Apache Kafka broker asks no other controllers than these. A sordini broker finds the others by itself.
        known = CONTROLLERS if kind == "kafka" else CONTROLLERS[:1]
        self.nodes[node] = run.Broker(kind, directory, port, str(node), **{
            "process.roles": "broker",
            "listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "controller.quorum.voters": "",
            "controller.quorum.bootstrap.servers": ",".join(f"127.0.0.1:{self.ports[node]}" for node in known),
            # Made when all three brokers are there.
            "transaction.state.log.replication.factor": "3",
        } | AUTHORIZER | settings)

    def start_controllers(self):
        """All at once: none is of use alone."""
        def directory_id():
            return base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")

        def start(node):
            listener = f"CONTROLLER://127.0.0.1:{self.ports[node]}"
            self.start("kafka", node, **{
                "process.roles": "controller",
                "listeners": listener,
                "advertised.listeners": listener,
                # Brokers that join later begin with a snapshot.
                "metadata.log.max.record.bytes.between.snapshots": "5000",
            })

        voters = ",".join(f"{node}@127.0.0.1:{self.ports[node]}:{directory_id()}" for node in CONTROLLERS)
        os.environ["KAFKA_FORMAT"] = f"--initial-controllers {voters}"
        os.environ["KAFKA_HEAP"] = "256M"
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(start, CONTROLLERS))
        del os.environ["KAFKA_FORMAT"]

    def tool(self, *arguments, at=FIRST, text=None):
        server = ["--bootstrap-server", f"127.0.0.1:{self.ports[at]}"]
        # As Apache Kafka's, this one wants it before its command.
        place = 1 if arguments[0] == "metadata-quorum" else len(arguments)
        command = [run.BINARY, *arguments[:place], *server, *arguments[place:]]
        done = subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.stdout

    def kafka_tool(self, name, *arguments, at=KAFKA):
        return run.kafka_tool(name, "--bootstrap-server", f"127.0.0.1:{self.ports[at]}", *arguments)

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
        until(f"{', '.join(topics)} moved to {replicas}", lambda: all(
            isr == set(replicas) for topic in topics for _, isr in self.state(topic)))
        verified = self.kafka_tool(tool, "--reassignment-json-file", str(plan), "--verify")
        check("the tool says so too", "still in progress" not in verified and "is completed" in verified)

    def active(self):
        status = self.tool("metadata-quorum", "describe", "--status")
        return int(re.search(r"LeaderId: +(-?\d+)", status)[1])

    def stop(self):
        for node in self.nodes.values():
            if node.process.poll() is None:
                node.process.kill()
                node.process.wait()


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


def play(cluster):
    cluster.start_controllers()
    cluster.start("kafka", KAFKA)
    fill(cluster)

    cluster.start("sordini", FIRST)
    cluster.start("sordini", SECOND)
    until("three brokers are in the cluster", lambda: cluster.tool("cluster", "list-endpoints").count("127.0.0.1") == 3)

    (before, offsets) = (cluster.logs(KAFKA), cluster.offsets(at=KAFKA))
    cluster.move(["t", "__consumer_offsets"], [FIRST, SECOND])
    check("both have Apache Kafka's logs", before == cluster.logs(FIRST) == cluster.logs(SECOND))
    check("the group's offsets are the same", offsets == cluster.offsets())

    # With one replica a kill leaves a partition without a leader, and Apache Kafka's coordinator then skips its marker (KAFKA-20734).
    cluster.nodes[FIRST].replicas = 3
    client = run.Client("java", cluster.nodes[FIRST], cluster.directory)
    try:
        for scenario in SCENARIOS:
            outcome, detail = client.run(scenario)
            check(f"{scenario}: {outcome} {detail}", outcome == "PASS")
    finally:
        client.end()

    active = cluster.active()
    cluster.nodes[active].end(signal.SIGKILL)
    cluster.tool("topics", "--create", "--topic", "after", "--partitions", "3", "--replication-factor", "3")
    check("after a kill of the active controller a topic is created", len(cluster.state("after")) == 3)
    check("another controller is active", cluster.active() != active)

    check("acks=all is acknowledged", not cluster.produce(50_000))
    before = cluster.logs(FIRST)
    cluster.move(["t", "__consumer_offsets"], [KAFKA])
    check("Apache Kafka has sordini's logs", before == cluster.logs(KAFKA))
    check("the group's offsets are the same", offsets == cluster.offsets(at=KAFKA))

    for node in (FIRST, SECOND):
        cluster.nodes[node].end(signal.SIGTERM)
    check("topics are served when the sordini brokers have stopped", all(
        leader == KAFKA for topic in ("t", "after") for leader, _ in cluster.state(topic, at=KAFKA)))


def main():
    for script in ("sordini/broker", "kafka/broker", "kafka-tools/client", "java/client"):
        why = run.prepare(HERE / script)
        if why:
            raise run.Failure(why)
    directory = pathlib.Path(tempfile.mkdtemp(prefix="compat-kafka-cluster-"))
    cluster = Cluster(directory)
    has_passed = False
    try:
        play(cluster)
        has_passed = True
    finally:
        cluster.stop()
        if "--keep" in sys.argv or not has_passed:
            print(f"# {directory}")
        else:
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    try:
        main()
    except run.Failure as failure:
        sys.exit(f"kafka-cluster: {failure}")
