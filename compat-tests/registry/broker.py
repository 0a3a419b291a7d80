"""One node with a registry, and its clients.

A client is a program with these commands. FORMAT is AVRO, PROTOBUF or JSON, and the files are in orders/.

    write TOPIC FORMAT         registers the schema of an order with its reference, writes example.json, and prints "ok"
    read TOPIC FORMAT COUNT    prints the first records, each decoded with the schema that it names
"""

import contextlib
import http.client
import json
import pathlib
from typing import Any

from harness import PATIENCE_S, TESTS
from harness.checks import Failure
from harness.commands import prepare, sordini
from harness.nodes import Node, start, voters
from harness.ports import free_ports, listens
from harness.program import Program

ORDERS = TESTS / "registry/orders"
FORMATS = ("AVRO", "PROTOBUF", "JSON")
SUBJECT_NOT_FOUND, SCHEMA_NOT_FOUND = 40401, 40403
CHECK_ID = "confluent.value.schema.validation=true"
CHECK_PAYLOAD = "sordini.value.payload.validation=true"
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "group.initial.rebalance.delay.ms": "0",
}


class Broker:
    """A node that is a whole cluster."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
        self.processes = processes
        port, self.registry_port = free_ports(2)
        self.node = Node(processes, directory, port=port)
        self.url = f"http://127.0.0.1:{self.registry_port}"
        self.connection = http.client.HTTPConnection("127.0.0.1", self.registry_port, timeout=PATIENCE_S)
        processes.callback(self.connection.close)

    def start(self, *, registry: bool = True) -> None:
        listener = {"sordini.registry.listener": f"127.0.0.1:{self.registry_port}"} if registry else {}
        self.node.configure(SETTINGS | listener | voters([self.node]))
        start([self.node], "sordini")
        port = self.registry_port if registry else self.node.port
        self.node.until(f"sordini listens on port {port}", lambda: listens(self.node.pid, port))

    def stop(self) -> None:
        self.connection.close()
        self.node.stop()

    def client(self, language: str) -> Program:
        prepare(f"registry/{language}/program")
        return Program(self.processes, self.node, f"registry/{language}/program", REGISTRY=self.url, ORDERS=str(ORDERS))

    def create(self, topic: str, *settings: str) -> None:
        configs = [f"--config={setting}" for setting in settings]
        sordini("topics", "--bootstrap-server", self.node.broker_address, "--create", "--topic", topic, *configs)

    def inherit(self, records: str) -> None:
        """Writes `_schemas` as another registry would have. A line has a key, a tab and a value."""
        self.start(registry=False)
        self.create("_schemas", "cleanup.policy=compact")
        address = self.node.broker_address
        sordini("produce", "--bootstrap-server", address, "--topic", "_schemas", "--reader-property", "parse.key=true", lines=records)
        self.stop()

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Returns the body of the response, also of an error. All requests share one connection."""
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"} if body else {}
        self.connection.request(method, path, json.dumps(body).encode() if body else None, headers)
        return json.load(self.connection.getresponse())

    def require(self, method: str, path: str, body: object = None) -> Any:
        response = self.request(method, path, body)
        if isinstance(response, dict) and "error_code" in response:
            raise Failure(f"{method} {path}: {response}")
        return response
