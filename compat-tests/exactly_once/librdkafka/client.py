"""The client with librdkafka. ../judge/clients.go describes its input, its records and its reports."""

import collections
import os
import struct
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

PARTITION_COUNT = 4
ABORT_TIMEOUT_S = 1
VALUE = struct.Struct(">BII")
SETTINGS: dict[str, Any] = {"bootstrap.servers": os.environ["BOOTSTRAP"]}
if os.environ["TRACE"]:
    SETTINGS["debug"] = "broker,topic,msg,eos,protocol,cgrp"

topics: list[str] = []
stopping = threading.Event()


def main() -> None:
    threading.excepthook = lambda failure: fatal(repr(failure.exc_value))
    topics.append(input())
    for index, name in enumerate(sys.argv[1:]):
        threading.Thread(target=Writer(index, name).run, name=name).start()
    for name in ("member-1", "member-2"):
        threading.Thread(target=consume, name=name).start()
    for line in sys.stdin:
        topics.append(line.strip())
    stopping.set()


class Writer:
    """A producer that numbers its records."""

    def __init__(self, index: int, name: str) -> None:
        self.index, self.name, self.is_transactional = index, name, "transactional" in name
        self.producer = Producer(SETTINGS | ({"transactional.id": name} if self.is_transactional else {"enable.idempotence": True}))
        self.numbers = collections.Counter[str]()
        self.transaction = 0

    def run(self) -> None:
        if self.is_transactional:
            retry(self.producer.init_transactions)
            while not stopping.is_set():
                report(self.write_transaction())
                self.transaction += 1
        else:
            report(self.write_idempotently())
        report(f"stopped {self.index}")

    def write_idempotently(self) -> str:
        count, trickles = 0, "trickle" in self.name
        while not stopping.is_set():
            self.send(count)
            count += 1
            if trickles:
                time.sleep(0.005)
            if count % 100 == 0:
                self.producer.poll(0)
        self.producer.flush()
        return f"ended {self.index} {count}"

    def write_transaction(self) -> str:
        self.numbers.clear()
        count = 4 << (self.transaction % 11)
        outcome = f"ended {self.index} 0"
        self.producer.begin_transaction()
        try:
            for at in range(count):
                self.send(at)
                if at == 0 and self.transaction % 8 == 7:
                    # librdkafka sends EndTxn even if its only AddPartitionsToTxn was refused with CONCURRENT_TRANSACTIONS.
                    # That is the fatal INVALID_TXN_STATE on Apache Kafka too, so the transaction must exist before its abort.
                    self.producer.flush()
            if self.transaction % 4 != 3:
                retry(self.producer.commit_transaction)
                return f"ended {self.index} {count}"
            if self.transaction % 8 == 3:
                self.producer.flush()
        except KafkaException as error:
            # If the error is fatal, the abort raises too.
            print(f"{self.name} must abort transaction {self.transaction}: {error}", file=sys.stderr)
            outcome = f"failed {self.index}"
        # If a batch fails during an abort, librdkafka queues it again but never sends it, and waits until the transaction times out.
        # It does so on Apache Kafka too. A further call purges the batch.
        retry(lambda: self.producer.abort_transaction(ABORT_TIMEOUT_S))
        return outcome

    def send(self, turn: int) -> None:
        topic = topics[-1 if turn % 2 else 0]
        number = self.numbers[topic]
        self.numbers[topic] += 1
        value = VALUE.pack(self.index, self.transaction, number)
        while True:
            try:
                return self.producer.produce(topic, value, partition=number % PARTITION_COUNT, on_delivery=self.delivered)
            except BufferError:
                self.producer.poll(0.1)

    def delivered(self, error: KafkaError | None, _record: Message) -> None:
        # In a transaction, the commit reports the error.
        if error and not self.is_transactional:
            fatal(error)


def consume() -> None:
    member = Consumer(SETTINGS | {"group.id": "librdkafka", "auto.offset.reset": "earliest"})
    subscription: list[str] = []
    while True:
        if subscription != topics:
            subscription = topics.copy()
            member.subscribe(subscription)
        for span in spans(member.consume(10_000, 0.1)):
            report(f"consumed {span}")


def spans(records: list[Message]) -> list[str]:
    """The runs of consecutive offsets."""
    runs: list[tuple[object, object, int]] = []
    ends: list[int] = []
    for record in records:
        if error := record.error():
            if error.fatal():
                fatal(error)
            print(error, file=sys.stderr)
            continue
        topic, partition, offset = record.topic(), record.partition(), record.offset()
        assert offset is not None
        if not runs or ends[-1] != offset or runs[-1][:2] != (topic, partition):
            runs.append((topic, partition, offset))
            ends.append(offset)
        ends[-1] += 1
    return [f"{topic} {partition} {start} {end}" for (topic, partition, start), end in zip(runs, ends, strict=True)]


def retry(call: Callable[[], None]) -> None:
    while True:
        try:
            return call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def report(line: str) -> None:
    """A single write keeps the lines of the threads apart."""
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def fatal(error: object) -> None:
    report(f"fatal error of {threading.current_thread().name}: {error}")
    os._exit(1)


if __name__ == "__main__":
    main()
