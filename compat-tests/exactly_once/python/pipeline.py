"""The workload `offsets` for libraries that can hang for ever when no broker accepts their connections.

The application then starts another producer with the same transactional id, as a real one must. It does so only after an outage, so a
hang in any other event fails the run.
"""

import concurrent.futures
import time
from collections.abc import Callable
from typing import Protocol

import harness
from harness import Application, Record, log

# A transaction counts as hung after this time, if it is open during an outage or is the first one afterwards.
HANG_S = 3


class Producer(Protocol):
    def write_round_with_offset(self, round_number: int, records: list[Record]) -> str:
        """Returns the report of the transaction."""

    def abandon(self) -> None:
        """Another thread calls this while the producer hangs."""


class Pipeline:
    def __init__(self, application: Application, new_producer: Callable[[], Producer]) -> None:
        self.application, self.new_producer = application, new_producer
        self.start()

    def run(self) -> None:
        self.application.write_rounds(self.write)

    def start(self) -> None:
        # The producer is known to have survived all outages before this time.
        self.proven = time.monotonic()
        self.producer = self.new_producer()
        self.worker = concurrent.futures.ThreadPoolExecutor(1, self.application.name)

    def write(self, round_number: int, records: list[Record]) -> str:
        began = time.monotonic()
        report = self.worker.submit(self.producer.write_round_with_offset, round_number, records)
        while harness.outage_end < self.proven or time.monotonic() < max(began, harness.outage_end) + HANG_S:
            if concurrent.futures.wait([report], 0.5).done:
                self.proven = began
                return report.result()
        log.warning("transaction %d hangs after an outage", round_number)
        self.producer.abandon()
        self.start()
        return f"in-doubt {self.application.index} {0 if round_number % 4 == 3 else len(records)}"
