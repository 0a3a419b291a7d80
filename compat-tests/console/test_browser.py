"""The web console in a browser.

Causes trouble on three nodes, and finds its causes with headless Chromium.
A failure leaves a directory with the logs of all processes, and a screenshot.
"""

import contextlib
import pathlib
import shutil

from console import forms, hostile, questions, scripts
from console.cluster import Cluster
from console.webdriver import Browser
from harness.checks import Failure, say
from harness.nodes import require_clean_logs

STEPS = (
    scripts.errors_are_noticed,
    questions.a_missing_acl,
    questions.a_record_that_is_too_large,
    questions.order_4711,
    scripts.a_revoked_acl_ends_a_tail,
    forms.a_double_click_writes_one_record,
    forms.a_double_click_shifts_once,
    forms.nothing_typed_is_lost,
    forms.a_long_name_leaves_the_columns_in_view,
    hostile.text_stays_text,
    questions.a_group_behind_an_open_transaction,
    questions.a_group_that_is_stuck,
    questions.a_topic_that_fills_the_disk,
    scripts.charts_are_drawn,
    scripts.pages_work_without_script,
    questions.a_killed_node,
)


def test_the_console_explains_trouble(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    assert shutil.which("chromium") and shutil.which("chromedriver"), "apt-get install chromium chromium-driver"
    cluster = Cluster(processes, directory)
    # Some findings need half a minute of history, which passes during the first steps.
    questions.begin_slow_troubles(cluster)
    browser = Browser(processes, directory, cluster.console)
    browser.log_in("admin", "admin-secret")
    for step in STEPS:
        browser.open("/")
        step(cluster, browser)
        if errors := browser.errors():
            raise Failure(f"{step.__name__}: {errors}")
        say(step.__name__.replace("_", " "))
    require_clean_logs(cluster.nodes)
