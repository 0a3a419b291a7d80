"""Real serializers against the registry."""

import contextlib
import json
import os
import pathlib
import subprocess

import pytest

from harness import TESTS
from harness.checks import check_equal, say
from harness.commands import prepare, sordini
from harness.nodes import require_clean_logs
from harness.options import required_path
from registry.broker import CHECK_ID, CHECK_PAYLOAD, FORMATS, ORDERS, SCHEMA_NOT_FOUND, SUBJECT_NOT_FOUND, Broker

LANGUAGES = ("python", "go", "node")
EXAMPLE = json.loads((ORDERS / "example.json").read_bytes())
PREFIX_DIGITS = 10


def test_exchange(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    """Each client reads what each has written, to topics that check payloads."""
    broker = Broker(processes, directory)
    broker.start()
    clients = {language: broker.client(language) for language in LANGUAGES}
    for form in FORMATS:
        broker.create(form, CHECK_PAYLOAD)
        for client in clients.values():
            client.require("write", form, form)
        clients["python"].require("write", form, form, "schema.id.serializer=header")
    # A file of Protobuf may have several versions: Node's descriptor has the JSON name of each field, and Python's has none.
    for form in ("AVRO", "JSON"):
        check_equal(f"the versions of {form}", broker.require("GET", f"/subjects/{form}-value/versions"), [1])

    def read_all(when: str) -> None:
        for form in FORMATS:
            for language, client in clients.items():
                check_equal(f"{language} reads {form} {when}", client.request("read", form, form, 4), [EXAMPLE] * 4)
        say(f"each client reads all records {when}")

    read_all("at once")
    for form in FORMATS:
        broker.require("DELETE", f"/subjects/{form}-value")
    broker.stop()
    broker.start()
    read_all("after a soft delete and a restart")
    require_clean_logs([broker.node])


def test_settings(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    """Serializers that may not register a schema."""
    broker = Broker(processes, directory)
    broker.start()
    python = broker.client("python")
    look_up = ("auto.register.schemas=false",)
    latest = (*look_up, "use.latest.version=true")
    for form in FORMATS:
        broker.create(form)
        for options in (look_up, latest):
            check_equal(f"{form} with {options} and no subject", python.request("write", form, form, *options), SUBJECT_NOT_FOUND)
        python.require("write", form, form)
        for options in (look_up, (*look_up, "normalize.schemas=true"), latest):
            python.require("write", form, form, *options)
        check_equal(f"the versions of {form}", broker.require("GET", f"/subjects/{form}-value/versions"), [1])
        check_equal(f"the records of {form}", python.request("read", form, form, 4), [EXAMPLE] * 4)

        broker.require("POST", f"/subjects/other-{form}-value/versions", {"schema": '"string"'})
        check_equal(f"{form} with another schema", python.request("write", f"other-{form}", form, *look_up), SCHEMA_NOT_FOUND)

    # A pipeline has registered the next version, and the application still has the first.
    first = broker.require("GET", "/subjects/AVRO-value/versions/1")
    schema = json.loads(first["schema"])
    schema["fields"].append({"name": "channel", "type": "string", "default": "web"})
    broker.require("POST", "/subjects/AVRO-value/versions", {"schema": json.dumps(schema), "references": first["references"]})
    python.require("write", "AVRO", "AVRO", *latest)
    python.require("write", "AVRO", "AVRO", *look_up)
    check_equal("records of two versions", python.request("read", "AVRO", "AVRO", 6)[4:], [EXAMPLE | {"channel": "web"}, EXAMPLE])
    require_clean_logs([broker.node])


def test_validation(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    """The producer learns which records of a batch are refused."""
    broker = Broker(processes, directory)
    broker.start()
    python = broker.client("python")
    foreign_id = broker.require("POST", "/subjects/foreign-value/versions", {"schema": '"string"'})["id"]

    def refuses(topic: str, good: str, what: str, bad: str) -> None:
        # With only one bad record, Python's producer reports the batch's error for every record.
        errors = python.request("send", topic, *[good, bad] * 2)
        check_equal(f"{topic}, {what}", errors, ["_INVALID_DIFFERENT_RECORD", "INVALID_RECORD"] * 2)

    for form in FORMATS:
        for topic, check in ((f"id-{form}", CHECK_ID), (f"payload-{form}", CHECK_PAYLOAD)):
            broker.create(topic, check)
            good = python.request("encode", topic, form)
            refuses(topic, good, "no id", b"plain text".hex())
            refuses(topic, good, "an unknown id", f"00{1_000_000:08x}{good[PREFIX_DIGITS:]}")
            refuses(topic, good, "an id of another subject", f"00{foreign_id:08x}00")
            if check == CHECK_PAYLOAD:
                refuses(topic, good, "a payload that is cut short", good[:-4])
            python.require("write", topic, form)
            if check == CHECK_ID:
                check_equal(f"{topic}, a payload that is cut short", python.request("send", topic, good[:-4]), ["ok"])
            offsets = sordini("get-offsets", "--bootstrap-server", broker.node.broker_address, "--topic", topic)
            check_equal(f"the end of {topic}", offsets, f"{topic}:0:{2 if check == CHECK_ID else 1}")
    require_clean_logs([broker.node])


def test_python_suite(pytestconfig: pytest.Config, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    checkout = required_path(pytestconfig, "--python-tests")
    assert (checkout / "tests/integration/schema_registry").is_dir(), f"{checkout} has no tests/integration/schema_registry"
    prepare("registry/python/suite")
    broker = Broker(processes, directory)
    broker.start()
    addresses = {"BROKERS": broker.node.broker_address, "SR_URL": broker.url}
    subprocess.run([TESTS / "registry/python/suite", checkout], env=os.environ | addresses, check=True)
    require_clean_logs([broker.node])
