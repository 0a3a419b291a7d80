"""Every client runs every scenario of scenarios.md. It gets brokers of its own, and a topic for each scenario.

`--logins` chooses the scenarios with logins and TLS, which more clients run.
"""

import contextlib
import dataclasses
import itertools
import re
import subprocess
from collections.abc import Iterator

import pytest

from clients.brokers import start_brokers, start_realm
from clients.client import Client
from clients.results import record_scenario
from harness import TESTS
from harness.checks import Failure
from harness.commands import prepare, workspace
from harness.nodes import start
from harness.options import chosen, programs

CLIENTS = ["kcat", "librdkafka", "java", "kafka-tools", "franz-go", "kafka-go", "kafka-python", "confluent-rust"]
LOGIN_CLIENTS = ["kcat", "librdkafka", "java", "franz-go", "sarama", "kafka-go", "kafka-python", "kafkajs"]
TOKENS = {"delegation.token.secret.key": "token-secret"}
# These scenarios share further brokers, so that all others run without an authorizer and without quotas.
SECURED_SCENARIOS = {"tools-scram", "tools-quotas", "tools-tokens", "tools-acls"}
SECURED = TOKENS | {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    # The broker is anonymous to its controller.
    "super.users": "User:ANONYMOUS;User:adminplain",
}


@dataclasses.dataclass(eq=False)
class Series:
    """Scenarios that one client runs on the same brokers, one after the other."""

    client: str
    program: str
    scenarios: list[str]
    has_failed: bool = False


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    config = metafunc.config
    scenarios = chosen(config, "--scenario", scenario_ids(config))
    all_series = [Series(client, program, list(some))
                  for client in chosen(config, "--client", LOGIN_CLIENTS if config.option.logins else CLIENTS, "kafkajs")
                  for program in programs(config) for _, some in itertools.groupby(scenarios, SECURED_SCENARIOS.__contains__)]
    # pytest brings tests with an equal parameter together. Each turn therefore names its series too, and is unlike any other.
    cases = [pytest.param(it, (it, scenario), id=f"{it.client}-{it.program}-{scenario}") for it in all_series for scenario in it.scenarios]
    metafunc.parametrize(("series", "turn"), cases, scope="module")


def test_scenario(pytestconfig: pytest.Config, client: Client, turn: tuple[Series, str]) -> None:
    series, scenario = turn
    if scenario == "login-gssapi" and not has_gssapi(series.program):
        pytest.skip("the binary is built without the feature gssapi")
    had_failed, series.has_failed = series.has_failed, True
    outcome, detail = client.run(scenario)
    # The Go clients fail some requests on a connection from before a restart. The next scenario must not inherit one.
    if client.has_restarted_broker:
        client.end()
    if exited := [node for node in client.nodes if node.exit_code() is not None]:
        outcome, detail = "FAIL", f"{series.program} has exited with {exited[0].exit_code()}; {detail}"
        start(exited, series.program, **exited[0].variables)
    series.has_failed = had_failed or outcome == "FAIL"
    print(detail, end=" ")

    option = pytestconfig.option
    if option.write and outcome != "SKIP":
        table = "logins" if option.logins else {1: "scenarios", 3: "scenarios of three nodes"}[option.nodes]
        record_scenario(table, scenario_ids(pytestconfig), scenario, series.program, series.client, outcome)
    if outcome == "FAIL" and series.program == "sordini":
        pytest.fail(detail, pytrace=False)
    # A skip would mean that this machine lacks something. Here the client lacks the function, or Apache Kafka has failed.
    if outcome != "PASS":
        pytest.xfail(f"{outcome} {detail}")


@pytest.fixture(scope="module")
def client(pytestconfig: pytest.Config, series: Series) -> Iterator[Client]:
    try:
        prepare(f"clients/{series.client}/client")
    except Failure as failure:
        (pytest.fail if pytestconfig.option.ci else pytest.skip)(str(failure))
    with (workspace(f"{series.program}-{series.client}", lambda: pytestconfig.option.keep or series.has_failed) as directory,
          contextlib.ExitStack() as processes):
        settings = SECURED if series.scenarios[0] in SECURED_SCENARIOS else {}
        if "login-delegation-token" in series.scenarios:
            settings = settings | TOKENS
        if "login-gssapi" in series.scenarios and has_gssapi(series.program):
            settings = settings | start_realm(processes)
        nodes, listeners = start_brokers(processes, directory, series.program, pytestconfig.option.nodes, settings)
        yield Client(processes, directory, series.client, nodes, **listeners)


def has_gssapi(program: str) -> bool:
    return program == "kafka" or subprocess.call([TESTS / "harness/sordini/broker", "has-gssapi"]) == 0


def scenario_ids(config: pytest.Config) -> list[str]:
    """The first column of the tables in scenarios.md. Its last sections name the scenarios for several nodes, and those for logins."""
    single, rest = (TESTS / "clients/scenarios.md").read_text().split("\n## Three nodes\n")
    several, logins = rest.split("\n## Logins\n")
    ids = re.findall(r"^\| `([a-z0-9-]+)` \|", logins if config.option.logins else single, re.MULTILINE)
    if config.option.nodes == 1 or config.option.logins:
        return ids
    named = re.findall(r"`([a-z0-9-]+)`", several)
    assert set(named) <= set(ids)
    return named
