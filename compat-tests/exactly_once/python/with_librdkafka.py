"""The client with librdkafka."""

import collections
import contextlib
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, ShareConsumer, TopicPartition

import harness
from harness import Application, Record, Sender, fatal, log, report, stopping, topics
from pipeline import Pipeline

ABORT_TIMEOUT_S = 1
# An abort can purge a batch that waits for its retry. librdkafka keeps its epoch, so the sequence numbers then have a gap, or repeat
# those of a batch that was written. Once the broker has refused that, `produce` fails with _STATE.
AFTER_A_PURGE = (KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER, KafkaError.UNKNOWN_PRODUCER_ID, KafkaError._STATE)
SETTINGS: dict[str, Any] = {"bootstrap.servers": harness.BOOTSTRAP}
if harness.IS_TRACED:
    SETTINGS["debug"] = "broker,topic,msg,eos,protocol,cgrp"


def run(application: Application) -> None:
    match application.workload:
        case "stream":
            Writer(application, {"enable.idempotence": True}).write_stream()
        case "transactions":
            Writer(application, {"transactional.id": application.name}).write_transactions()
        case "offsets":
            Pipeline(application, lambda: Transactor(application)).run()
        case "acks-1":
            application.write_rounds(Writer(application, {"acks": 1}).write_round)
        case "share":
            share(application.name)


class Writer:
    """A producer that numbers its records."""

    def __init__(self, application: Application, settings: dict[str, Any]) -> None:
        self.application, self.is_transactional = application, "transactional.id" in settings
        self.producer = Producer(SETTINGS | settings)
        self.numbers = collections.Counter[str]()
        self.transaction = 0
        if self.is_transactional:
            retry(self.producer.init_transactions)

    def write_stream(self) -> None:
        count = 0
        while not stopping.is_set():
            self.send(self.next_record(count))
            count += 1
            if self.application.pause_s:
                time.sleep(self.application.pause_s)
            if count % 100 == 0:
                self.producer.poll(0)
        self.producer.flush()
        report(self.application.ended(count))

    def write_transactions(self) -> None:
        while not stopping.is_set():
            self.numbers.clear()
            try:
                report(self.transact(self.transaction, self.send_many))
            except KafkaException as error:
                if error.args[0].code() not in AFTER_A_PURGE:
                    raise
                log.warning("must abort transaction %d: %s", self.transaction, error)
                self.abort()
                report(f"failed {self.application.index}")
            self.transaction += 1

    def send_many(self) -> int:
        count = 4 << (self.transaction % 11)
        for at in range(count):
            self.send(self.next_record(at))
            if at == 0 and self.transaction % 8 == 7:
                # librdkafka sends EndTxn even if its only AddPartitionsToTxn was refused with CONCURRENT_TRANSACTIONS.
                # That is the fatal INVALID_TXN_STATE on Apache Kafka too, so the transaction must exist before its abort.
                self.producer.flush()
        if self.transaction % 8 == 3:
            self.producer.flush()
        return count

    def write_round(self, _round_number: int, records: list[Record]) -> str:
        for record in records:
            self.send(record)
        self.producer.flush()
        return self.application.ended(len(records))

    def transact(self, number: int, send: Callable[[], int]) -> str:
        """`send` returns the number of its records."""
        self.producer.begin_transaction()
        count = send()
        if number % 4 != 3:
            retry(self.producer.commit_transaction)
            return self.application.ended(count)
        self.abort()
        return self.application.ended(0)

    def abort(self) -> None:
        # If a batch fails during an abort, librdkafka queues it again but never sends it, and waits until the transaction times out.
        # It does so on Apache Kafka too. A further call purges the batch.
        retry(lambda: self.producer.abort_transaction(ABORT_TIMEOUT_S))

    def next_record(self, turn: int) -> Record:
        topic = topics[-1 if turn % 2 else 0]
        self.numbers[topic] += 1
        return self.application.record(topic, self.transaction, self.numbers[topic] - 1)

    def send(self, record: Record) -> None:
        while True:
            try:
                return self.producer.produce(record.topic, record.value, partition=record.partition, on_delivery=self.delivered)
            except BufferError:
                self.producer.poll(0.1)

    def delivered(self, error: KafkaError | None, _record: Message) -> None:
        # In a transaction, the commit reports the error.
        if error and not self.is_transactional:
            fatal(error)


