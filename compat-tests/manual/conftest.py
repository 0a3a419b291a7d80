"""The fixture of the tests that follow a page."""

import contextlib
import pathlib
from collections.abc import Callable, Iterator

import pytest


@pytest.fixture
def shown_logs(directory: pathlib.Path, has_failed: Callable[[], bool]) -> Iterator[None]:
    """Runs the test in an empty directory, and shows the ends of the logs there if it fails."""
    with contextlib.chdir(directory):
        yield
    for log in sorted(directory.glob("*.log")):
        if has_failed() and log.exists():
            print(f"# {log.name}", *log.read_text().splitlines()[-20:], sep="\n")
