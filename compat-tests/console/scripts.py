"""The parts of the pages that need script, and the pages without it."""

import functools

from console.cluster import Cluster
from console.webdriver import FINDING, Browser
from console.wire import batch
from harness.checks import require

IS_DRAWN = """return [...document.querySelectorAll("[data-chart] canvas")].some(canvas =>
    canvas.width && canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height).data.some(Boolean))"""


def errors_are_noticed(_: Cluster, browser: Browser) -> None:
    """Without this, a browser that reports nothing would pass every other step."""
    faults = {
        "setTimeout(() => { throw new Error('on purpose') })": "Uncaught Error: on purpose",
        "document.body.setAttribute('style', 'color: red')": "Content Security Policy",
        "document.body.append(Object.assign(new Image(), {src: '/assets/missing.png'}))": "status of 404",
    }

    def has_reported(message: str) -> None:
        require(any(message in error for error in browser.errors()), f"Chromium has not reported {message!r}")

    for script, message in faults.items():
        browser.evaluate(script)
        browser.until(functools.partial(has_reported, message))


def a_revoked_acl_ends_a_tail(cluster: Cluster, browser: Browser) -> None:
    cluster.admin.create({"news": [[2, 3, 1]]})
    acl = "--allow-principal", "User:alice", "--operation", "Read", "--topic", "news"
    cluster.tool("acls", "--add", *acl)
    browser.follow("Log out")
    browser.log_in("alice", "alice-secret")
    browser.follow("Topics", "nav")
    browser.follow("news", "table")
    browser.follow("Records", "nav.tabs")
    browser.choose("from", "tail")
    browser.follow("Search")
    browser.finds("Waiting for new records", "#stream-status")
    cluster.admin.produce("news", batch([b"the latest"]))
    browser.finds("the latest", "[data-stream]")
    cluster.tool("acls", "--remove", "--force", *acl)
    browser.finds("^The tail has ended. .*READ on the topic news", FINDING)
    browser.follow("Log out")
    browser.log_in("admin", "admin-secret")


def charts_are_drawn(_: Cluster, browser: Browser) -> None:
    browser.until(lambda: require(browser.evaluate(IS_DRAWN), "no chart is drawn"))


def pages_work_without_script(_: Cluster, browser: Browser) -> None:
    with browser.without_script():
        browser.follow("Log out")
        browser.log_in("admin", "admin-secret")
        browser.until(lambda: require(browser.evaluate("return document.querySelector('[data-chart] svg path')"), "no chart is an SVG"))
        browser.follow("Topics", "nav")
        browser.follow("Create topic")
        browser.fill(topic="plain")
        browser.follow("Preview")
        browser.follow("Create topic")
        browser.finds("^Created the topic plain", FINDING)
        browser.follow("Topics", "nav")
        browser.follow("parcels", "table")
        browser.follow("Records", "nav.tabs")
        browser.fill(filter="poison")
        browser.follow("Search")
        browser.finds("^One record matches poison: offset 2 of parcels-0", FINDING)
