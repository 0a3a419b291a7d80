"""Checks, and waits for a check to pass."""

import time
from collections.abc import Callable

from harness import PATIENCE_S


class Failure(Exception):
    """A check has failed. `wait_for` repeats the step that has raised it."""


class Ended(Failure):
    """Waiting longer does not help."""


def require(condition: object, otherwise: str) -> None:
    if not condition:
        raise Failure(otherwise)


def same[T](got: T, wanted: T) -> None:
    if got != wanted:
        raise Failure(f"got {got!r}, wanted {wanted!r}")


def holds[Text: (bytes, str)](text: Text, part: Text) -> None:
    if part not in text:
        raise Failure(f"no {part!r} in {text!r}")


def check(what: str, is_so: object) -> None:
    require(is_so, f"not so: {what}")
    say(what)


def check_equal(what: str, got: object, wanted: object) -> None:
    require(got == wanted, f"not so: {what}\n  got:    {str(got)[:2000]}\n  wanted: {str(wanted)[:2000]}")
    say(what)


def wait_for[T](step: Callable[[], T], timeout_s: float = PATIENCE_S, interval_s: float = 0.1) -> T:
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            return step()
        except Failure as failure:
            if isinstance(failure, Ended) or deadline < time.monotonic():
                raise
            time.sleep(interval_s)


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)
