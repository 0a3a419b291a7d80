"""A Kafka client that does single steps, such as leaving a transaction open. Its client id and its principal can be any text.

It uses the oldest versions of the requests, which have the simplest encoding.
"""

import base64
import contextlib
import io
import json
import socket
import struct
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from harness import PATIENCE_S
from harness.checks import Failure, require, wait_for

PRODUCE, FETCH, METADATA, OFFSET_COMMIT, FIND_COORDINATOR, JOIN_GROUP, HEARTBEAT, SYNC_GROUP = 0, 1, 3, 8, 10, 11, 12, 14
SASL_HANDSHAKE, CREATE_TOPICS, INIT_PRODUCER_ID, ADD_PARTITIONS_TO_TXN, SASL_AUTHENTICATE = 17, 19, 22, 24, 36
MESSAGE_TOO_LARGE, TOPIC_AUTHORIZATION_FAILED = 10, 29
GROUP, TRANSACTION = 0, 1
READ_UNCOMMITTED, READ_COMMITTED = 0, 1
# Longer than any test, so a member needs no heartbeats and a transaction stays open.
TIMEOUT_MS = 900_000

Address = tuple[str, int]


class Response(io.BytesIO):
    def take(self, layout: str) -> Any:
        """One value, or several as a tuple, by a format of `struct`."""
        values = struct.unpack(">" + layout, self.read(struct.calcsize(">" + layout)))
        return values[0] if len(values) == 1 else values

    def string(self) -> str:
        return self.read(max(self.take("h"), 0)).decode()

    def require_no_error(self, request: str) -> None:
        code = self.take("h")
        require(code == 0, f"{request} has the error code {code}")

    def partition_errors(self, rest: str = "") -> set[int]:
        """The error codes of all partitions of all topics. `rest` is the format of a partition's further fields."""
        codes = set()
        for _ in range(self.take("i")):
            self.string()
            codes |= {self.take("ih" + rest)[1] for _ in range(self.take("i"))}
        return codes


