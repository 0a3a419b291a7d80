"""The part that the clients in Python share. ../judge/clients.go describes their input, their records and their reports."""

import contextlib
import dataclasses
import itertools
import logging
import os
import struct
import sys
import threading
import time
import traceback
from collections.abc import Callable, Generator, Iterator
from typing import NamedTuple, NoReturn

BOOTSTRAP = os.environ["BOOTSTRAP"]
IS_TRACED = bool(os.environ["TRACE"])
GROUP = sys.argv[1]
FIRST_TOPIC = f"{GROUP}.0"
COMPACTED_TOPIC, QUEUE_TOPIC, STRICT_TOPIC = "compacted", "queue", "strict"
PARTITION_COUNT = 4
VALUE = struct.Struct(">BII")

log = logging.getLogger(GROUP)
topics = [FIRST_TOPIC]
stopping = threading.Event()
# The time of the judge's last command `outage`, by time.monotonic.
outage_end = 0.0


class Record(NamedTuple):
    topic: str
    partition: int
    key: bytes | None
    value: bytes


@dataclasses.dataclass
class Application:
    """See ../judge/workloads.go."""

    index: int
    workload: str
    name: str
    pause_s: float

    def write_rounds(self, write: Callable[[int, list[Record]], str]) -> None:
        """`write` gets the number and the records of a round, and returns its report."""
        for round_number in itertools.takewhile(lambda _: not stopping.is_set(), itertools.count()):
            written = dict.fromkeys((FIRST_TOPIC, topics[-1]))
            report(write(round_number, [self.record(topic, round_number, at) for topic in written for at in range(PARTITION_COUNT)]))
            time.sleep(self.pause_s)

    def record(self, topic: str, transaction: int, number: int) -> Record:
        return Record(topic, number % PARTITION_COUNT, None, VALUE.pack(self.index, transaction, number))

    def ended(self, count: int) -> str:
        return f"ended {self.index} {count}"


# It writes a record, and raises an exception if that fails.
Sender = Callable[[Record], object]


@dataclasses.dataclass
class Library:
    """The functions that differ between the clients."""

    run: Callable[[Application], None]
    consume: Callable[[], None]
    new_sender: Callable[[], contextlib.AbstractContextManager[Sender]]
    # It yields the offsets and values of COMPACTED_TOPIC, from the first record on.
    read_compacted: Callable[[], Generator[tuple[int, bytes]]]
    # The base class of the exceptions that a sender raises.
    error: type[Exception]


def serve(library: Library) -> None:
    """Starts the applications and the group, and executes the judge's commands."""
    global outage_end
    logging.basicConfig(format="%(asctime)s %(threadName)s %(name)s: %(message)s", level=logging.DEBUG if IS_TRACED else logging.WARNING)
    sys.excepthook = lambda _kind, error, _traceback: crash(error)
    threading.excepthook = lambda failure: crash(failure.exc_value)
    for application in applications():
        threading.Thread(target=run, args=(library, application), name=application.name).start()
    for name in ("member-1", "member-2"):
        threading.Thread(target=library.consume, name=name).start()
    for line in sys.stdin:
        match line.split():
            case ["topic", topic]:
                topics.append(topic)
            case ["refusal"]:
                write_after_refusals(library)
            case ["read", end]:
                read_compacted(library, int(end))
            case ["outage"]:
                outage_end = time.monotonic()
    stopping.set()
    # Once the main thread has returned, Python's thread pools refuse work, and asyncio resolves addresses in one.
    threading.Event().wait()


def report(line: str) -> None:
    """A single write keeps the lines of the threads apart."""
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def fatal(error: object) -> NoReturn:
    report(f"fatal error of {threading.current_thread().name}: {error}")
    os._exit(1)


def crash(error: BaseException | None) -> NoReturn:
    traceback.print_exception(error)
    fatal(repr(error))


def applications() -> Iterator[Application]:
    for index, (workload, name, pause_ms) in enumerate(map(str.split, sys.argv[2:])):
        yield Application(index, workload, name, int(pause_ms) / 1000)


def run(library: Library, application: Application) -> None:
    library.run(application)
    report(f"stopped {application.index}")


def write_after_refusals(library: Library) -> None:
    with library.new_sender() as send:
        for refused in (Record(STRICT_TOPIC, 0, b"key", bytes(50_000)), Record(STRICT_TOPIC, 1, None, b"no key")):
            try:
                send(refused)
            except library.error as error:
                log.warning("partition %d has refused a first record, as it must: %r", refused.partition, error)
            else:
                fatal(f"partition {refused.partition} has accepted an invalid record")
            for _ in range(3):
                try:
                    send(Record(STRICT_TOPIC, refused.partition, b"key", b"later"))
                except library.error as error:
                    fatal(f"a record after a refused one: {error!r}")
    report("done")


def read_compacted(library: Library, end: int) -> None:
    with contextlib.closing(library.read_compacted()) as records:
        for offset, value in itertools.takewhile(lambda record: record[0] < end, records):
            report(f"read {offset} {value.decode()}")
    report("done")
