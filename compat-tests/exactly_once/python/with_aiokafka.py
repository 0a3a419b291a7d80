"""The client with aiokafka. One event loop runs all its producers and consumers, and the harness's threads wait for it."""

import asyncio
import contextlib
import threading
import time
import traceback
from collections.abc import Coroutine, Generator, Iterator
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition  # type: ignore[import-untyped]
from aiokafka.errors import KafkaConnectionError, KafkaError  # type: ignore[import-untyped]

import harness
from harness import BOOTSTRAP, Application, Record, Sender, log

loop = asyncio.new_event_loop()


def run(application: Application) -> None:
    if application.workload == "offsets":
        return application.write_rounds(Transactor(application).write)
    producer = new_producer(enable_idempotence=application.workload == "idempotent")

    def write(_round_number: int, records: list[Record]) -> str:
        wait(send(producer, *records))
        return application.ended(len(records))

    application.write_rounds(write)


class Transactor:
    """It is fatal to a producer if a connection closes during FindCoordinator. The application then starts another one."""

    def __init__(self, application: Application) -> None:
        self.application = application
        self.producer: AIOKafkaProducer | None = None

    def write(self, round_number: int, records: list[Record]) -> str:
        commits = round_number % 4 != 3
        count = len(records) if commits else 0
        try:
            self.producer = self.producer or self.start()
            wait(self.transact(self.producer, round_number, records))
            wait(self.producer.commit_transaction() if commits else self.producer.abort_transaction())
        except KafkaError as error:
            # The producer raises a copy of its sender's error, which lacks the cause.
            sender = self.producer and self.producer._sender.sender_task
            if not is_failed_lookup(sender.exception() if sender and sender.done() else error):
                raise
            log.warning("the producer is replaced after transaction %d: %r", round_number, error)
            self.producer = None
            return f"in-doubt {self.application.index} {count}"
        return self.application.ended(count)

    def start(self) -> Any:
        """The cluster may still be down, and a bootstrap does not wait for it."""
        while True:
            try:
                return new_producer(transactional_id=self.application.name)
            except KafkaConnectionError as error:
                log.warning("the producer cannot start yet: %r", error)
                time.sleep(0.1)

    async def transact(self, producer: AIOKafkaProducer, round_number: int, records: list[Record]) -> None:
        await producer.begin_transaction()
        await send(producer, *records)
        await producer.send_offsets_to_transaction({TopicPartition(harness.FIRST_TOPIC, 0): round_number}, self.application.name)


def is_failed_lookup(error: BaseException | None) -> bool:
    if error is None:
        return False
    is_in_lookup = any(frame.name == "coordinator_lookup" for frame in traceback.extract_tb(error.__traceback__))
    return (isinstance(error, KafkaConnectionError) and is_in_lookup) or is_failed_lookup(error.__cause__ or error.__context__)


def new_producer(**settings: object) -> Any:
    producer = wait(start(AIOKafkaProducer, **settings))
    # aiokafka does not track a topic that it knows from its bootstrap. It would forget its leaders when it meets a new topic.
    for topic in harness.topics:
        loop.call_soon_threadsafe(producer.client.add_topic, topic)
    return producer


@contextlib.contextmanager
def new_sender() -> Iterator[Sender]:
    producer = wait(start(AIOKafkaProducer, enable_idempotence=True))
    yield lambda record: wait(send(producer, record))
    wait(producer.stop())


async def send(producer: AIOKafkaProducer, *records: Record) -> None:
    await asyncio.gather(*[await producer.send(record.topic, record.value, record.key, record.partition) for record in records])


async def consume() -> None:
    # A leader can assign the group without the metadata of its topics. It assigns again only after a refresh, by default in five minutes.
    member = await start(
        AIOKafkaConsumer, group_id=harness.GROUP, isolation_level="read_committed", auto_offset_reset="earliest", metadata_max_age_ms=2000)
    while True:
        if member.subscription() != set(harness.topics):
            member.subscribe(harness.topics.copy())
        for records in (await member.getmany(timeout_ms=500)).values():
            for record in records:
                harness.report(f"consumed {record.topic} {record.partition} {record.offset} {record.offset + 1}")


def read_compacted() -> Generator[tuple[int, bytes]]:
    reader = wait(start(AIOKafkaConsumer, harness.COMPACTED_TOPIC, auto_offset_reset="earliest"))
    try:
        while True:
            record = wait(reader.getone())
            yield record.offset, record.value
    finally:
        wait(reader.stop())


async def start(kind: type, *topics: str, **settings: object) -> Any:
    client = kind(*topics, bootstrap_servers=BOOTSTRAP.split(","), **settings)
    await client.start()
    return client


def wait[T](coroutine: Coroutine[Any, Any, T]) -> T:
    return asyncio.run_coroutine_threadsafe(coroutine, loop).result()


if __name__ == "__main__":
    threading.Thread(target=loop.run_forever, name="loop").start()
    harness.serve(harness.Library(run, lambda: wait(consume()), new_sender, read_compacted, KafkaError))