class Client:
    """With a `user`, it authenticates by an unsecured OAUTHBEARER token."""

    def __init__(self, processes: contextlib.ExitStack, port: int, client_id: str, user: str | None = None) -> None:
        self.processes, self.client_id, self.user = processes, client_id, user
        self.bootstrap = "127.0.0.1", port
        self.connections: dict[Address, io.BufferedRWPair] = {}

    def create(self, topics: Mapping[str, Sequence[Sequence[int]]], settings: Mapping[str, str] | None = None) -> None:
        """Each topic has the replicas of each of its partitions."""
        configs = array(string(key) + string(value) for key, value in (settings or {}).items())

        def topic(name: str) -> bytes:
            assignments = array(pack("i", index) + array(pack("i", node) for node in nodes) for index, nodes in enumerate(topics[name]))
            return string(name) + pack("ih", -1, -1) + assignments + configs

        response = self.call(self.bootstrap, CREATE_TOPICS, 2, array(map(topic, topics)) + pack("i?", 60_000, False))
        for _ in range(response.take("4xi")):
            name, code, message = response.string(), response.take("h"), response.string()
            if code:
                raise Failure(f"{name} is not created: {message}")

    def produce(self, topic: str, records: bytes, *, transactional_id: str | None = None, error: int = 0,
                metadata_from: Client | None = None) -> None:
        """Sends the batch to partition 0, until it responds with `error`. A client that may not describe the topic needs
        `metadata_from`, to find the leader."""
        data = array([string(topic) + array([pack("i", 0) + blob(records)])])

        def send() -> None:
            leader = (metadata_from or self).leader(topic)
            response = self.call(leader, PRODUCE, 3, string(transactional_id) + pack("hi", -1, 30_000) + data)
            codes = response.partition_errors("qq")
            require(codes == {error}, f"Produce to {topic} has the error codes {codes}")

        wait_for(send)

    def leave_transaction_open(self, transactional_id: str, topic: str, value: bytes) -> None:
        def call(key: int, body: bytes) -> Response:
            response = self.call(self.coordinator(transactional_id, TRANSACTION), key, 0, string(transactional_id) + body)
            response.take("i")
            return response

        def begin() -> tuple[int, int]:
            response = call(INIT_PRODUCER_ID, pack("i", TIMEOUT_MS))
            response.require_no_error("InitProducerId")
            producer_id, epoch = response.take("qh")
            added = call(ADD_PARTITIONS_TO_TXN, pack("qh", producer_id, epoch) + array([string(topic) + array([pack("i", 0)])]))
            require(added.partition_errors() == {0}, "AddPartitionsToTxn fails")
            return producer_id, epoch

        self.produce(topic, batch([value], producer=wait_for(begin)), transactional_id=transactional_id)

    def fetch(self, topic: str, offset: int, isolation: int = READ_UNCOMMITTED) -> None:
        partitions = array([string(topic) + array([pack("iqi", 0, offset, 1 << 20)])])
        self.call(wait_for(lambda: self.leader(topic)), FETCH, 4, pack("iiiib", -1, 0, 0, 1 << 20, isolation) + partitions)

    def join(self, group: str, topic: str) -> tuple[int, str]:
        """Becomes the only member, with partition 0. Returns the generation and the member id."""
        def join_and_sync() -> tuple[int, str]:
            coordinator = self.coordinator(group, GROUP)
            protocols = array([string("range") + blob(pack("h", 0) + array([string(topic)]) + blob(b""))])
            request = string(group) + pack("i", TIMEOUT_MS) + string("") + string("consumer") + protocols
            joined = self.call(coordinator, JOIN_GROUP, 0, request)
            joined.require_no_error("JoinGroup")
            generation, _protocol, _leader, member = joined.take("i"), joined.string(), joined.string(), joined.string()
            assignment = pack("h", 0) + array([string(topic) + array([pack("i", 0)])]) + blob(b"")
            request = string(group) + pack("i", generation) + string(member) + array([string(member) + blob(assignment)])
            self.call(coordinator, SYNC_GROUP, 0, request).require_no_error("SyncGroup")
            return generation, member

        return wait_for(join_and_sync)

    def heartbeat(self, group: str, member: tuple[int, str]) -> None:
        coordinator = wait_for(lambda: self.coordinator(group, GROUP))
        self.call(coordinator, HEARTBEAT, 0, string(group) + pack("i", member[0]) + string(member[1]))

    def commit(self, group: str, topic: str, offset: int, member: tuple[int, str] = (-1, ""), *, metadata: str = "") -> None:
        offsets = array([string(topic) + array([pack("iq", 0, offset) + string(metadata)])])
        request = string(group) + pack("i", member[0]) + string(member[1]) + pack("q", -1) + offsets

        def send() -> None:
            codes = self.call(self.coordinator(group, GROUP), OFFSET_COMMIT, 2, request).partition_errors()
            require(codes == {0}, f"OffsetCommit has the error codes {codes}")

        wait_for(send)

    def leader(self, topic: str) -> Address:
        """The leader of partition 0."""
        response = self.call(self.bootstrap, METADATA, 0, array([string(topic)]))
        brokers = {response.take("i"): (response.string(), response.take("i")) for _ in range(response.take("i"))}
        response.take("i")
        response.require_no_error("Metadata")
        response.string()
        _partitions, _error, _index, leader = response.take("ihii")
        require(leader in brokers, f"{topic} has no leader")
        return brokers[leader]

    def coordinator(self, key: str, kind: int) -> Address:
        response = self.call(self.bootstrap, FIND_COORDINATOR, 1, string(key) + pack("b", kind))
        response.take("i")
        response.require_no_error("FindCoordinator")
        _message, _node = response.string(), response.take("i")
        return response.string(), response.take("i")

    def call(self, address: Address, key: int, version: int, body: bytes) -> Response:
        if address not in self.connections:
            self.connect(address)
        connection = self.connections[address]
        connection.write(blob(pack("hhi", key, version, 0) + string(self.client_id) + body))
        connection.flush()
        size, _correlation_id = Response(connection.read(8)).take("ii")
        return Response(connection.read(size - 4))

    def connect(self, address: Address) -> None:
        connection = self.processes.enter_context(socket.create_connection(address, PATIENCE_S))
        self.connections[address] = self.processes.enter_context(connection.makefile("rwb"))
        if self.user is not None:
            parts = {"alg": "none"}, {"sub": self.user, "iat": int(time.time()), "exp": int(time.time()) + 3600}
            token = b"".join(base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") + b"." for part in parts)
            self.call(address, SASL_HANDSHAKE, 1, string("OAUTHBEARER"))
            self.call(address, SASL_AUTHENTICATE, 0, blob(b"n,,\1auth=Bearer " + token + b"\1\1")).require_no_error("SaslAuthenticate")


def batch(values: Sequence[bytes], *, key: bytes = b"", header: bytes = b"", producer: tuple[int, int] | None = None) -> bytes:
    """`header` is the name and the value of each record's header. A batch with a producer's id and epoch is transactional."""
    def sized(data: bytes) -> bytes:
        return varint(len(data)) + data

    headers = varint(1) + sized(header) * 2 if header else varint(0)
    records = b"".join(sized(b"\0\0" + varint(delta) + sized(key) + sized(value) + headers) for delta, value in enumerate(values))
    attributes, sender = (0x10, (*producer, 0)) if producer else (0, (-1, -1, -1))
    now_ms = int(time.time() * 1000)
    checked = pack("hiqqqhii", attributes, len(values) - 1, now_ms, now_ms, *sender, len(values)) + records
    return pack("q", 0) + blob(pack("ibI", -1, 2, crc32c(checked)) + checked)


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def varint(value: int) -> bytes:
    """The zigzag encoding of a number that is not negative, as records and Avro have it."""
    rest, encoded = value << 1, b""
    while rest > 0x7F:
        rest, encoded = rest >> 7, encoded + bytes([rest & 0x7F | 0x80])
    return encoded + bytes([rest])


def pack(layout: str, *values: int) -> bytes:
    return struct.pack(">" + layout, *values)


def string(text: str | None) -> bytes:
    return pack("h", -1) if text is None else pack("h", len(text.encode())) + text.encode()


def blob(data: bytes) -> bytes:
    return pack("i", len(data)) + data


def array(elements: Iterable[bytes]) -> bytes:
    listed = list(elements)
    return pack("i", len(listed)) + b"".join(listed)
