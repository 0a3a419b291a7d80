"""Runs every program of examples/ by its command, in a copy without installed clients, and checks its output."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import ROOT, SORDINI
from harness.checks import Failure, say

EXAMPLES = ROOT / "examples"
LANGUAGES = ("java", "python", "go", "node")
ORDERS = [f"customer-{number}: order {number} from {language}" for language in LANGUAGES for number in range(10)]
# So many that the pipeline is still at work when it is killed.
BACKLOG = [f"customer-{number}: order {number} of the backlog" for number in range(50_000)]
MAKE = ("make", "--silent", "--no-print-directory")
# Includes the download of a client.
TIMEOUT_S = 300


@contextlib.contextmanager
def sandbox(_config: pytest.Config, _items: list[pytest.Item]) -> Iterator[list[str]]:
    yield [str(SORDINI), "sandbox", "--nodes", "3", "--topic", "orders:3", "--topic", "invoices:3", "--"]


@pytest.mark.inside.with_args(sandbox)
def test_examples(directory: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copytree(EXAMPLES, directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target", ".venv", "node_modules"))
    monkeypatch.chdir(directory)
    producers()
    consumers("prints the orders of all producers", ORDERS)
    consumers("has committed its offsets", [])
    pipeline()
    check("java-failover writes after it has killed the leader", run(*MAKE, "java-failover"), ["wrote the offsets 0 and 1"])


def producers() -> None:
    for language in LANGUAGES:
        check(f"{language}-producer writes", run(*MAKE, f"{language}-producer"), ["wrote 10 orders"])
    placements = {line.split(": order")[0] for line in read("orders", "--property", "print.partition=true")}
    check("all producers give a key the same partition", [it.split()[-1] for it in placements], [f"customer-{it}" for it in range(10)])


def consumers(claim: str, expected: list[str]) -> None:
    targets = [f"{language}-consumer" for language in LANGUAGES]
    with ThreadPoolExecutor() as pool:
        for target, printed in zip(targets, pool.map(lambda target: run(*MAKE, target), targets), strict=True):
            check(f"{target} {claim}", printed, expected)


def pipeline() -> None:
    tool("produce", "--topic", "orders", "--property", "parse.key=true", text="".join(f"{order}\n" for order in BACKLOG))
    with subprocess.Popen([*MAKE, "java-pipeline"], stdout=subprocess.PIPE, text=True, start_new_session=True) as first:
        assert first.stdout is not None
        try:
            before = first.stdout.readline().splitlines()
        finally:
            os.killpg(first.pid, signal.SIGKILL)
    for when, printed in (("before", before), ("after", run(*MAKE, "java-pipeline"))):
        check(f"java-pipeline commits {when} a kill", list({re.sub(r"\d+", "N", line) for line in printed}), ["committed N invoices"])
    invoices = [order.replace(": ", ": invoice for ") for order in ORDERS + BACKLOG]
    check("each order has one invoice", read("invoices", "--isolation-level", "read_committed"), invoices)


def read(topic: str, *options: str) -> list[str]:
    return tool("consume", "--topic", topic, "--from-beginning", "--timeout-ms", "8000", "--property", "print.key=true", *options)


def tool(*arguments: str, text: str = "") -> list[str]:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    return run(str(SORDINI), *arguments, "--bootstrap-server", servers, "--property", "key.separator=: ", text=text)


def run(*command: str, text: str = "") -> list[str]:
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True, timeout=TIMEOUT_S).stdout.splitlines()


def check(claim: str, lines: list[str], expected: list[str]) -> None:
    """Ignores the order of the lines, because partitions are read in any order."""
    missing, surplus = Counter(expected) - Counter(lines), Counter(lines) - Counter(expected)
    if missing or surplus:
        raise Failure(f"{claim}\n{missing.total()} missing: {list(missing)[:5]}\n{surplus.total()} too many: {list(surplus)[:5]}")
    say(claim)
