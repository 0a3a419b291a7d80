#!/usr/bin/env python3
"""The schema registry with real clients.

Runs clients in Python, Go and Node against it, and opens a topic that Karapace has written.
A part that fails leaves its directory, with the logs of all processes.
"""

import argparse
import functools
import pathlib
import signal
import sys

from nodes import HERE, Part, passes, run
from schemas import clients, karapace


def parts(options: argparse.Namespace) -> dict[str, tuple[Part, list[str]]]:
    """Each with the scripts that install its clients."""
    known: dict[str, tuple[Part, list[str]]] = {
        "exchange": (clients.exchange, [f"{language}/program" for language in clients.LANGUAGES]),
        "settings": (clients.settings, ["python/program"]),
        "validation": (clients.validation, ["python/program"]),
        "karapace": (karapace.take_over, []),
    }
    if options.python_tests:
        known["python-tests"] = functools.partial(clients.python_suite, options.python_tests), ["python/suite"]
    return known


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", nargs="*", help="only these: exchange, settings, validation, karapace and python-tests")
    parser.add_argument("--python-tests", type=pathlib.Path, metavar="DIR", help="a checkout of confluent-kafka-python, for its own tests")
    parser.add_argument("--keep", action="store_true", help="leave the directory of a part that passes too")
    options = parser.parse_args()
    known = parts(options)
    if not set(options.part) <= set(known):
        parser.error(f"with these options the parts are: {', '.join(known)}")
    if options.python_tests and not (options.python_tests / "tests/integration/schema_registry").is_dir():
        parser.error(f"{options.python_tests} has no tests/integration/schema_registry")
    chosen = {name: known[name] for name in options.part or known}
    for script in dict.fromkeys(["sordini/broker", *(f"schemas/{script}" for _, scripts in chosen.values() for script in scripts)]):
        if why := run.prepare(HERE / script):
            sys.exit(why)
    failed = [name for name, (part, _) in chosen.items() if not passes(name, part, options.keep)]
    return 1 if failed else 0


if __name__ == "__main__":
    # The broker is stopped on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
