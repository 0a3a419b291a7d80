"""The fixtures that all directories share."""

import contextlib
import pathlib
import re
import signal
from collections.abc import Callable, Iterator

import pytest

from harness.commands import prepare, workspace

# The fixtures end their processes on SIGTERM too.
signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture
def has_failed(request: pytest.FixtureRequest) -> Callable[[], bool]:
    """Tells the teardown of another fixture whether the test has failed."""
    before = request.session.testsfailed
    return lambda: before < request.session.testsfailed


@pytest.fixture
def directory(request: pytest.FixtureRequest, has_failed: Callable[[], bool]) -> Iterator[pathlib.Path]:
    """An empty directory, which stays if the test fails."""
    # The name is short, because Chromium makes a socket in the directory.
    name = re.sub(r"\W+", "-", request.node.name.removeprefix("test_"))[:24]
    with workspace(name, lambda: request.config.option.keep or has_failed()) as path:
        yield path


@pytest.fixture
def processes(directory: pathlib.Path) -> Iterator[contextlib.ExitStack]:
    """A stack that ends the test's nodes and clients, before its directory is removed."""
    prepare("harness/sordini/broker")
    with contextlib.ExitStack() as stack:
        yield stack
