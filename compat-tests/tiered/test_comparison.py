"""One scenario on Apache Kafka with LocalTieredStorage and on sordini with a directory, side by side.

After each step, everything that a client can see of the topic must become the same on both, and stay so.
"""

import contextlib
import itertools
import pathlib
import time
from collections.abc import Callable, Iterator
from typing import Any

from harness.checks import Failure, check, say
from harness.nodes import require_clean_logs
from tiered import metadata, stores
from tiered.broker import (
    COMMITTED,
    EARLIEST,
    EARLIEST_LOCAL,
    EARLIEST_PENDING_UPLOAD,
    LATEST,
    LATEST_TIERED,
    LIST_OFFSETS_VERSION,
    MAX_TIMESTAMP,
    METADATA_TOPIC,
    TIERED,
    UNCOMMITTED,
    Broker,
    Clients,
)

HOUR_MS = 3_600_000
# Several rounds of copying and of retention.
STEADY_S = 1
SETTLE_TIMEOUT_S = 20
# Settings of a new topic that are refused, and some beside them that are not.
NEW_TOPICS = (
    "cleanup.policy=compact",
    "cleanup.policy=compact,delete",
    "cleanup.policy=",
    "retention.ms=1000 local.retention.ms=1001",
    "retention.ms=1000 local.retention.ms=1000",
    "retention.ms=1000 local.retention.ms=-1",
    "retention.ms=-1 local.retention.ms=-1",
    "retention.bytes=1000 local.retention.bytes=1001",
    "retention.bytes=1000 local.retention.bytes=-1",
    "local.retention.ms=-3",
    "local.retention.bytes=-3",
    "local.retention.ms=1000 remote.copy.lag.ms=1001",
    "local.retention.bytes=1000 remote.copy.lag.bytes=1001",
    "remote.copy.lag.ms=-2",
    "remote.copy.lag.bytes=-2",
    "remote.log.copy.disable=true local.retention.ms=1000",
    "remote.log.copy.disable=true local.retention.bytes=1000",
    "remote.log.copy.disable=true",
)
CHANGES = ("remote.storage.enable=false", "cleanup.policy=compact", "retention.ms=1000 local.retention.ms=2000")
# The values of Apache Kafka and of sordini where they are meant to differ.
KNOWN = {
    # Else a broker's log.retention.bytes would delete metadata.
    f"describe {METADATA_TOPIC}, retention.bytes": (None, "-1"),
    # Else a power cut could lose the record of a copy whose local segment is deleted.
    f"describe {METADATA_TOPIC}, flush.messages": (None, "1"),
    # All remote segments are deleted. Apache Kafka remembers the last offset that it has copied.
    f"transactions, offset, {LATEST_TIERED}, offset": (809, -1),
}

Condition = Callable[[dict[int, int]], bool]
Differences = dict[str, tuple[Any, Any]]


