"""The tables of the console in docs/benchmarks.md, which describes the method."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time
import urllib.request

from browsing.wire import Client, batch
from figures import markdown
from nodes import HERE, Node, require_clean_logs, run, say, sordini
from schemas.broker import SETTINGS
from schemas.measurement import in_turns, no_figures, rows

PARTITIONS, GROUPS, RECORDS = 40_000, 10_000, 500_000
PARTITIONS_A_TOPIC, TOPICS_A_REQUEST = 10, 200
RECORD_SIZE = 1024
LOADS_A_ROUND = 2
# One sample of the console's history falls into each window.
WINDOW_S = 10
PAGES = ("/", "/topics", "/topics?sort=On+disks", "/topics?q=topic-1", "/groups", "/groups?sort=Lag", "/nodes", "/node?id=1", "/clients",
         "/topic?name=topic-0", "/topic/groups?name=topic-0", "/group?id=group-0")
ASSETS = HERE.parent / "console/assets"


class Broker:
    """A node that is a whole cluster, without authentication."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
        directory.mkdir()
        port, self.console_port = run.free_ports(2)
        self.node = Node(directory, 1, "broker,controller", port)
        processes.callback(self.node.stop, signal.SIGKILL)

    def start(self, console: str = "on") -> None:
        listener = {"sordini.console.listener": f"127.0.0.1:{self.console_port}" if console == "on" else ""}
        voters = {"controller.quorum.voters": f"1@{self.node.controller_address}"}
        self.node.configure(SETTINGS | listener | voters | {"offsets.topic.num.partitions": "50"})
        self.node.start("sordini", {})
        self.node.until("sordini serves", lambda: self.node.has_logged("Kafka Server started"))

    def get(self, path: str) -> tuple[bytes, float]:
        """The body of a successful response, and the seconds until its last byte."""
        opener, began = urllib.request.build_opener(urllib.request.ProxyHandler({})), time.monotonic()
        with opener.open(f"http://127.0.0.1:{self.console_port}{path}", timeout=run.WAIT_TIMEOUT) as response:
            return response.read(), time.monotonic() - began


def measure(scale: float, rounds: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    tables = [
        unwatched(rounds, processes, directory),
        search(round(RECORDS * scale), rounds, processes, directory),
        lists(round(PARTITIONS * scale), round(GROUPS * scale), rounds * LOADS_A_ROUND, processes, directory),
    ]
    note = f"Median (least to most) of {rounds} runs, and of {rounds * LOADS_A_ROUND} in the last table."
    print("\n" + "\n\n".join([*tables, note]) + "\n")


def unwatched(rounds: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> str:
    say("the steady load with the console off and on")
    program = directory / "load"
    subprocess.run(["go", "build", "-C", HERE.parent / "bench/load", "-buildvcs=false", "-o", program], check=True)
    brokers = {column: Broker(processes, directory / column) for column in ("off", "on")}
    figures = no_figures()
    for number in range(rounds):
        for column in in_turns(list(brokers), number):
            node = brokers[column].node
            brokers[column].start(column)
            load = [str(program), f"-bootstrap-server={node.broker_address}", f"-duration={WINDOW_S}s", f"-pids={node.pid}"]
            cores = re.findall(r" cores=(\S+)", subprocess.check_output(load, text=True))[0]
            figures["CPU at 5000 records/s", "% of a core"][column].append(float(cores) * 100)
            figures["resident memory then", "MiB"][column].append(node.memory_mib("VmRSS"))
            figures["the same without pages of files", "MiB"][column].append(node.memory_mib("RssAnon"))
            node.stop()
            shutil.rmtree(node.metadata.parent)
    for columns in figures.values():
        columns["difference"] = [on - off for on, off in zip(columns["on"], columns["off"], strict=True)]
    require_clean_logs(broker.node for broker in brokers.values())
    return markdown(rows("nobody looks at the console", figures))


def search(records: int, rounds: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> str:
    say(f"a search in {records} records")
    broker = Broker(processes, directory / "search")
    broker.start()
    topic = "--bootstrap-server", broker.node.broker_address, "--topic", "text"
    sordini("topics", *topic, "--create")
    sordini("producer-perf-test", *topic, "--num-records", records, "--record-size", RECORD_SIZE, "--throughput", -1)
    sordini("produce", *topic, lines="THE NEEDLE\n")
    os.sync()
    figures, size_mb = no_figures(), records * RECORD_SIZE / 1e6
    for number in range(1 + rounds):
        events, seconds = broker.get("/topic/records/stream?name=text&from=oldest&filter=THE+NEEDLE")
        if b"One record matches" not in events:
            raise run.Failure(f"the search has not found the last record: {events[-1000:]!r}")
        figures[f"text search in {size_mb:.0f} MB", "MB/s"]["sordini"] += [size_mb / seconds] * (number > 0)
    assets = [broker.get(f"/assets/{file.relative_to(ASSETS)}")[0] for file in ASSETS.rglob("*") if file.is_file()]
    figures["all assets, uncompressed", "kB"]["sordini"].append(sum(map(len, assets)) / 1000)
    broker.node.stop()
    require_clean_logs([broker.node])
    return markdown(rows("work", figures))


def lists(partitions: int, groups: int, loads: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> str:
    say(f"{partitions} partitions and {groups} groups")
    broker = Broker(processes, directory / "lists")
    broker.start()
    client = Client(processes, broker.node.port, "setup")
    topics = [f"topic-{number}" for number in range(partitions // PARTITIONS_A_TOPIC)]
    for first in range(0, len(topics), TOPICS_A_REQUEST):
        client.create(dict.fromkeys(topics[first:first + TOPICS_A_REQUEST], [[1]] * PARTITIONS_A_TOPIC))
    records = batch([b"read", b"unread"])
    for topic in topics:
        client.produce(topic, records, partitions=PARTITIONS_A_TOPIC, leader=client.bootstrap)
    for number in range(groups):
        client.commit(f"group-{number}", topics[number % len(topics)], 1, partitions=PARTITIONS_A_TOPIC)
    os.sync()
    figures = no_figures()
    for path in PAGES:
        times_ms = [complete_page_s(broker, path) * 1000 for _ in range(1 + loads)]
        figures[f"`{path}`", "ms"]["first"], figures[f"`{path}`", "ms"]["later"] = times_ms[:1], times_ms[1:]
    require_clean_logs([broker.node])
    return markdown(rows(f"{partitions:,} partitions and {groups:,} groups", figures))


def complete_page_s(broker: Broker, path: str) -> float:
    """A page that has given up on the node does not count."""
    page, seconds = broker.get(path)
    if notices := re.findall(r'<p class="notice">(.*?)</p>', page.decode()):
        raise run.Failure(f"{path}: {notices[0]}")
    return seconds
