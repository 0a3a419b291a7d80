"""One cluster of a sordini node and an Apache Kafka broker. Each leads a partition that the other follows.

The sordini node is the controller too. The Apache Kafka broker is killed, stopped for a while and started again under writes.
Afterwards both have the same logs, byte for byte.
"""

import re
import signal
import subprocess

from clients.brokers import SETTINGS
from harness import SORDINI
from harness.checks import check, say
from harness.commands import prepare
from harness.nodes import CLUSTER_ID, create, start, until, voters

# Partition 0 is led by sordini, partition 1 by Apache Kafka.
REPLICAS = "1:2,2:1"


class Cluster:
    def __init__(self, processes, directory):
        self.nodes = self.sordini, self.kafka = create(processes, directory, {1: "broker,controller", 2: "broker"})
        # The log of a static quorum names no voters, so with bootstrap servers alone Apache Kafka would find no controller.
        settings = SETTINGS | voters(self.nodes)
        # The time is short, so that the leader itself finds that a follower lags, before the end of the follower's session.
        self.sordini.configure(settings | {"replica.lag.time.max.ms": "2000"})
        self.kafka.configure(settings)
        start([self.sordini], "sordini", CLUSTER_ID=CLUSTER_ID)
        processes.callback(self.sordini.stop)
        start([self.kafka], "kafka")
        processes.callback(self.kafka.stop, signal.SIGKILL)

    def until(self, what, holds):
        until(self.nodes, what, holds)
        say(what)

    def tool(self, *arguments, text=None):
        command = [SORDINI, *arguments, "--bootstrap-server", f"127.0.0.1:{self.sordini.port}"]
        done = subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.stdout

    def state(self):
        """For each partition its leader and its in-sync replicas."""
        described = self.tool("topics", "--describe", "--topic", "t")
        return [(int(leader), set(isr.split(","))) for leader, isr in re.findall(r"Leader: (\S+).*?Isr: (\S*)", described)]

    def produce(self, count, acks="all"):
        """Returns what the producer complains of."""
        lines = "".join(f"{count} {number}\n" for number in range(count))
        return self.tool("produce", "--topic", "t", "--request-required-acks", acks, "--batch-size", "1000",
                         "--message-send-max-retries", "0", text=lines)

    def end(self):
        """Where partition 0 ends for consumers. Its leader is never replaced, and therefore always knows."""
        return int(self.tool("get-offsets", "--topic-partitions", "t:0").split(":")[2])

    def logs(self, broker):
        files = sorted(broker.data.glob("t-*/*.log"))
        # Apache Kafka may have made a file longer than its records.
        return {f"{file.parent.name}/{file.name}": file.read_bytes().rstrip(b"\0") for file in files}

    def are_equal(self):
        return self.logs(self.sordini) == self.logs(self.kafka)


def test_each_program_follows_the_other(processes, directory):
    prepare("harness/kafka/broker")
    cluster = Cluster(processes, directory)
    both = {"1", "2"}
    print(cluster.tool("topics", "--create", "--topic", "t", "--replica-assignment", REPLICAS,
                       "--config", "min.insync.replicas=2", "--config", "segment.bytes=1048576").strip())
    cluster.until("both brokers lead, and both are in sync", lambda: cluster.state() == [(1, both), (2, both)])
    check("acks=all is acknowledged", not cluster.produce(50_000))
    cluster.until("the logs are the same", cluster.are_equal)

    cluster.kafka.stop(signal.SIGKILL)
    cluster.until("after a kill of Apache Kafka's broker sordini leads alone", lambda: cluster.state() == [(1, {"1"})] * 2)
    end = cluster.end()
    check("acks=all is refused", "NotEnoughReplicasException" in cluster.produce(10))
    check("acks=1 is acknowledged", not cluster.produce(1000, "1"))
    check("consumers do not see it yet", cluster.end() == end)
    start([cluster.kafka], "kafka")
    cluster.until("Apache Kafka's broker is in sync again", lambda: cluster.state() == [(1, both)] * 2)
    check("consumers see it", end < cluster.end())

    cluster.kafka.send(signal.SIGSTOP)
    check("acks=1 is acknowledged while the follower stands still", not cluster.produce(1000, "1"))
    cluster.until("the follower leaves the in-sync set", lambda: cluster.state() == [(1, {"1"})] * 2)
    cluster.kafka.send(signal.SIGCONT)
    cluster.until("the follower is in sync again", lambda: cluster.state() == [(1, both)] * 2)

    check("acks=all is acknowledged", not cluster.produce(50_000))
    cluster.until("the logs are the same", cluster.are_equal)
