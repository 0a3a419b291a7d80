#!/usr/bin/env python3
"""Checks that each acknowledged record is stored once and that every client makes progress, while the cluster is disturbed.

Brokers and clients keep their default settings where they can. The setups run side by side. A seed repeats the events, but not their
timing. A round that fails leaves its directory, with the data and the logs of all processes.
"""

import argparse
import math
import multiprocessing
import random
import signal
import sys

from exactly_once.campaign import Campaign
from exactly_once.cluster import CLIENTS, PORT_PAIRS, PROGRAM, SETUPS, WORKLOADS
from exactly_once.events import EVENTS, possible
from nodes import HERE, run


def campaigns() -> list[Campaign]:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--setup", nargs="+", choices=SETUPS, default=list(SETUPS), help="only these setups")
    parser.add_argument("--kind", nargs="+", choices=EVENTS, default=list(EVENTS), help="only these kinds of events")
    parser.add_argument("--client", nargs="+", choices=CLIENTS, default=list(CLIENTS), help="only these clients")
    parser.add_argument("--workload", nargs="+", choices=WORKLOADS, default=list(WORKLOADS), help="only these workloads")
    parser.add_argument("--events", type=int, default=100, help="the number of events, which the setups share (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=math.inf, help="begin no further event after this time")
    # A group can wait 45 s for the session of a lost member, and a transaction 60 s for its timeout.
    parser.add_argument("--timeout", type=int, default=150, help="fail after so many seconds without progress (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--broker", choices=run.BROKERS, default="sordini")
    parser.add_argument("--trace", action="store_true", help="turn on the clients' debug logs")
    parser.add_argument("--keep", action="store_true", help="leave the directory of a round that passes too")
    options = parser.parse_args()
    setups = [setup for name, setup in SETUPS.items() if name in options.setup and possible(options.kind, setup)]
    if not setups:
        parser.error("these kinds of events need three nodes")
    ports = run.free_ports(PORT_PAIRS * len(setups))
    return [
        Campaign(setup, ports[at::len(setups)], options.broker, options.client, options.workload, possible(options.kind, setup),
                 options.seed, math.ceil(options.events / len(setups)), options.seconds, options.timeout, options.trace, options.keep)
        for at, setup in enumerate(setups)
    ]


def main() -> int:
    chosen = campaigns()
    for script in (f"{chosen[0].broker}/broker", PROGRAM):
        if why := run.prepare(HERE / script):
            sys.exit(why)
    # When this process exits, it sends SIGTERM to its daemons and waits for them.
    processes = [multiprocessing.get_context("fork").Process(target=campaign.run, daemon=True) for campaign in chosen]
    for process in processes:
        process.start()
    for process in processes:
        process.join()
    return 1 if any(process.exitcode for process in processes) else 0


def exit_once(number: int, _frame: object) -> None:
    """A second signal must not interrupt the code that ends the nodes."""
    signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGINT, signal.SIGTERM))
    sys.exit(128 + number)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, exit_once)
    signal.signal(signal.SIGTERM, exit_once)
    sys.exit(main())
