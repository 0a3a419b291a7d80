"""Mirrors with real clients, and with Apache Kafka as the source. A cluster is one node, unless a test adds brokers."""

import collections
import concurrent.futures
import contextlib
import itertools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any

import pytest

from exactly_once.cluster import CLIENTS, PROGRAM
from harness import CACHE, ROOT, TESTS
from harness.checks import Failure, check, check_equal, say
from harness.commands import prepare, sordini
from harness.nodes import JVM, KAFKA_ALONE, Node, require_clean_logs, start, voters, write_properties
from harness.ports import free_ports

PARTITION_COUNT = 4
SETTINGS = KAFKA_ALONE | {
    "num.partitions": str(PARTITION_COUNT),
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
}
WITHOUT_KRAFT = dict.fromkeys(("node.id", "process.roles", "controller.listener.names", "advertised.listeners"))
ZOOKEEPER = ROOT / "scripts/zookeeper"
READER = "mirroring/reader"
# A JVM can need this long for its start on a busy machine.
TIMEOUT_S = 180


class Site:
    """A cluster of one node, with its operator's commands. kcat writes and reads its records."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path, name: str, release: str | None = None) -> None:
        """`release` is that of Apache Kafka, which runs with ZooKeeper before 4.0. Without one the node is sordini."""
        self.processes, self.release = processes, release
        prepare("clients/kcat/client")
        if release:
            prepare("harness/kafka/broker", KAFKA_RELEASE=release)
        port, zookeeper_port = free_ports(2)
        self.node = Node(processes, directory / name, port=port)
        self.address = self.node.broker_address
        if release and release < "4":
            subprocess.run([ZOOKEEPER, "install"], check=True)
            self.spawn("zookeeper", [ZOOKEEPER, "run", self.node.directory / "zookeeper", str(zookeeper_port)])
            self.node.configure(SETTINGS | WITHOUT_KRAFT | {
                "broker.id": "1", "listeners": f"BROKER://{self.address}",
                "zookeeper.connect": f"127.0.0.1:{zookeeper_port}", "zookeeper.connection.timeout.ms": str(TIMEOUT_S * 1000)})
        else:
            self.configure(self.node)
        self.start(self.node)

    def configure(self, node: Node) -> None:
        node.configure(SETTINGS | voters([self.node]))

    def add_broker(self, node_id: int) -> Node:
        node = Node(self.processes, self.node.directory.parent, node_id, "broker")
        self.configure(node)
        self.start(node)
        return node

    def start(self, node: Node) -> None:
        if self.release:
            start([node], "kafka", Node.has_started, KAFKA_RELEASE=self.release, KAFKA_HEAP="512M", KAFKA_JVM=JVM)
        else:
            start([node], "sordini")

    def kill(self) -> None:
        self.node.stop(signal.SIGKILL)

    def spawn(self, name: str, command: list[Any], **options: Any) -> subprocess.Popen[str]:
        """Starts a process that ends with the test. Its errors go to a log, and so does its output unless `options` redirect that."""
        with (self.node.directory / f"{name}.log").open("a") as log:
            defaults: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "cwd": self.node.directory}
            process = self.processes.enter_context(subprocess.Popen(command, text=True, **(defaults | options)))
        self.processes.callback(process.kill)
        return process

    def spawn_producer(self, topic: str, setting: str) -> subprocess.Popen[str]:
        return self.spawn("producer", ["kcat", "-b", self.address, "-P", "-t", topic, "-X", setting], stdin=subprocess.PIPE)

    def until(self, what: str, holds: Callable[[], bool]) -> None:
        self.node.until(what, holds, TIMEOUT_S)

    def tool(self, name: str, *arguments: object) -> str:
        return sordini(name, "--bootstrap-server", self.address, "--wait", *arguments)

    def create_topic(self, topic: str, partition_count: int = PARTITION_COUNT) -> None:
        self.tool("topics", "--create", "--topic", topic, "--partitions", partition_count)

    def delete_records(self, topic: str, offset: int) -> None:
        file = self.node.directory / "deletion.json"
        file.write_text(json.dumps({"partitions": [{"topic": topic, "partition": 0, "offset": offset}], "version": 1}))
        self.tool("delete-records", "--offset-json-file", file)

    def kcat(self, *arguments: str, lines: str = "") -> list[str]:
        command = ["kcat", "-b", self.address, "-q", *arguments]
        done = subprocess.run(command, input=lines, text=True, capture_output=True, check=False, timeout=TIMEOUT_S)
        if done.returncode:
            raise Failure(f"{' '.join(command)}: {done.stderr}")
        return done.stdout.splitlines()

    def write(self, topic: str, values: Iterable[object], *options: str) -> None:
        lines = "".join(f"{value}:{value}\n" for value in values)
        self.kcat("-P", "-t", topic, "-K:", "-X", "enable.idempotence=true", *options, lines=lines)

    def read(self, topic: str, line: str, *options: str) -> list[str]:
        """Returns a line in kcat's format for each committed record."""
        return self.kcat("-C", "-t", topic, "-e", "-X", "fetch.wait.max.ms=50", "-f", f"{line}\n", *options)

    def mirror(self, *arguments: object) -> str:
        return self.tool("cluster-mirrors", "--mirror", "m", *arguments)

    def copy(self, source: Site) -> None:
        file = self.node.directory / "source.properties"
        write_properties(file, {"bootstrap.servers": source.address})
        self.mirror("--create", "--mirror-config", file)
        self.mirror("--start", "--topics", ".*")

    def describe(self) -> Any:
        return json.loads(self.mirror("--describe", "--json"))[0]

    def await_recovery_point(self) -> None:
        """Returns when the copy has everything that the source has now."""
        now_ms, deadline = time.time() * 1000, time.monotonic() + TIMEOUT_S
        while ((mirror := self.describe())["recovery_point_ms"] or 0) < now_ms:
            if deadline < time.monotonic():
                raise Failure(f"the recovery point stands still: {mirror['held_back_by']}")
            time.sleep(0.2)

    def await_end_offset(self, topic: str, offset: int) -> None:
        self.until(f"{topic} ends at {offset}", lambda: self.kcat("-Q", "-t", f"{topic}:0:-1") == [f"{topic} [0] offset {offset}"])

    def stop_mirror(self, *options: str) -> None:
        self.mirror("--stop", "--topics", ".*", *options)


