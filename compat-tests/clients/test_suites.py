"""The clients' own test suites. A suite can have a part, as in librdkafka:share."""

import collections
import contextlib
import os
import pathlib
import re
import subprocess
import threading

import pytest

from clients.brokers import start_brokers
from clients.client import environment, kill_session
from clients.results import record_suite
from harness import TESTS
from harness.checks import Failure
from harness.commands import prepare, workspace
from harness.nodes import require_running
from harness.options import chosen, programs

SUITES = ["franz-go", "franz-go:tls", "kafka-go", "kafka-python", "librdkafka", "librdkafka:share", "librdkafka:security"]
SUITE_TIMEOUT_S = 3600
# Tests of librdkafka that fail for a reason that results.md explains, and their messages. Any other message fails the run.
KNOWN_FAILURES = {
    "0097": [
        r"Unexpected SSL error message, got: .*alert certificate required",
        r"Expected _SSL or _ALL_BROKERS_DOWN error codes, got: Local: Broker transport failure",
    ],
    "0142": [
        r"rdkafka error: .*OAUTHBEARER mechanism handshake failed: .*not valid in current SASL state",
        r"Unexpected error: Local: Broker transport failure: .*SaslAuthenticateRequest failed",
    ],
}


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    metafunc.parametrize("suite", chosen(metafunc.config, "--suite", SUITES))
    metafunc.parametrize("program", programs(metafunc.config))


def test_suite(pytestconfig: pytest.Config, suite: str, program: str) -> None:
    option = pytestconfig.option
    unexpected: list[str] = []
    with workspace(f"{program}-{suite.replace(':', '-')}", lambda: option.keep or bool(unexpected)) as directory:
        outcomes = run_suite(directory, suite, program, option.nodes)
        log = (directory / "suite.log").read_text(errors="replace")
        unexpected += [test for test, outcome in outcomes.items() if outcome == "FAIL" and not is_known_failure(test, log)]
    print(dict(collections.Counter(outcomes.values())), end=" ")
    if option.write and outcomes:
        record_suite({1: "suites", 3: "suites of three nodes"}[option.nodes], SUITES, suite, program, list(outcomes.values()))
    if unexpected or not outcomes:
        (pytest.fail if program == "sordini" else pytest.xfail)(f"{len(unexpected)} of {len(outcomes)} fail unexpectedly: {unexpected}")


def run_suite(directory: pathlib.Path, suite: str, program: str, node_count: int) -> dict[str, str]:
    """Returns PASS, FAIL or SKIP for the name of each test."""
    client, _, part = suite.partition(":")
    script, variables = f"clients/{client}/suite", {"PART": part, "NODES": str(node_count)}
    prepare(script)
    settings = subprocess.check_output([TESTS / script, "settings"], env=os.environ | variables, text=True).splitlines()
    outcomes = {}
    with contextlib.ExitStack() as processes, (directory / "suite.log").open("wb") as log:
        nodes, listeners = start_brokers(processes, directory, program, node_count, dict(line.split("=", 1) for line in settings))
        process = subprocess.Popen([TESTS / script, "run"], cwd=directory, env=environment(nodes, **variables, **listeners), text=True,
                                   start_new_session=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log)
        # Ctrl-C does not reach the suite's own session.
        processes.callback(kill_session, process)
        watch = threading.Timer(SUITE_TIMEOUT_S, kill_session, [process])
        watch.start()
        processes.callback(watch.cancel)
        for line in process.stdout or ():
            outcome, _, test = line.rstrip("\n").partition(" ")
            if outcome in ("PASS", "FAIL", "SKIP"):
                outcomes[test] = outcome
            if outcome == "FAIL":
                print(f"{test} has failed", flush=True)
        # A suite that is killed or crashes says nothing about its remaining tests.
        if process.wait() < 0 or process.returncode and "FAIL" not in outcomes.values():
            raise Failure(f"the suite has exited with {process.returncode}")
        require_running(nodes)
    return outcomes


def is_known_failure(test: str, log: str) -> bool:
    """Whether all of the test's failures are known. librdkafka prints a failure's message on the line after the test's name."""
    number = test.rpartition("/")[2].partition("_")[0]
    messages = re.findall(rf'### Test "{re.escape(number)}_.*\n(.*)', log)
    return bool(messages) and all(any(re.search(known, message) for known in KNOWN_FAILURES.get(number, [])) for message in messages)
