"""A tiered broker moves from Apache Kafka to sordini and back, on the same directories and objects.

Each program reads the segments that the other one has copied, adds its own, and deletes some of the other's.
"""

import contextlib
import pathlib
import time
from collections.abc import Callable
from typing import Any

import pytest

from harness.checks import Failure, check, say
from harness.commands import sordini
from harness.nodes import require_clean_logs
from harness.options import required_path
from tiered import stores
from tiered.broker import COMMITTED, EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED, TIERED, UNCOMMITTED, Broker

# The markers of transactions have the broker's time, so look-ups by time need a topic without them.
TOPICS = ("times", "transactions")
ORIGIN_MS = int(time.time() * 1000) - 10 * 3_600_000
# Without an initial delay, Apache Kafka's first round of retention can begin before its log cleaner exists. The next round succeeds.
EARLY_RETENTION = r"'kafka-log-retention'.*\n.*cannot be resumed since it is not paused"


def test_with_conversion(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    """LocalTieredStorage has the same files in another layout, so they are rearranged while the broker is stopped."""
    local, objects = directory / "local", directory / "objects"

    def prepare(program: str) -> dict[str, str]:
        if program == "kafka":
            stores.convert_to_local(objects, local)
            return stores.local_tiered_storage(local)
        stores.convert_to_objects(local, objects)
        return stores.built_in(objects)

    def starts(topic: str) -> list[int]:
        return [int(start) for root in (local, objects) for start in stores.segment_sizes(root, topic)]

    play(Broker(processes, directory), prepare, starts, is_checked=False)


def test_plug_in_with_s3(jars: pathlib.Path, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    server = stores.SeaweedFs(processes, directory / "s3")

    def starts(topic: str) -> list[int]:
        return [int(pathlib.PurePath(key).name.partition("-")[0]) for key in server.segment_keys(topic)]

    play(Broker(processes, directory), lambda _: server.settings(jars), starts, is_checked=True)


def test_plug_in_with_compression(jars: pathlib.Path, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    """Also has a prefix, custom metadata, and chunks that end within batches."""
    objects = directory / "objects"
    settings = stores.plug_in(jars, "filesystem.FileSystemStorage") | stores.built_in(objects) | {
        "rsm.config.compression.enabled": "true",
        "rsm.config.chunk.size": "150000",
        "rsm.config.key.prefix": "prefix/",
        "rsm.config.custom.metadata.fields.include": "REMOTE_SIZE,OBJECT_PREFIX,OBJECT_KEY",
    }

    def starts(topic: str) -> list[int]:
        return [int(start) for start in stores.segment_sizes(objects / "prefix", topic)]

    play(Broker(processes, directory), lambda _: settings, starts, is_checked=True)


@pytest.fixture
def jars(pytestconfig: pytest.Config) -> pathlib.Path:
    directory = required_path(pytestconfig, "--plug-in")
    assert any(directory.glob("*.jar")), f"{directory} has no jars"
    return directory


def play(broker: Broker, prepare: Callable[[str], dict[str, str]], starts: Callable[[str], list[int]], is_checked: bool) -> None:
    """`prepare` returns the settings of the store for a program. `starts` lists the start offsets of a topic's objects."""
    broker.start("kafka", prepare("kafka"))
    for topic in TOPICS:
        broker.clients.require("create", topic, *TIERED, "local.retention.bytes=1")
    write(broker)
    if is_checked:
        print(sordini("migrate", "check", "--bootstrap-server", broker.node.broker_address, broker.node.properties))

    # The second time, sordini finds its index without the changes that Apache Kafka has made since.
    for program in ("sordini", "kafka", "sordini"):
        ends = {topic: broker.clients.offset(topic, LATEST) for topic in TOPICS}
        before = view(broker)
        broker.node.stop()
        if program == "kafka":
            check("sordini's index stays in the log directory", any(broker.data.glob("remote-log-index-cache/*.sordini/*")))
            print(sordini("migrate", "revert", broker.node.properties, "--release-version", "4.4"))
        broker.start(program, prepare(program))
        require_view(broker, before)
        write(broker)
        for topic in TOPICS:
            delete_records(broker, topic, ends[topic] - 250, starts)
        view(broker)
    require_clean_logs([broker.node], EARLY_RETENTION)


def write(broker: Broker) -> None:
    """Adds four segments or more to each topic, and waits until only the last one is local."""
    clients = broker.clients
    clients.require("write", "times", "idempotent", 45, ORIGIN_MS)
    clients.require("write", "transactions", "txn-aborted-late", 2, ORIGIN_MS)
    for producer, end in (("txn-committed", "commit"), ("txn-aborted", "abort")) * 2:
        clients.require("write", "transactions", producer, 8, ORIGIN_MS)
        clients.require("end", "transactions", producer, end)
    clients.require("end", "transactions", "txn-aborted-late", "abort")
    clients.require("write", "transactions", "idempotent", 12, ORIGIN_MS)
    broker.node.until("old segments leave the disk", lambda: all(len(list(broker.data.glob(f"{it}-0/*.log"))) == 1 for it in TOPICS))
    say(f"{broker.node.program} has copied up to {[clients.offset(topic, LATEST_TIERED) for topic in TOPICS]}")


def delete_records(broker: Broker, topic: str, offset: int, starts: Callable[[str], list[int]]) -> None:
    before = starts(topic)
    first = max(start for start in before if start <= offset)
    check(f"{topic}: DeleteRecords passes whole segments", min(before) < first)
    check(f"{topic}: the log starts at {offset}", broker.clients.request("delete-records", topic, offset) == offset)
    broker.node.until("the objects below the log's start are deleted, and no others", lambda: set(starts(topic)) == {
        start for start in before if start >= first})


def view(broker: Broker) -> dict[str, Any]:
    """Reads everything. The client checks each value against its offset."""
    clients, seen = broker.clients, dict[str, Any]()
    for topic in TOPICS:
        offsets = {special: clients.offset(topic, special) for special in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, LATEST)}
        everything, committed = (clients.request("read", topic, offsets[EARLIEST], level) for level in (UNCOMMITTED, COMMITTED))
        kept = {producer: count for producer, count in everything.get("records", {}).items() if "aborted" not in producer}
        if not kept or committed.get("records") != kept:
            raise Failure(f"{broker.node.program} has {everything} in {topic}, and with read_committed {committed}")
        seen[topic] = offsets, everything, committed
    offsets = seen["times"][0]
    seen["by time"] = [clients.list_offset("times", ORIGIN_MS + 1000 * it) for it in range(offsets[EARLIEST], offsets[LATEST], 37)]
    say(f"{broker.node.program} has served {[seen[topic][1]['records'] for topic in TOPICS]}")
    return seen


def require_view(broker: Broker, before: dict[str, Any]) -> None:
    broker.node.until("the remote segments are known", lambda: all(
        broker.clients.offset(topic, LATEST_TIERED) == before[topic][0][LATEST_TIERED] for topic in TOPICS))
    for what, seen in view(broker).items():
        if seen != before[what]:
            raise Failure(f"{what}: {broker.node.program} has {seen}, and before the move it was {before[what]}")