class Reader:
    """A process that reads a topic. exactly_once/judge/clients.go describes its reports."""

    def __init__(self, site: Site, name: str, command: list[Any]) -> None:
        self.site, self.name = site, name
        self.reports: list[list[str]] = []
        self.process = site.spawn(
            name, command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=1,
            env=os.environ | {"BOOTSTRAP": site.address, "REPLICAS": "1", "TRACE": "", "COMPAT_CACHE": str(CACHE)})
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()

    def listen(self) -> None:
        assert self.process.stdout
        with contextlib.suppress(ValueError):
            for line in self.process.stdout:
                self.reports.append(line.split())

    def reported(self, kind: str) -> list[list[str]]:
        return [words[1:] for words in list(self.reports) if words[:1] == [kind]]

    def until(self, what: str, holds: Callable[[], bool]) -> None:
        self.site.until(f"{self.name} {what}", lambda: holds() or not self.listener.is_alive())
        if not holds():
            raise Failure(f"{self.name} has exited: {self.reported('fatal')}")

    def await_record(self, value: str) -> None:
        self.until(f"reads {value}", lambda: any(words[1:] == [value] for words in self.reported("read")))

    def check_reading(self, expected: list[str]) -> None:
        self.until("reads to the end", lambda: bool(self.reported("done")))
        check_equal(f"{self.name} reads each record once, and nothing else", [" ".join(it) for it in self.reported("read")], expected)


class Client(Reader):
    """A client of the campaign with one producer. exactly_once/judge/clients.go describes its commands."""

    def __init__(self, site: Site, name: str) -> None:
        workload = "acks-all" if name == "kafka-go" else "offsets"
        super().__init__(site, name, [TESTS / PROGRAM, name, f"{workload} {name}-writer 200"])

    def tell(self, command: str) -> None:
        print(command, file=self.process.stdin)

    def check_writing(self, copied_count: int) -> None:
        """The client's topic has the copied records and the acknowledged ones, and its group gets exactly those."""
        assert self.process.stdin
        self.until("writes", lambda: len(self.reported("ended")) > 4)
        self.process.stdin.close()
        self.until("stops writing", lambda: bool(self.reported("stopped")))
        stored = set(self.site.read(f"{self.name}.0", "%p %o"))
        check_equal(f"{self.name} writes", len(stored), copied_count + sum(int(count) for _, count in self.reported("ended")))
        self.until("has a group that reads all records", lambda: stored <= self.consumed())
        check_equal(f"{self.name} has a group that gets nothing else", self.consumed() - stored, set())

    def consumed(self) -> set[str]:
        return {f"{index} {offset}" for _, index, first, end in self.reported("consumed") for offset in range(int(first), int(end))}


