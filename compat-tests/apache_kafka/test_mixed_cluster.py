#!/usr/bin/env python3
"""One cluster of a sordini node and an Apache Kafka broker. Each leads a partition that the other follows.

    mixed-cluster [--keep]

The sordini node is the controller too. The Apache Kafka broker is killed, stopped for a while and started again under writes.
Afterwards both have the same logs, byte for byte.

--keep     leave the directories, with their logs, also after a success
"""

import contextlib
import importlib.machinery
import importlib.util
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
loader = importlib.machinery.SourceFileLoader("run", str(HERE / "run"))
run = importlib.util.module_from_spec(importlib.util.spec_from_loader("run", loader))
loader.exec_module(run)
check, until = run.check, run.until

# Partition 0 is led by sordini, partition 1 by Apache Kafka.
REPLICAS = "1:2,2:1"


class Cluster:
    def __init__(self, processes, directory):
        os.environ["CLUSTER_ID"] = run.CLUSTER_ID
        for name in ("sordini", "kafka"):
            (directory / name).mkdir()
        # Short, so that the leader itself finds that a follower lags, before the end of the follower's session.
        self.sordini = run.Broker("sordini", directory / "sordini", **{"replica.lag.time.max.ms": "2000"})
        processes.callback(self.sordini.end, signal.SIGTERM)
        port = self.sordini.port + 2
        self.kafka = run.Broker("kafka", directory / "kafka", port, "2", **{
            "process.roles": "broker",
            # The log of a static quorum names no voters, so with bootstrap servers alone Apache Kafka would find no controller.
            "controller.quorum.voters": f"1@127.0.0.1:{self.sordini.port + 1}",
            "listeners": f"PLAINTEXT://127.0.0.1:{port}",
        })
        processes.callback(self.kafka.end, signal.SIGKILL)

    def tool(self, *arguments, text=None):
        command = [run.BINARY, *arguments, "--bootstrap-server", f"127.0.0.1:{self.sordini.port}"]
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


def play(cluster):
    both = {"1", "2"}
    print(cluster.tool("topics", "--create", "--topic", "t", "--replica-assignment", REPLICAS,
                       "--config", "min.insync.replicas=2", "--config", "segment.bytes=1048576").strip())
    until("both brokers lead, and both are in sync", lambda: cluster.state() == [(1, both), (2, both)])
    check("acks=all is acknowledged", not cluster.produce(50_000))
    until("the logs are the same", cluster.are_equal)

    cluster.kafka.end(signal.SIGKILL)
    until("after a kill of Apache Kafka's broker sordini leads alone", lambda: cluster.state() == [(1, {"1"})] * 2)
    end = cluster.end()
    check("acks=all is refused", "NotEnoughReplicasException" in cluster.produce(10))
    check("acks=1 is acknowledged", not cluster.produce(1000, "1"))
    check("consumers do not see it yet", cluster.end() == end)
    cluster.kafka.start()
    until("Apache Kafka's broker is in sync again", lambda: cluster.state() == [(1, both)] * 2)
    check("consumers see it", end < cluster.end())

    cluster.kafka.process.send_signal(signal.SIGSTOP)
    check("acks=1 is acknowledged while the follower stands still", not cluster.produce(1000, "1"))
    until("the follower leaves the in-sync set", lambda: cluster.state() == [(1, {"1"})] * 2)
    cluster.kafka.process.send_signal(signal.SIGCONT)
    until("the follower is in sync again", lambda: cluster.state() == [(1, both)] * 2)

    check("acks=all is acknowledged", not cluster.produce(50_000))
    until("the logs are the same", cluster.are_equal)


def main():
    for kind in ("sordini", "kafka"):
        why = run.prepare(HERE / kind / "broker")
        if why:
            raise run.Failure(why)
    directory = pathlib.Path(tempfile.mkdtemp(prefix="compat-mixed-"))
    with contextlib.ExitStack() as processes:
        play(Cluster(processes, directory))
    if "--keep" in sys.argv:
        print(f"# {directory}")
    else:
        shutil.rmtree(directory)


if __name__ == "__main__":
    try:
        main()
    except run.Failure as failure:
        sys.exit(f"mixed-cluster: {failure}")
