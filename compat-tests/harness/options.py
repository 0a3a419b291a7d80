"""The options that the tests add to pytest's. pytest.toml loads them early, so that their values are not taken for paths of tests."""

import math
import pathlib
import random
from collections.abc import Collection

import pytest

from harness import given_path


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("sordini", "sordini's tests (see README.md)").addoption

    def add_names(option: str, help: str) -> None:
        add(option, action="extend", nargs="+", metavar="NAME", help=help)

    add("--keep", action="store_true", help="keep the logs of a test that passes too")
    add("--broker", choices=["sordini", "kafka", "both"], default="sordini", help="clients, exactly_once: the program of the nodes")
    add_names("--client", "clients, exactly_once: only these clients")
    add_names("--scenario", "clients: only these scenarios")
    add_names("--suite", "clients: only these suites")
    add("--logins", action="store_true", help="clients: the scenarios with logins and TLS, in place of the others")
    add("--nodes", type=int, choices=[1, 3], default=1, help="clients: the number of nodes")
    add("--ci", action="store_true", help="clients: fail if a client cannot be installed, and do not skip it")
    add("--write", action="store_true", help="clients: write the outcomes into results.md")
    add_names("--setup", "exactly_once: only these setups")
    add_names("--kind", "exactly_once: only these kinds of events")
    add_names("--workload", "exactly_once: only these workloads")
    add("--events", type=int, default=100, help="exactly_once: the number of events, which the setups share (default: %(default)s)")
    add("--seconds", type=float, default=math.inf, help="exactly_once: begin no further event after this time")
    # A group can wait 45 s for the session of a lost member, and a transaction 60 s for its timeout.
    add("--timeout", type=int, default=150, help="exactly_once: fail after so many seconds without progress (default: %(default)s)")
    add("--seed", type=int, default=random.randrange(1_000_000), help="exactly_once: the seed of the events")
    add("--client-logs", action="store_true", help="exactly_once: turn on the clients' debug logs")
    add_names("--case", "apache_kafka: these cases of the migration, such as 3.9.1,dynamic,secured,kill-kafka")
    add("--plug-in", type=given_path, metavar="DIR", help="tiered: the jars of Aiven's plug-in")
    add("--python-tests", type=given_path, metavar="DIR", help="registry: a checkout of confluent-kafka-python, for its own tests")
    add("--make", action="store_true", help="image: build it by `make image`, and let Compose compile in the fresh clone")
    add("--chart", type=given_path, metavar="FILE", help="kubernetes: a packaged chart, in place of the checkout's")
    add("--packages", type=given_path, metavar="DIR", help="packages: where `make package`, `make wheel` or `make release` writes")
    add("--system", type=given_path, metavar="DIR", help="packages: make the fresh system here and keep it, or reuse it")


def chosen(config: pytest.Config, option: str, default: Collection[str], *others: str) -> list[str]:
    """The names that an option has, or all of `default` without it. The option may also name one of `others`."""
    names: list[str] = config.getoption(option) or list(default)
    if unknown := set(names) - {*default, *others}:
        raise pytest.UsageError(f"{option} {min(unknown)} is none of: {' '.join(dict.fromkeys((*default, *others)))}")
    return list(dict.fromkeys(names))


def programs(config: pytest.Config) -> list[str]:
    return ["kafka", "sordini"] if config.option.broker == "both" else [config.option.broker]


def required_path(config: pytest.Config, option: str) -> pathlib.Path:
    """Skips the test if the option is absent."""
    path: pathlib.Path = config.getoption(option) or pytest.skip(f"the test needs {option}")
    return path