@pytest.mark.parametrize("is_drained", [False, True], ids=["disaster", "drain"])
def test_readers(is_drained: bool, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    prepare(PROGRAM, READER)
    source, copy = Site(processes, directory, "source"), Site(processes, directory, "copy")
    # The clients' command `read` has this topic's name built in.
    topic = "compacted"
    source.create_topic(topic, 1)
    for name in CLIENTS:
        source.write(f"{name}.0", range(20))
    source.write(topic, range(10))
    statements = ["CREATE TABLE orders (id INT)", "ALTER TABLE orders ADD price INT"]
    schema_history(source, *statements)
    copy.copy(source)
    copy.await_recovery_point()
    offsets, end = drain(source, copy, topic) if is_drained else lose_source(source, copy, topic)

    check_equal("Debezium recovers its schema history", schema_history(copy), statements)
    clients = [Client(copy, name) for name in CLIENTS]
    for client in clients:
        client.tell(f"read {end + 1}")
    readers = [*clients, Reader(copy, "rskafka", [TESTS / READER, "rskafka", copy.address, topic, str(end + 1)])]
    # Each reader first meets the end of the copy, as after a real failover.
    for reader in readers:
        reader.await_record(str(offsets[-1]))
    copy.write(topic, ["new", "last"])
    for reader in readers:
        reader.check_reading([*(f"{offset} {offset}" for offset in offsets), f"{end} new"])
    for client in clients:
        client.check_writing(20)
    require_clean_logs([copy.node])


def schema_history(site: Site, *statements: str) -> list[str]:
    """Stores the statements in Debezium's schema history. Without any, returns those that Debezium recovers."""
    done = subprocess.run([TESTS / READER, "debezium", site.address, *statements], env=os.environ | {"COMPAT_CACHE": str(CACHE)},
                          text=True, capture_output=True, check=False, timeout=TIMEOUT_S)
    if done.returncode:
        raise Failure(f"Debezium's schema history has failed: {done.stderr}")
    return done.stdout.splitlines()


def drain(source: Site, copy: Site, topic: str) -> tuple[list[int], int]:
    """Drains the mirror. Returns the offsets of the copy's records, and its end."""
    # The source deletes nothing, because a drain would carry that over, and the clients' command `read` begins at offset 0.
    source.write(topic, range(10, 30), "-X", "batch.num.messages=5")
    copy.stop_mirror("--drain")
    return list(range(30)), 30


def lose_source(source: Site, copy: Site, topic: str) -> tuple[list[int], int]:
    """Stops the mirror with one gap between records, and one at the end. Returns the offsets of the copy's records, and its end."""
    # An open transaction holds the mirror's deletions back, so that the gaps stay behind the older records.
    holder = source.spawn_producer("open", "transactional.id=open")
    print("x\n" * 5000, file=holder.stdin, flush=True)
    source.until("a transaction is open", lambda: source.node.has_in_log("open-*", "x"))
    miss_deletion(source, copy, topic, range(10, 30), 20)
    miss_deletion(source, copy, topic, range(30, 40), 40)
    source.kill()
    copy.stop_mirror()
    return [*range(10), *range(20, 30)], 40


def miss_deletion(source: Site, copy: Site, topic: str, written: range, start_offset: int) -> None:
    copy.kill()
    source.write(topic, written, "-X", "batch.num.messages=5")
    source.delete_records(topic, start_offset)
    copy.start(copy.node)
    copy.await_end_offset(topic, written.stop)


@pytest.mark.parametrize("release", ["4.4.0", "3.9.1", "2.8.2"])
def test_drain(release: str, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    """Records of all kinds and a group move from Apache Kafka. A source without ZooKeeper is also killed on the way."""
    source, copy = Site(processes, directory, "source", release), Site(processes, directory, "copy")
    source.write("orders", range(1000), "-z", "zstd")
    copy.copy(source)
    source.write("orders", range(1000, 2000), "-X", "transactional.id=shop")
    group = ("-G", "billing", "-X", "auto.offset.reset=earliest", "-f", "%s\n", "-e", "orders")
    processed = source.kcat(*group)
    if release >= "4":
        copy.await_recovery_point()
        source.kill()
        source.start(source.node)
    source.write("orders", range(2000, 3000), "-z", "gzip")
    copy.await_recovery_point()
    copy.stop_mirror("--drain")

    original, copied = (sorted(site.read("orders", "%p %o %T %k %s")) for site in (source, copy))
    check_equal("the copy has the source's records at their offsets", (len(copied), copied), (3000, original))
    source.kill()
    copy.write("orders", range(3000, 3100))
    processed += copy.kcat(*group)
    check_equal("the group gets each record once", sorted(map(int, processed)), list(range(3100)))
    require_clean_logs([copy.node])


def test_restored_backup(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    """The restored source uses its leader epochs again, so only the comparison of the last batch can show the loss."""
    source, copy = Site(processes, directory, "source", "4.4.0"), Site(processes, directory, "copy")
    source.create_topic("orders", 1)
    source.write("orders", range(10))
    data, backup = source.node.data, source.node.directory / "backup"
    source.node.stop()
    shutil.copytree(data, backup)
    source.start(source.node)
    source.write("orders", range(10, 20))
    copy.copy(source)
    copy.await_recovery_point()

    source.node.stop()
    shutil.rmtree(data)
    backup.rename(data)
    source.start(source.node)
    check_divergence(source, copy)


def test_unclean_election(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    source, copy = Site(processes, directory, "source", "4.4.0"), Site(processes, directory, "copy")
    leader, follower = source.add_broker(2), source.add_broker(3)
    source.tool("topics", "--create", "--topic", "orders", "--replica-assignment", "2:3")
    source.write("orders", range(10))
    copy.copy(source)
    follower.stop()
    source.write("orders", range(10, 20))
    copy.await_recovery_point()

    leader.stop()
    source.start(follower)
    source.tool("leader-election", "--election-type", "unclean", "--topic", "orders", "--partition", 0)
    check_divergence(source, copy)


def check_divergence(source: Site, copy: Site) -> None:
    """The source has lost the second half of the 20 orders that the copy has, and now gives their offsets to others."""
    copy.until("the mirror names the loss", lambda: "may have lost records" in str(copy.describe()["partitions"][0]["error"])
               or copy.describe()["partitions"][0]["mark"] == "FAILED")
    source.write("orders", range(100, 130))
    copy.until("the copy is marked as failed", lambda: copy.describe()["partitions"][0]["mark"] == "FAILED")
    copy.stop_mirror()
    check_equal("the copy keeps the first history", copy.read("orders", "%o %s"), [f"{it} {it}" for it in range(20)])


class WordCount:
    """The job of clients/java/streams/Words.java, which counts the words of a topic with `exactly_once_v2`."""

    INPUT, OUTPUT = "words", "words-out"

    def __init__(self, site: Site) -> None:
        self.site = site
        classes = f"{CACHE}/java-streams/*:{CACHE}/java-words"
        self.process = site.spawn("streams", ["java", *JVM.split(), "-cp", classes, "Words", site.address, self.INPUT, "classic"])

    def counts(self) -> dict[str, list[int]]:
        """The counts that the job has written for each word, in their order."""
        counts = collections.defaultdict(list)
        for word, count in map(str.split, self.site.read(self.OUTPUT, "%k %s", "-s", "value=>q")):
            counts[word].append(int(count))
        return counts

    def await_input(self) -> collections.Counter[str]:
        """Returns how often each word is in the input, once the job has counted it at least that often."""
        words = collections.Counter(self.site.read(self.INPUT, "%s"))
        deadline = time.monotonic() + TIMEOUT_S
        while missing := words - collections.Counter({word: max(counts) for word, counts in self.counts().items()}):
            if deadline < time.monotonic():
                raise Failure(f"{missing.total()} inputs lack their output, such as {next(iter(missing))}")
            time.sleep(1)
        return words


@pytest.mark.parametrize("is_drained", [False, True], ids=["disaster", "drain"])
def test_streams(is_drained: bool, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    prepare("clients/java/client")
    source, copy = Site(processes, directory, "source", "4.4.0"), Site(processes, directory, "copy")
    for topic in (WordCount.INPUT, WordCount.OUTPUT):
        source.create_topic(topic)
    job = WordCount(source)
    copy.copy(source)
    stopping = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        feeding = pool.submit(feed, source, stopping)
        try:
            source.until("the job writes", lambda: source.node.has_in_log(f"{WordCount.OUTPUT}-*", "common"))
            for _ in range(3):
                copy.await_recovery_point()
            if not is_drained:
                source.kill()
        finally:
            stopping.set()
        producer = feeding.result()
    job.process.kill()
    if is_drained:
        producer.communicate(timeout=TIMEOUT_S)
    copy.stop_mirror(*["--drain"] * is_drained)
    check("the job's offsets were copied", "-repartition" in copy.tool("groups", "--describe", "--group", WordCount.INPUT))

    copy.write(WordCount.INPUT, ["common-0"] * 100)
    job = WordCount(copy)
    words = job.await_input()
    say(f"all {words.total()} inputs have their output")
    if is_drained:
        check_equal("the copy has the whole input", words.total(), len(source.read(WordCount.INPUT, "%s")) + 100)
        check_equal("each count is exact", dict(job.counts()), {word: list(range(1, count + 1)) for word, count in words.items()})
    require_clean_logs([copy.node])


def feed(site: Site, stopping: threading.Event) -> subprocess.Popen[str]:
    """Writes about 1,000 words a second. Half of them occur only once, so that repeated work cannot hide a skipped input."""
    producer = site.spawn_producer(WordCount.INPUT, "enable.idempotence=true")
    numbers = itertools.count()
    # kcat exits when its only broker is gone.
    with contextlib.suppress(BrokenPipeError):
        while not stopping.wait(0.1):
            assert producer.stdin
            lines = "".join(f"single-{it}\ncommon-{it % 20}\n" for it in itertools.islice(numbers, 50))
            os.write(producer.stdin.fileno(), lines.encode())
    return producer
