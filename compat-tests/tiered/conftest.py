#!/usr/bin/env python3
"""Tiered storage on sordini and on Apache Kafka.

Plays one scenario on both and compares them, then moves a tiered broker to sordini and back.
A part that fails leaves its directory, with the logs of all processes.
"""

import argparse
import functools
import pathlib
import signal
import sys

from nodes import HERE, Part, passes, run
from tiering import comparison, move


def parts(options: argparse.Namespace) -> dict[str, Part]:
    moves: dict[str, Part] = {"move": move.with_conversion}
    if options.plug_in:
        moves = {
            "move-s3": functools.partial(move.in_s3, options.plug_in),
            "move-compressed": functools.partial(move.compressed, options.plug_in),
        }
    return {"compare": comparison.compare} | moves


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", nargs="*", help="only these: compare and move; with --plug-in compare, move-s3 and move-compressed")
    parser.add_argument("--plug-in", type=lambda text: pathlib.Path(text).resolve(), metavar="DIR", help="the jars of Aiven's plug-in")
    parser.add_argument("--keep", action="store_true", help="leave the directory of a part that passes too")
    options = parser.parse_args()
    known = parts(options)
    if not set(options.part) <= set(known):
        parser.error(f"with these options the parts are: {', '.join(known)}")
    if options.plug_in and not any(options.plug_in.glob("*.jar")):
        parser.error(f"{options.plug_in} has no jars")
    for script in ("sordini/broker", "kafka/broker", "tiering/jars", "tiering/clients/program"):
        if why := run.prepare(HERE / script):
            sys.exit(why)
    failed = [name for name in options.part or known if not passes(name, known[name], options.keep)]
    return 1 if failed else 0


if __name__ == "__main__":
    # The brokers are stopped on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
