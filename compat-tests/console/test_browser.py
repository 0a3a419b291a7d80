#!/usr/bin/env python3
"""The web console in a browser.

Causes trouble on three nodes, and finds its causes with headless Chromium.
A failure leaves a directory with the logs of all processes, and a screenshot.
"""

import argparse
import contextlib
import pathlib
import shutil
import signal
import sys

from browsing import hostile, questions, scripts
from browsing.cluster import Cluster
from browsing.webdriver import Browser
from nodes import HERE, passes, require_clean_logs, run, say

STEPS = (
    scripts.errors_are_noticed,
    questions.a_missing_acl,
    questions.a_record_that_is_too_large,
    questions.order_4711,
    scripts.a_revoked_acl_ends_a_tail,
    hostile.text_stays_text,
    questions.a_group_behind_an_open_transaction,
    questions.a_group_that_is_stuck,
    questions.a_topic_that_fills_the_disk,
    scripts.charts_are_drawn,
    scripts.pages_work_without_script,
    questions.a_killed_node,
)


def browse(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    cluster = Cluster(processes, directory)
    # Some findings need half a minute of history, which passes during the first steps.
    questions.begin_slow_troubles(cluster)
    browser = Browser(processes, directory, cluster.console)
    browser.log_in("admin", "admin-secret")
    for step in STEPS:
        browser.open("/")
        step(cluster, browser)
        if errors := browser.errors():
            raise run.Failure(f"{step.__name__}: {errors}")
        say(step.__name__.replace("_", " "))
    require_clean_logs(cluster.nodes)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keep", action="store_true", help="leave the directory after a success too")
    options = parser.parse_args()
    if missing := [name for name in ("chromium", "chromedriver") if not shutil.which(name)]:
        sys.exit(f"missing: {' '.join(missing)}. See compat-tests/README.md")
    if why := run.prepare(HERE / "sordini/broker"):
        sys.exit(why)
    return 0 if passes("console", browse, options.keep) else 1


if __name__ == "__main__":
    # The nodes and the browser are stopped on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
