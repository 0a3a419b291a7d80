"""Real trouble, and the clicks from the overview to the sentence that explains it."""

import contextlib
import json
import signal
import struct
import threading

from console.cluster import Cluster
from console.webdriver import FINDING, Browser
from console.wire import MESSAGE_TOO_LARGE, READ_COMMITTED, TOPIC_AUTHORIZATION_FAILED, batch, varint

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}, {"name": "item", "type": "string"}]}


def begin_slow_troubles(cluster: Cluster) -> None:
    """Two groups stop at offset 2 of their topics, and a producer fills the disk of node 2."""
    admin, consumer, producer = cluster.admin, cluster.client("consumer", "admin"), cluster.client("tracker", "admin")
    admin.create({"parcels": [[3, 1, 2]], "payments": [[2, 3, 1]]})
    admin.create({"clicks": [[2]]}, {"retention.ms": "-1"})
    admin.produce("parcels", batch([b"done", b"done", b"poison", b"waiting"]))
    admin.produce("payments", batch([b"done", b"done"]))
    admin.leave_transaction_open("checkout-7", "payments", b"undecided")
    admin.produce("payments", batch([b"waiting"]))
    topics = {"shipping": "parcels", "accounting": "payments"}
    members = {group: consumer.join(group, topic) for group, topic in topics.items()}
    for group, topic in topics.items():
        consumer.commit(group, topic, 2, members[group])
    clicks, has_ended = batch([bytes(1000)] * 20), threading.Event()

    def keep_going() -> None:
        # The last step kills a node, and with it some of the connections.
        with contextlib.suppress(OSError, ValueError, struct.error):
            while not has_ended.wait(0.5):
                producer.produce("clicks", clicks)
                for group, topic in topics.items():
                    consumer.heartbeat(group, members[group])
                    consumer.fetch(topic, 2, READ_COMMITTED)

    threading.Thread(target=keep_going, daemon=True).start()
    cluster.processes.callback(has_ended.set)


def a_killed_node(cluster: Cluster, browser: Browser) -> None:
    """The page is not loaded again: its script must bring the news."""
    cluster.admin.create({"ledger": [[1, 3]]}, {"min.insync.replicas": "2"})
    cluster.admin.produce("ledger", batch([b"written"]))
    cluster.nodes[2].stop(signal.SIGKILL)
    browser.finds(r"^Node 3 is away since .*; 1 partition refuses acks=all", FINDING)
    browser.follow("ledger-0", FINDING)
    browser.finds("^ledger$", "h1")


def a_group_that_is_stuck(_: Cluster, browser: Browser) -> None:
    browser.follow("Groups", "nav")
    browser.follow("shipping")
    browser.finds("^The group is stuck on record 2 of parcels-0", FINDING, reload=True)
    browser.follow("2", FINDING)
    browser.finds("^poison$", "pre")


def a_group_behind_an_open_transaction(_: Cluster, browser: Browser) -> None:
    browser.follow("Groups", "nav")
    browser.follow("accounting")
    browser.finds("^The group waits for the open transaction checkout-7", FINDING, reload=True)
    browser.follow("checkout-7", FINDING)
    browser.finds("payments-0")


def a_missing_acl(cluster: Cluster, browser: Browser) -> None:
    cluster.admin.create({"invoices": [[2, 3, 1]]})
    client = cluster.client("invoicer", "billing")
    client.produce("invoices", batch([b"refused"]), error=TOPIC_AUTHORIZATION_FAILED, metadata_from=cluster.admin)
    browser.follow("Clients", "nav")
    browser.follow("invoicer", "table")
    browser.finds(r"invoicer .*User:billing.* was denied WRITE on the topic invoices at Produce: no ACL allows it\.", FINDING)

    # The remedy changes nothing before its preview is confirmed, and then it is the right one.
    browser.follow("Allow WRITE", FINDING)
    browser.follow("Preview")
    browser.finds("^sordini acls .*--allow-principal User:billing", ".command")
    client.produce("invoices", batch([b"refused"]), error=TOPIC_AUTHORIZATION_FAILED, metadata_from=cluster.admin)
    browser.follow("Add ACL")
    browser.finds("^Added the ACL", FINDING)
    client.produce("invoices", batch([b"accepted"]))


def a_record_that_is_too_large(cluster: Cluster, browser: Browser) -> None:
    cluster.admin.create({"photos": [[3, 1, 2]]}, {"max.message.bytes": "1000"})
    photo = batch([bytes(2000)])
    cluster.client("camera", "admin").produce("photos", photo, error=MESSAGE_TOO_LARGE)
    browser.follow("Clients", "nav")
    browser.follow("camera", "table")
    browser.finds(rf"camera .* could not write to photos-0: .*{len(photo):,} bytes.*max\.message\.bytes.* 1,000", FINDING)


def a_topic_that_fills_the_disk(_: Cluster, browser: Browser) -> None:
    browser.follow("Nodes", "nav")
    browser.follow("2", "table")
    browser.finds(r"^clicks grows fastest, by [\d.]+ KiB/s .* It is written by tracker\.", FINDING, reload=True)
    browser.finds("^clicks has unlimited retention", FINDING)


def order_4711(cluster: Cluster, browser: Browser) -> None:
    """The digits are nowhere in the bytes of the record, so only a search that decodes finds it."""
    cluster.admin.create({"orders": [[2, 3, 1], [3, 1, 2]]})
    prefix = cluster.register("orders-value", "AVRO", json.dumps(ORDER))
    orders = [prefix + varint(number) + varint(5) + (b"cello" if number == 4711 else b"viola") for number in range(4700, 4800)]
    cluster.admin.produce("orders", batch(orders))
    cluster.admin.commit("packing", "orders", 50)
    cluster.admin.commit("auditing", "orders", 5)
    browser.follow("Topics", "nav")
    browser.follow("orders", "table")
    browser.follow("Records", "nav.tabs")
    browser.fill(filter="value.id = 4711")
    browser.follow("Search")
    browser.finds(r"^One record matches value\.id = 4711: offset 11 of orders-0", FINDING)
    browser.finds(r"packing has passed this record\. .*auditing has not passed this record", FINDING)
    browser.finds('"id": 4711, "item": "cello"', "pre")
