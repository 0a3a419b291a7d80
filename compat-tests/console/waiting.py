"""Waiting for a condition, by repeating the step that needs it."""

import time
from collections.abc import Callable

from harness import PATIENCE_S
from harness.checks import Failure


class NotYet(Exception):
    """A step has failed, and may succeed when it is repeated."""


def until[T](step: Callable[[], T]) -> T:
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return step()
        except NotYet as why:
            if deadline < time.monotonic():
                raise Failure(f"after {PATIENCE_S} s: {why}") from None
        time.sleep(0.1)


def require(condition: object, otherwise: str) -> None:
    if not condition:
        raise NotYet(otherwise)
