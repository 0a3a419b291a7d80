"""One node with tiered storage, and its clients."""

import contextlib
import pathlib
from typing import Any

from harness.commands import prepare
from harness.nodes import JVM, Node, start, voters
from harness.program import Program

# The special times of ListOffsets.
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD = range(-1, -7, -1)
LIST_OFFSETS_VERSION = 11
UNCOMMITTED, COMMITTED = 0, 1
METADATA_TOPIC = "__remote_log_metadata"
# A topic with these settings rolls a segment after ten batches of the command `write`.
TIERED = ("remote.storage.enable=true", "segment.bytes=1048576")

SMALL_JVM = {"KAFKA_HEAP": "384M", "KAFKA_JVM": JVM}
SETTINGS = {
    "auto.create.topics.enable": "false",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "log.cleaner.dedupe.buffer.size": str(8 << 20),
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "200",
    "log.segment.delete.delay.ms": "1000",
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "200",
    "remote.log.metadata.manager.listener.name": "BROKER",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "5",
    "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
    "rlmm.config.remote.log.metadata.topic.min.isr": "1",
}


class Clients(Program):
    """A process of clients/main.go, which lists its commands."""

    def __init__(self, processes: contextlib.ExitStack, node: Node) -> None:
        super().__init__(processes, node, "tiered/clients/program")

    def list_offset(self, topic: str, timestamp: int, level: int = UNCOMMITTED, version: int = LIST_OFFSETS_VERSION) -> dict[str, Any]:
        return dict(self.request("list-offset", topic, timestamp, level, version))

    def offset(self, topic: str, timestamp: int) -> int:
        """-1 also stands for an error."""
        return int(self.list_offset(topic, timestamp).get("offset", -1))


class Broker:
    """A node that is a whole cluster. Each start has new clients."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
        self.processes = processes
        prepare("harness/kafka/broker", "tiered/jars", "tiered/clients/program")
        self.node = Node(processes, directory)
        self.data = self.node.data

    def start(self, program: str, store: dict[str, str]) -> None:
        self.node.configure(SETTINGS | store | voters([self.node]))
        # The plug-in has its keys in the settings, and must never look for others at a cloud's metadata address.
        start([self.node], program, Node.listens, **(SMALL_JVM | {"AWS_EC2_METADATA_DISABLED": "true"} if program == "kafka" else {}))
        self.clients = Clients(self.processes, self.node)
        self.node.until(f"{program} leads {METADATA_TOPIC}", lambda: self.clients.offset(METADATA_TOPIC, LATEST) >= 0)