class Transactor(Writer):
    """`send_offsets_to_transaction` never returns if librdkafka has dropped the broker that it has cached as the group's coordinator."""

    def __init__(self, application: Application) -> None:
        super().__init__(application, {"transactional.id": application.name})
        with contextlib.closing(Consumer(SETTINGS | {"group.id": application.name})) as consumer:
            self.group = consumer.consumer_group_metadata()

    def write_round_with_offset(self, round_number: int, records: list[Record]) -> str:
        def send() -> int:
            self.write_round(round_number, records)
            retry(lambda: self.producer.send_offsets_to_transaction([TopicPartition(harness.FIRST_TOPIC, 0, round_number)], self.group))
            return len(records)

        return self.transact(round_number, send)

    def abandon(self) -> None:
        """A producer cannot be destroyed during a call, so this one stays until its successor fences it."""


@contextlib.contextmanager
def new_sender() -> Iterator[Sender]:
    producer = Producer(SETTINGS | {"enable.idempotence": True})

    def send(record: Record) -> None:
        errors: list[KafkaError | None] = []
        producer.produce(record.topic, record.value, record.key, record.partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        [error] = errors
        if error is not None:
            raise KafkaException(error)

    yield send


def consume() -> None:
    member = Consumer(SETTINGS | {"group.id": harness.GROUP, "auto.offset.reset": "earliest"})
    subscription: list[str] = []
    while True:
        if subscription != topics:
            subscription = topics.copy()
            member.subscribe(subscription)
        for span in spans(without_errors(member.consume(10_000, 0.1))):
            report(f"consumed {span}")


def spans(records: Iterable[Message]) -> list[str]:
    """The runs of consecutive offsets."""
    runs: list[tuple[object, object, int]] = []
    ends: list[int] = []
    for record in records:
        topic, partition, offset = record.topic(), record.partition(), record.offset()
        assert offset is not None
        if not runs or ends[-1] != offset or runs[-1][:2] != (topic, partition):
            runs.append((topic, partition, offset))
            ends.append(offset)
        ends[-1] += 1
    return [f"{topic} {partition} {start} {end}" for (topic, partition, start), end in zip(runs, ends, strict=True)]


def share(group: str) -> None:
    member = ShareConsumer(SETTINGS | {"group.id": group})
    member.subscribe([harness.QUEUE_TOPIC])
    while True:
        for record in without_errors(member.poll(1)):
            report(f"shared {record.partition()} {record.offset()}")


def read_compacted() -> Generator[tuple[int, bytes]]:
    # The binding demands a group, although this consumer joins none.
    with contextlib.closing(Consumer(SETTINGS | {"group.id": "unused", "enable.auto.commit": False})) as reader:
        reader.assign([TopicPartition(harness.COMPACTED_TOPIC, 0, 0)])
        while True:
            for record in without_errors(reader.consume(10_000, 0.1)):
                offset, value = record.offset(), record.value()
                assert offset is not None and value is not None
                yield offset, value


def without_errors(records: Iterable[Message]) -> Iterator[Message]:
    """librdkafka goes on after an error that is not fatal. The judge notices if a consumer skips a record or stalls."""
    for record in records:
        if not (error := record.error()):
            yield record
        elif error.fatal():
            fatal(error)
        else:
            log.warning("poll: %s", error)


def retry(call: Callable[[], None]) -> None:
    while True:
        try:
            return call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


if __name__ == "__main__":
    harness.serve(harness.Library(run, consume, new_sender, read_compacted, KafkaException))
