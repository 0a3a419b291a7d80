"""The tables of the schema registry in docs/benchmarks.md, which describes the method."""

import collections
import contextlib
import itertools
import json
import pathlib
import random
import statistics
import time
from collections.abc import Sequence
from typing import TypeVar

from figures import markdown, spread
from nodes import require_clean_logs, run, say, sordini
from schemas.broker import CHECK_ID, CHECK_PAYLOAD, FORMATS, Broker, same

STARTS_A_ROUND = 5
SETTLE_S = 0.3
READS = 2_000
REGISTRATIONS = 100
VERSIONS_A_SUBJECT = 10
RECORDS = 25_000
CHECKS = {"no check": (), "id": (CHECK_ID,), "payload": (CHECK_PAYLOAD,)}

T = TypeVar("T")
# The values of all runs, by the row's name and unit, and by the column.
Figures = dict[tuple[str, str], dict[str, list[float]]]


def measure(schemas: int, rounds: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    tables = [
        starts(rounds * STARTS_A_ROUND, processes, directory),
        sizes((schemas // 10, schemas), rounds, processes, directory),
        checks(rounds, processes, directory),
    ]
    note = f"Median (least to most) of {rounds} runs in turns, and of {rounds * STARTS_A_ROUND} in the first table."
    print("\n" + "\n\n".join([*tables, note]) + "\n")


def starts(rounds: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> str:
    say("starts with the registry off and on")
    brokers = {column: Broker(processes, directory / column) for column in ("off", "on")}
    figures = no_figures()
    for number in range(1 + rounds):
        for column in in_turns(list(brokers), number):
            broker = brokers[column]
            start_ms = broker.start(registry=column == "on")
            if column == "on":
                broker.require("GET", "/subjects")
            time.sleep(SETTLE_S)
            figures["from exec to the first ApiVersions response", "ms"][column] += [start_ms] * (number > 0)
            figures["resident memory", "MiB"][column] += [broker.node.memory_mib("VmRSS")] * (number > 0)
            figures["the same without pages of files", "MiB"][column] += [broker.node.memory_mib("RssAnon")] * (number > 0)
            broker.stop()
    for columns in figures.values():
        columns["difference"] = [on - off for on, off in zip(columns["on"], columns["off"], strict=True)]
    require_clean_logs(broker.node for broker in brokers.values())
    return markdown(rows("an empty registry", figures))


def sizes(counts: Sequence[int], rounds: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> str:
    say(f"registries of {' and '.join(map(str, counts))} schemas")
    brokers = {count: Broker(processes, directory / f"schemas-{count}") for count in counts}
    for count, broker in brokers.items():
        broker.inherit("".join(map(record, range(1, count + 1))))
    figures = no_figures()
    for number in range(1 + rounds):
        for count in in_turns(counts, number):
            for row, value in use(brokers[count], count, number).items():
                figures[row][f"{count:,} schemas"] += [value] * (number > 0)
    require_clean_logs(broker.node for broker in brokers.values())
    return markdown(rows("work", figures))


def use(broker: Broker, count: int, number: int) -> dict[tuple[str, str], float]:
    """One run, from the start of the broker to its stop."""
    began = time.monotonic()
    broker.start()
    broker.require("GET", f"/schemas/ids/{count}")
    load_s, memory_mib = time.monotonic() - began, broker.node.memory_mib("VmRSS")
    reads_ms = [timed_ms(broker, "GET", f"/schemas/ids/{known}") for known in random.Random(number).choices(range(1, count + 1), k=READS)]
    new = range(count + 1 + number * REGISTRATIONS, count + 1 + (number + 1) * REGISTRATIONS)
    cpu_s = broker.node.cpu_s()
    writes_ms = [timed_ms(broker, "POST", f"/subjects/{subject(next_id)}/versions", {"schema": schema(next_id)}) for next_id in new]
    cpu_s = broker.node.cpu_s() - cpu_s
    broker.stop()
    return {
        ("from exec until the last schema is served", "ms"): load_s * 1000,
        ("resident memory then", "MiB"): memory_mib,
        ("a schema by its id, median", "ms"): statistics.median(reads_ms),
        ("a schema by its id, p99", "ms"): statistics.quantiles(reads_ms, n=100)[-1],
        ("a registration, median", "ms"): statistics.median(writes_ms),
        ("broker CPU for a registration", "ms"): cpu_s * 1000 / REGISTRATIONS,
    }


def checks(rounds: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> str:
    say("produce with and without checks")
    broker = Broker(processes, directory / "checks")
    broker.start()
    producer = broker.client("go")
    topics = {(form, check): f"{form}-{check.replace(' ', '-')}" for form in FORMATS for check in CHECKS}
    for (_, check), topic in topics.items():
        broker.create(topic, *CHECKS[check])
        same(f"{topic} refuses plain text", refuses_plain_text(broker, topic), bool(CHECKS[check]))
    figures = no_figures()
    for number, form, compression in itertools.product(range(1 + rounds), FORMATS, ("none", "lz4")):
        for check in in_turns(list(CHECKS), number):
            cpu_s = broker.node.cpu_s()
            size = producer.request("load", topics[form, check], form, compression, RECORDS if number else RECORDS // 10)
            row = f"{form}, {size} B, {'uncompressed' if compression == 'none' else compression}", "µs a record"
            figures[row][check] += [(broker.node.cpu_s() - cpu_s) * 1e6 / RECORDS] * (number > 0)
    table = rows("broker CPU", figures)
    table[0] += ["id, ratio", "payload, ratio"]
    for line, columns in zip(table[1:], figures.values(), strict=True):
        unchecked, *checked = (statistics.median(columns[check]) for check in CHECKS)
        line += [f"{value / unchecked:.2f} ×" for value in checked]
    require_clean_logs([broker.node])
    return markdown(table)


def refuses_plain_text(broker: Broker, topic: str) -> bool:
    try:
        sordini("produce", "--bootstrap-server", broker.node.broker_address, "--topic", topic, lines="plain text\n")
    except run.Failure:
        return True
    return False


def record(schema_id: int) -> str:
    """A line for `Broker.inherit`, as Confluent's registry writes it."""
    version = {"subject": subject(schema_id), "version": (schema_id - 1) % VERSIONS_A_SUBJECT + 1}
    key = {"keytype": "SCHEMA"} | version | {"magic": 1}
    return f"{compact(key)}\t{compact(version | {'id': schema_id, 'schema': schema(schema_id), 'deleted': False})}\n"


def subject(schema_id: int) -> str:
    return f"topic-{(schema_id - 1) // VERSIONS_A_SUBJECT}-value"


def schema(schema_id: int) -> str:
    """Each version of a subject adds an optional field to the one before."""
    number, added = divmod(schema_id - 1, VERSIONS_A_SUBJECT)
    fields = [{"name": f"field{at}", "type": ["null", "string"], "default": None} for at in range(5 + added)]
    return compact({"type": "record", "name": f"Event{number}", "namespace": "com.example", "fields": fields})


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def timed_ms(broker: Broker, method: str, path: str, body: object = None) -> float:
    began = time.monotonic()
    broker.require(method, path, body)
    return (time.monotonic() - began) * 1000


def in_turns(contenders: Sequence[T], number: int) -> Sequence[T]:
    """Each round begins with the next contender."""
    first = number % len(contenders)
    return [*contenders[first:], *contenders[:first]]


def no_figures() -> Figures:
    return collections.defaultdict(lambda: collections.defaultdict(list))


def rows(head: str, figures: Figures) -> list[list[str]]:
    columns = list(next(iter(figures.values())))
    return [[head, "unit", *columns], *([*row, *(spread(values[column]) for column in columns)] for row, values in figures.items())]
