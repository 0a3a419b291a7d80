"""What only a browser does to a form: a double click, a reload, the Back button, and its own handling of text."""

from console.cluster import Cluster
from console.webdriver import FINDING, Browser
from console.wire import batch
from harness.checks import require

# The second click comes while the response to the first is on its way, which cancels that request in the browser.
DOUBLE_CLICK = """const button = document.querySelector("button[value=apply]");
    button.click();
    setTimeout(() => button.click(), 200)"""


def double_click(browser: Browser) -> None:
    link = {"offline": False, "downloadThroughput": -1, "uploadThroughput": -1}
    browser.devtools("Network.enable")
    browser.devtools("Network.emulateNetworkConditions", latency=700, **link)
    browser.evaluate(DOUBLE_CLICK)
    browser.until(lambda: require(browser.evaluate("return !document.querySelector('button[value=apply]')"), "the preview stays"))
    browser.devtools("Network.emulateNetworkConditions", latency=0, **link)


def a_double_click_writes_one_record(cluster: Cluster, browser: Browser) -> None:
    cluster.admin.create({"letters": [[2, 3, 1]], "retries": [[3, 1, 2]]})
    browser.open("/topic?name=letters")
    browser.follow("Write a record")
    browser.fill(value="once")
    browser.follow("Preview")
    double_click(browser)
    for step in "/refresh", "/back", "/refresh":
        browser.finds("^Wrote the record at offset 0 of letters-0", FINDING)
        browser.command(step, {})
    browser.follow("0", FINDING)
    browser.follow("Send again")
    browser.fill(to="retries")
    browser.follow("Preview")
    double_click(browser)
    browser.finds("^Wrote the record at offset 0 of retries-0", FINDING)
    ends = cluster.tool("get-offsets", "--topic", "letters|retries").split()
    require(ends == ["letters:0:1", "retries:0:1"], f"the topics end at {ends}")


def a_double_click_shifts_once(cluster: Cluster, browser: Browser) -> None:
    cluster.admin.create({"tickets": [[2, 3, 1]]})
    cluster.admin.produce("tickets", batch([b"a", b"b", b"c"]))
    cluster.admin.commit("support", "tickets", 1)
    browser.open("/change/reset-offsets?group=support&to=shift&value=1")
    browser.follow("Preview")
    double_click(browser)
    browser.finds("^Reset the offsets of support", FINDING)
    browser.open("/change/reset-offsets?group=support&to=shift&value=1")
    browser.follow("Preview")
    browser.finds("^tickets-0 2 3 skips 1$", "tr")


def nothing_typed_is_lost(cluster: Cluster, browser: Browser) -> None:
    def value() -> str:
        return str(browser.evaluate("return document.querySelector('[name=value]').value"))

    cluster.admin.create({"notes": [[2, 3, 1]]})
    browser.open("/change/new-record?topic=notes")
    browser.evaluate("document.querySelector('[name=value]').value = ('€'.repeat(499) + '\\n').repeat(2000)")
    browser.evaluate("document.querySelector('button[value=preview]').click()")
    browser.finds("too large for the console", "#connection")

    browser.fill(value="\nsecond line", headers="Content-Type: application/json")
    browser.follow("Preview")
    browser.finds('"Content-Type" = "application/json"', ".facts")
    browser.follow("Edit")
    require(value() == "\nsecond line", f"the form has {value()!r}")

    large = ("\n" + '{"a":1}, ' * 100) * 1000
    browser.evaluate("document.querySelector('[name=value]').value = arguments[0]", large)
    browser.follow("Preview")
    browser.devtools("Network.clearBrowserCookies")
    browser.follow("Write record")
    browser.finds("Your login has ended")
    browser.fill(user="admin", password="admin-secret")
    browser.follow("Log in")
    browser.follow("Write record")
    browser.finds("^Wrote the record at offset 0", FINDING)
    browser.follow("0", FINDING)
    browser.follow("Edit and send")
    require(value() == large, f"the record has {len(value())} characters")


def a_long_name_leaves_the_columns_in_view(cluster: Cluster, browser: Browser) -> None:
    cluster.admin.create({"x" * 249: [[2, 3, 1]]})
    cluster.admin.commit("y" * 249, "x" * 249, 0)
    browser.devtools("Emulation.setDeviceMetricsOverride", width=1280, height=800, deviceScaleFactor=1, mobile=False)
    for section in "Topics", "Groups":
        browser.follow(section, "nav")
        browser.finds("x{249}", "td", reload=True)
        hidden = browser.evaluate("const table = document.querySelector('.scroll'); return table.scrollWidth - table.clientWidth")
        require(hidden == 0, f"{hidden} pixels of the {section} are out of view")
    browser.devtools("Emulation.clearDeviceMetricsOverride")
