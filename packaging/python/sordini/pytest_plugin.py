"""The fixture `sordini_broker`. pytest loads this module by the wheel's entry point."""

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from . import Cluster


@pytest.fixture
def sordini_broker() -> Iterator[Cluster]:
    """A new broker for this test."""
    with Cluster() as cluster:
        yield cluster


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """A failed test shows the end of the logs of each cluster among its fixtures."""
    report = (yield).get_result()
    if not report.failed:
        return
    for name, cluster in (getattr(item, "funcargs", None) or {}).items():
        if isinstance(cluster, Cluster):
            report.sections.append((f"log of {name}", cluster.log_tails()))
