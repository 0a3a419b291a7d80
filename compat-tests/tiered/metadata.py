"""Decodes the records of __remote_log_metadata by Apache Kafka's schemas, independently of both brokers."""

import base64
import io
from typing import Any

from harness.checks import Failure

STATES = ("copy started", "copy finished", "deletion started", "deletion finished")


class Reader(io.BytesIO):
    def number(self, size: int) -> int:
        return int.from_bytes(self.read(size), signed=True)

    def varint(self) -> int:
        (byte,) = self.read(1)
        return byte if byte < 0x80 else byte - 0x80 + (self.varint() << 7)

    def compact(self) -> str | None:
        size = self.varint()
        return self.read(size - 1).decode("latin-1") if size else None

    def tags(self) -> dict[int, str]:
        return {self.varint(): self.read(self.varint()).hex() for _ in range(self.varint())}


def segments(records: list[dict[str, Any]], topic: str) -> dict[str, list[dict[str, Any]]]:
    """The records about each segment of a topic, by its start offset and without ids and event times."""
    by_id: dict[bytes, list[dict[str, Any]]] = {}
    for record in records:
        name, segment_id, fields = decode(base64.b64decode(record["value"]))
        if name == topic:
            by_id.setdefault(segment_id, []).append(fields | {"key": record["key"]})
    by_offset: dict[str, list[dict[str, Any]]] = {}
    for history in by_id.values():
        by_offset.setdefault(str(history[0].get("start")), []).extend(history)
    return by_offset


def decode(value: bytes) -> tuple[str | None, bytes, dict[str, Any]]:
    """The topic, the segment's id, and the other fields."""
    reader = Reader(value)
    header = [reader.varint() for _ in range(3)]
    if header not in ([1, 0, 0], [1, 1, 0]):
        raise Failure(f"a metadata record of frame version, type and version {header}")
    topic, _, partition, _ = reader.compact(), reader.read(16), reader.number(4), reader.tags()
    segment_id, _ = reader.read(16), reader.tags()
    fields: dict[str, Any] = {"partition": partition}
    if header[1] == 0:
        fields |= {"start": reader.number(8), "end": reader.number(8), "broker": reader.number(4), "timestamp": reader.number(8)}
        reader.number(8)
        fields["epochs"] = [(reader.number(4), reader.number(8), reader.tags()) for _ in range(reader.varint() - 1)]
        fields["size"] = reader.number(4)
    else:
        fields["broker"] = reader.number(4)
        reader.number(8)
    fields |= {"custom": reader.compact(), "state": STATES[reader.number(1)], "tags": reader.tags(), "rest": reader.read().hex()}
    return topic, segment_id, fields
