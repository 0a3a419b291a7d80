"""The client with kafka-python."""

import contextlib
import itertools
from collections.abc import Generator, Iterator

from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition  # type: ignore[import-untyped]
from kafka.errors import KafkaConnectionError, KafkaError, KafkaTimeoutError  # type: ignore[import-untyped]

import harness
from harness import BOOTSTRAP, Application, Record, Sender, log
from pipeline import Pipeline

# The backoff doubles during an outage, by default up to 30 s.
SETTINGS = {"bootstrap_servers": BOOTSTRAP, "reconnect_backoff_max_ms": 1000}
# If a poll times out during the rebalance for a new subscription, kafka-python never completes that rebalance.
POLL_TIMEOUT_MS = 300_000


def run(application: Application) -> None:
    if application.workload == "offsets":
        return Pipeline(application, lambda: Transactor(application)).run()
    settings = {"acks": 1, "enable_idempotence": False} if application.workload == "acks-1" else {}
    producer = KafkaProducer(**SETTINGS, **settings)

    def write(_round_number: int, records: list[Record]) -> str:
        send(producer, *records)
        return application.ended(len(records))

    application.write_rounds(write)


class Transactor:
    """kafka-python drops a transactional request if its connection to the coordinator is refused, and then waits for ever."""

    def __init__(self, application: Application) -> None:
        self.application = application
        self.producer = KafkaProducer(**SETTINGS, transactional_id=application.name)
        self.producer.init_transactions()

    def write_round_with_offset(self, round_number: int, records: list[Record]) -> str:
        self.producer.begin_transaction()
        send(self.producer, *records)
        offsets = {TopicPartition(harness.FIRST_TOPIC, 0): OffsetAndMetadata(round_number, "", -1)}
        self.producer.send_offsets_to_transaction(offsets, self.application.name)
        if round_number % 4 == 3:
            self.producer.abort_transaction()
            return self.application.ended(0)
        self.producer.commit_transaction()
        return self.application.ended(len(records))

    def abandon(self) -> None:
        # `close` gives up if records are still buffered. The producer then stays until its successor fences it.
        with contextlib.suppress(KafkaTimeoutError):
            self.producer.close(timeout=0)


@contextlib.contextmanager
def new_sender() -> Iterator[Sender]:
    # A refused record is fatal for an idempotent producer of kafka-python.
    with contextlib.closing(KafkaProducer(**SETTINGS, enable_idempotence=False)) as producer:
        yield lambda record: send(producer, record)


def send(producer: KafkaProducer, *records: Record) -> None:
    for delivery in [producer.send(record.topic, record.value, record.key, partition=record.partition) for record in records]:
        delivery.get()


def consume() -> None:
    member = KafkaConsumer(**SETTINGS, group_id=harness.GROUP, isolation_level="read_committed", auto_offset_reset="earliest")
    while True:
        if member.subscription() != set(harness.topics):
            member.subscribe(harness.topics.copy())
        try:
            for record in itertools.chain(*member.poll(POLL_TIMEOUT_MS).values()):
                harness.report(f"consumed {record.topic} {record.partition} {record.offset} {record.offset + 1}")
        except KafkaConnectionError as error:
            # The search for a coordinator passes on the failure of a metadata request.
            log.warning("the member goes on after an error: %r", error)


def read_compacted() -> Generator[tuple[int, bytes]]:
    with contextlib.closing(KafkaConsumer(**SETTINGS, auto_offset_reset="earliest")) as reader:
        # kafka-python can miss the metadata of a subscription without a group, and then waits five minutes for the next.
        reader.assign([TopicPartition(harness.COMPACTED_TOPIC, 0)])
        while True:
            for record in itertools.chain(*reader.poll(1000).values()):
                yield record.offset, record.value


if __name__ == "__main__":
    harness.serve(harness.Library(run, consume, new_sender, read_compacted, KafkaError))
