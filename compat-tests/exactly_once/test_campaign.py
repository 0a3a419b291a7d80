"""Checks that each acknowledged record is stored once and that every client makes progress, while the cluster is disturbed.

Brokers and clients keep their default settings where they can. The setups run side by side. A seed repeats the events, but not their
timing. A round that fails leaves its directory, with the data and the logs of all processes.
"""

import math
import multiprocessing
import signal
import sys
from collections.abc import Iterator
from multiprocessing.process import BaseProcess

import pytest

from exactly_once.campaign import Campaign
from exactly_once.cluster import CLIENTS, PORT_PAIRS, PROGRAM, SETUPS, WORKLOADS
from exactly_once.events import EVENTS, possible
from harness.checks import Failure
from harness.commands import prepare
from harness.options import chosen
from harness.ports import free_ports


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    config = metafunc.config
    setups = [name for name in chosen(config, "--setup", SETUPS) if possible(chosen(config, "--kind", EVENTS), SETUPS[name])]
    if not setups:
        raise pytest.UsageError("these kinds of events need three nodes")
    metafunc.parametrize("setup", setups)


def test_each_record_is_stored_once(campaigns: dict[str, BaseProcess], setup: str) -> None:
    campaigns[setup].join()
    if campaigns[setup].exitcode:
        pytest.fail(f"The campaign on {setup} has failed. Its output has the reason, and the command that repeats it.", pytrace=False)


@pytest.fixture(scope="module")
def campaigns(request: pytest.FixtureRequest) -> Iterator[dict[str, BaseProcess]]:
    """Starts a process for each of the selected setups, so that they run side by side."""
    config, option = request.config, request.config.option
    assert option.broker != "both", "the campaign runs on one program"
    names = [str(item.callspec.params["setup"]) for item in request.session.items
             if isinstance(item, pytest.Function) and item.function is test_each_record_is_stored_once]
    prepare(f"harness/{option.broker}/broker", PROGRAM)
    ports = free_ports(PORT_PAIRS * len(names))
    processes: dict[str, BaseProcess] = {}
    try:
        for at, name in enumerate(names):
            campaign = Campaign(
                SETUPS[name], ports[at::len(names)], option.broker, chosen(config, "--client", CLIENTS),
                chosen(config, "--workload", WORKLOADS), possible(chosen(config, "--kind", EVENTS), SETUPS[name]), option.seed,
                math.ceil(option.events / len(names)), option.seconds, option.timeout, option.client_logs, option.keep)
            processes[name] = multiprocessing.get_context("fork").Process(target=play, args=[campaign])
            processes[name].start()
        yield processes
    finally:
        for process in processes.values():
            process.terminate()
            process.join()


def play(campaign: Campaign) -> None:
    def exit_once(number: int, _frame: object) -> None:
        """A second signal must not interrupt the code that ends the nodes."""
        signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGINT, signal.SIGTERM))
        sys.exit(128 + number)

    signal.signal(signal.SIGINT, exit_once)
    signal.signal(signal.SIGTERM, exit_once)
    try:
        campaign.run()
    except Failure as failure:
        sys.exit(f"{campaign.setup.name}: {failure}")