class Pair:
    """Both brokers, and the differences that have been found between them."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
        self.began_ms = int(time.time() * 1000)
        # The time of offset 0 in each topic.
        self.origin_ms = self.began_ms - 10 * HOUR_MS
        self.differences: Differences = {}
        self.brokers: dict[Broker, pathlib.Path] = {}
        for program, store in (("kafka", stores.local_tiered_storage), ("sordini", stores.built_in)):
            broker = Broker(processes, directory / program)
            self.brokers[broker] = directory / program / "remote"
            broker.start(program, store(self.brokers[broker]))
        self.kafka, self.sordini = self.brokers

    def require(self, *words: object) -> None:
        for broker in self.brokers:
            broker.clients.require(*words)

    def write(self, topic: str, batches: int, producer: str = "idempotent", later_ms: int = 0) -> None:
        self.require("write", topic, producer, batches, self.origin_ms + later_ms)

    def same(self, *words: object) -> None:
        """Both brokers give the same response to a command."""
        kafka, sordini = (broker.clients.request(*words) for broker in self.brokers)
        say(f"{' '.join(map(str, words))}: {kafka}")
        self.note(dict(differences(" ".join(map(str, words)), kafka, sordini)))

    def settle(self, topic: str, step: str, is_reached: Condition) -> None:
        """`is_reached` gets Apache Kafka's offsets by their special times. It shows that the step has had its effect."""
        def offsets() -> dict[int, int]:
            return {special: self.kafka.clients.offset(topic, special) for special in range(EARLIEST_PENDING_UPLOAD, 0)}

        def found(view: Callable[[Broker, str], dict[str, Any]]) -> Differences:
            return dict(differences(topic, view(self.kafka, topic), view(self.sordini, topic)))

        self.kafka.node.until(f"{topic}: {step}", lambda: is_reached(offsets()))
        differing_at = began = time.monotonic()
        while time.monotonic() < min(differing_at + STEADY_S, began + SETTLE_TIMEOUT_S):
            if self.new(found(self.state)):
                differing_at = time.monotonic()
            time.sleep(0.3)
        say(f"{topic}: {step}: offsets {offsets()}")
        # A difference must show twice: Apache Kafka now and then responds to a look-up by time with REQUEST_TIMED_OUT at once.
        self.note(found(self.state) | (found(self.contents) and found(self.contents)))

    def state(self, broker: Broker, topic: str) -> dict[str, Any]:
        """Changes in the background."""
        segments = metadata.segments(broker.clients.request("values", METADATA_TOPIC), topic)
        histories = {start: [self.timeless(record) for record in records] for start, records in segments.items()}
        if broker is self.kafka:
            # Two of its threads may begin the same deletion, and then record it twice.
            histories = {start: [record for record, _ in itertools.groupby(records)] for start, records in histories.items()}
        return {
            "offset": {special: self.list_offset(broker.clients, topic, special) for special in range(EARLIEST_PENDING_UPLOAD, 0)},
            "objects": stores.segment_sizes(self.brokers[broker], topic),
            "metadata": histories,
        }

    def contents(self, broker: Broker, topic: str) -> dict[str, Any]:
        clients = broker.clients
        start, local, end = (clients.offset(topic, special) for special in (EARLIEST, EARLIEST_LOCAL, LATEST))
        offsets = sorted(it for it in {0, start - 1, start, start + 17, (start + local) // 2, local - 1, local, end, end + 1} if it >= 0)
        # Those of records, those between them, and some in the future.
        times = [self.origin_ms + 1000 * offset + later for offset in offsets for later in (0, 500)] + [self.origin_ms + 5 * HOUR_MS]
        firsts = [offset for offset in (start, start + 117) if 0 <= offset < end]
        levels = (UNCOMMITTED, COMMITTED)
        return {
            "fetch": {offset: clients.request("fetch", topic, offset) for offset in offsets},
            "time": {it - self.origin_ms: [self.list_offset(clients, topic, it, level) for level in levels] for it in times},
            "stable": self.list_offset(clients, topic, LATEST, COMMITTED),
            "read": {offset: [clients.request("read", topic, offset, level) for level in levels] for offset in firsts},
        }

    def list_offset(self, clients: Clients, topic: str, timestamp: int, level: int = UNCOMMITTED) -> dict[str, Any]:
        return self.timeless(clients.list_offset(topic, timestamp, level))

    def timeless(self, fields: dict[str, Any]) -> dict[str, Any]:
        """The marker of a transaction has the broker's time."""
        return fields | {"timestamp": "now"} if fields.get("timestamp", 0) >= self.began_ms else fields

    def new(self, found: Differences) -> Differences:
        return {where: values for where, values in found.items() if values not in (KNOWN.get(where), self.differences.get(where))}

    def note(self, found: Differences) -> None:
        for where, (kafka, sordini) in self.new(found).items():
            print(f"DIFFERENT {where}\n  Apache Kafka: {kafka}\n  sordini:      {sordini}", flush=True)
        self.differences |= found


def test_both_programs_look_the_same(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    pair = Pair(processes, directory)
    for scenario in (settings, retention, transactions, disabling):
        scenario(pair)
    require_clean_logs([pair.sordini.node])
    if unexpected := [where for where in pair.differences | KNOWN if pair.differences.get(where) != KNOWN.get(where)]:
        raise Failure(f"{len(unexpected)} differences are new or gone, the first at: {unexpected[0]}")


def settings(pair: Pair) -> None:
    pair.same("describe", METADATA_TOPIC)
    for number, text in enumerate(NEW_TOPICS):
        pair.same("create", f"new{number}", "remote.storage.enable=true", text)
    pair.same("create", "untiered", "retention.ms=1000 local.retention.ms=1001")
    pair.same("alter", "untiered", "remote.storage.enable=true")
    pair.require("create", "changed", *TIERED)
    for text in CHANGES:
        pair.same("alter", "changed", text)
    for special, since in ((MAX_TIMESTAMP, 7), (EARLIEST_LOCAL, 8), (LATEST_TIERED, 9), (EARLIEST_PENDING_UPLOAD, LIST_OFFSETS_VERSION)):
        for version in (since - 1, since):
            pair.same("list-offset", "changed", special, UNCOMMITTED, version)


def retention(pair: Pair) -> None:
    topic = "retained"
    pair.require("create", topic, "segment.bytes=1048576")
    pair.write(topic, 65)
    pair.write(topic, 60, later_ms=4 * HOUR_MS)
    pair.settle(topic, "not tiered", lambda at: at[LATEST_TIERED] == -1)
    pair.require("alter", topic, "remote.storage.enable=true")
    pair.settle(topic, "the backlog is copied", lambda at: at[LATEST_TIERED] > 1100)
    pair.require("alter", topic, "local.retention.bytes=2500000")
    pair.settle(topic, "local retention by size", lambda at: at[EARLIEST_LOCAL] > 800)
    pair.same("delete-records", topic, 135)
    pair.settle(topic, "DeleteRecords within a remote segment", lambda at: at[EARLIEST] == 135)
    pair.same("delete-records", topic, 100_000)
    pair.require("alter", topic, "retention.bytes=9000000")
    pair.settle(topic, "remote retention by size", lambda at: at[EARLIEST] > 300)
    pair.require("alter", topic, f"retention.ms={8 * HOUR_MS}")
    pair.settle(topic, "remote retention by time", lambda at: at[EARLIEST] > 600)
    pair.require("alter", topic, "local.retention.ms=1000")
    pair.settle(topic, "local retention by time rolls the active segment", lambda at: at[EARLIEST_LOCAL] == at[LATEST])
    pair.require("delete", topic)
    pair.settle(topic, "the topic is deleted", lambda at: at[LATEST] == -1)


def transactions(pair: Pair) -> None:
    topic = "transactions"
    pair.require("create", topic, *TIERED, "local.retention.bytes=1")
    pair.write(topic, 3, "txn-long")
    for producer, end in (("txn-kept", "commit"), ("txn-dropped", "abort")) * 2:
        pair.write(topic, 8, producer)
        pair.require("end", topic, producer, end)
    # The first marker of this producer is several segments after its records, and one segment between them has no marker.
    pair.write(topic, 22)
    pair.require("end", topic, "txn-long", "abort")
    pair.write(topic, 12)
    pair.write(topic, 25, "txn-open")
    pair.settle(topic, "an open transaction holds copying up", lambda at: 500 < at[EARLIEST_LOCAL] < 700)
    pair.require("end", topic, "txn-open", "abort")
    pair.settle(topic, "a local marker aborts remote records", lambda at: at[EARLIEST_LOCAL] > 800)
    pair.same("delete-records", topic, -1)
    pair.settle(topic, "DeleteRecords up to the high watermark", lambda at: at[EARLIEST] == at[LATEST])


def disabling(pair: Pair) -> None:
    topic = "disabled"
    pair.require("create", topic, *TIERED, "local.retention.bytes=1")
    pair.write(topic, 45)
    pair.settle(topic, "tiered from its start", lambda at: at[EARLIEST_LOCAL] > 400)
    pair.require("alter", topic, "remote.log.copy.disable=true local.retention.bytes=-2")
    pair.settle(topic, "copying is disabled", lambda at: at[EARLIEST_LOCAL] > 400)
    pair.write(topic, 20)
    pair.same("delete-records", topic, 150)
    pair.settle(topic, "remote segments are still read and deleted", lambda at: at[EARLIEST] == 150 and at[LATEST_TIERED] < 500)
    pair.require("alter", topic, "remote.log.copy.disable=false")
    pair.settle(topic, "copying goes on", lambda at: at[LATEST_TIERED] > 500)
    pair.require("alter", topic, "remote.storage.enable=false remote.log.delete.on.disable=true")
    pair.settle(topic, "tiering is turned off", lambda at: at[EARLIEST] > 400)

    # Not compared: Apache Kafka still counts the segments as copied, deletes them from the disk, and loses their records.
    broker = pair.sordini
    before = broker.clients.request("read", topic, 401, UNCOMMITTED)
    broker.clients.require("alter", topic, "remote.storage.enable=true local.retention.bytes=1")
    broker.node.until("tiering is turned on again", lambda: broker.clients.offset(topic, EARLIEST_LOCAL) > 600)
    after = broker.clients.request("read", topic, 401, UNCOMMITTED)
    check("sordini has copied the segments again", "records" in before and after == before)


def differences(where: str, kafka: Any, sordini: Any) -> Iterator[tuple[str, tuple[Any, Any]]]:
    if isinstance(kafka, list) and isinstance(sordini, list):
        kafka, sordini = dict(enumerate(kafka)), dict(enumerate(sordini))
    if isinstance(kafka, dict) and isinstance(sordini, dict) and ("error" in kafka) == ("error" in sordini):
        for key in kafka | sordini:
            yield from differences(f"{where}, {key}", kafka.get(key), sordini.get(key))
    elif kafka != sordini:
        yield where, (kafka, sordini)
