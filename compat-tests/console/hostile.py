"""Markup, control characters and bidirectional text in everything that a client can name or write."""

import json
import urllib.parse
from typing import Any

from console.cluster import Cluster
from console.webdriver import Browser
from console.wire import TOPIC_AUTHORIZATION_FAILED, batch, varint
from harness.checks import Failure, say

# It leaves an attribute in either kind of quotes, and the elements whose content is raw text.
MARKUP = """"'></title></textarea></pre><x-evil><img src=evil onerror=evil()>&amp;"""
BIDIRECTIONAL, CONTROL = "\u202e\u2066\u200f", "\a\x1b\x7f\x85\r\n"
TOPIC = "hostile"
# Each must be on some page, or the crawl has not tested it.
KINDS = ("group", "client", "user", "transaction", "key", "value", "header", "subject", "schema", "field", "account", "resource", "quota")
INSPECT = r"""
    const faults = [];
    for (const element of document.querySelectorAll("*")) {
        if (element.matches("x-evil, img[src=evil], [onerror]")) faults.push(element.outerHTML);
    }
    const links = [...document.querySelectorAll("a[href]")].map(it => new URL(it.href));
    faults.push(...links.filter(it => it.origin !== location.origin).map(it => `a link to ${it}`));
    const titles = [...document.querySelectorAll("[title]")].map(it => it.title);
    // A text area has its value unchanged, because the form sends it back.
    const body = document.body.cloneNode(true);
    body.querySelectorAll("textarea").forEach(it => it.remove());
    const text = [document.title, body.textContent, ...titles].join(" ");
    faults.push(...text.match(/.{0,40}[\0-\x08\x0b-\x1f\x7f-\x9f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g) ?? []);
    const hasPreview = !!document.querySelector("form:valid button[value=preview]");
    return {faults, text, hasPreview, links: links.map(it => it.pathname + it.search).filter(it => !/^[^?]*(download|export)/.test(it))};
"""


def name(kind: str, special: str = BIDIRECTIONAL + CONTROL) -> str:
    """The tools refuse a new name that ends with an invisible character."""
    return f"javascript:{kind}{MARKUP}{special}{special and '.'}"


def text_stays_text(cluster: Cluster, browser: Browser) -> None:
    prepare(cluster)
    # JSON has its quotes escaped.
    text = crawl(browser).replace('\\"', '"')
    if missing := [kind for kind in KINDS if name(kind, "") not in text]:
        raise Failure(f"no page has the hostile {', '.join(missing)}")
    # The script parses the events of a stream.
    browser.open(f"/topic/records?name={TOPIC}&from=tail")
    cluster.admin.produce(TOPIC, batch([name("streamed").encode()]))
    browser.finds("javascript:streamed", "[data-stream]")
    inspect(browser)


def prepare(cluster: Cluster) -> None:
    """Kafka allows none of these characters in the name of a topic, and the registry no control characters in that of a subject."""
    client = cluster.client(name("client"), "admin")
    client.create({TOPIC: [[1, 2, 3]]})
    schema = json.dumps({"type": "record", "name": "Hostile", "doc": name("schema"), "fields": [{"name": "text", "type": "string"}]},
                        ensure_ascii=False)
    cluster.register(name("subject", BIDIRECTIONAL), "AVRO", schema)
    field = name("field").encode()
    avro = cluster.register(f"{TOPIC}-value", "AVRO", schema) + varint(len(field)) + field
    values = [name("value").encode(), json.dumps({name("value"): name("value")}, ensure_ascii=False).encode(), avro, avro[:-1]]
    client.produce(TOPIC, batch(values, key=name("key").encode(), header=name("header").encode()))
    client.commit(name("group"), TOPIC, 1, client.join(name("group"), TOPIC), metadata=name("metadata"))
    client.leave_transaction_open(name("transaction"), TOPIC, name("value").encode())
    stranger = cluster.client(name("client"), name("user"))
    stranger.produce(TOPIC, batch([b"refused"]), error=TOPIC_AUTHORIZATION_FAILED, metadata_from=client)
    cluster.tool("acls", "--add", "--allow-principal", f"User:{name('user')}", "--operation", "Read", "--group", name("resource"))
    alter = "configs", "--alter", "--entity-type"
    cluster.tool(*alter, "users", "--entity-name", name("account"), "--add-config", "SCRAM-SHA-256=[password=secret]")
    cluster.tool(*alter, "clients", "--entity-name", name("quota"), "--add-config", "producer_byte_rate=1000000")


def crawl(browser: Browser) -> str:
    """Follows the links from the overview, and opens one page of each shape. Returns the text of all."""
    typed = urllib.parse.quote(name("typed"))
    queue = ["/", f"/topic?name={typed}", f"/topics?q={typed}", f"/topic/records?name={TOPIC}&filter={typed}", f"/login?user={typed}"]
    shapes, texts = set(map(shape, queue)), []
    for path in queue:
        browser.open(path)
        page = inspect(browser)
        texts.append(page["text"])
        for link in page["links"]:
            if shape(link) not in shapes:
                shapes.add(shape(link))
                queue.append(link)
        if "evil" in path and page["hasPreview"]:
            browser.follow("Preview")
            inspect(browser)
    say(f"{len(queue)} pages")
    return " ".join(texts)


def inspect(browser: Browser) -> dict[str, Any]:
    page: dict[str, Any] = browser.evaluate(INSPECT)
    if faults := page["faults"] + browser.errors():
        raise Failure(f"{browser.command('/url')}: {faults}")
    return page


def shape(link: str) -> tuple[str, frozenset[str]]:
    """Links have the same shape if they differ only in harmless names, or in the order of a table."""
    url = urllib.parse.urlsplit(link)
    return url.path, frozenset(f"{key}={value}" for key, value in urllib.parse.parse_qsl(url.query) if value == TOPIC or "evil" in value)
