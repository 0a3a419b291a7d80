"""Three nodes with SASL, ACLs and a schema registry. The test uses the console of the first."""

import base64
import contextlib
import http.client
import json
import pathlib
import urllib.parse

from console.wire import Client
from harness import PATIENCE_S
from harness.checks import require, wait_for
from harness.commands import sordini
from harness.nodes import Node, create, start, voters, write_properties
from harness.ports import free_ports

PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret"'
ACCOUNTS = f'{PLAIN} user_admin="admin-secret" user_alice="alice-secret";'
TOOL = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": f"{PLAIN};"}
SETTINGS = {
    "listener.security.protocol.map": "BROKER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config": ACCOUNTS,
    "listener.name.broker.plain.sasl.jaas.config": ACCOUNTS,
    "listener.name.broker.oauthbearer.sasl.jaas.config":
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName=sub;",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
}


class Cluster:
    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
        self.processes = processes
        *ports, console_port = free_ports(4)
        self.registry_port, self.console = console_port + 1, f"http://localhost:{console_port}"
        self.nodes = create(processes, directory, 3, ports)
        self.properties = directory / "admin.properties"
        write_properties(self.properties, TOOL)
        first = {"sordini.console.listener": f"127.0.0.1:{console_port}", "sordini.registry.listener": f"127.0.0.1:{self.registry_port}"}
        for node in self.nodes:
            listeners = first if node.id == 1 else dict.fromkeys(first, "127.0.0.1:0")
            node.configure(SETTINGS | voters(self.nodes) | listeners)
        start(self.nodes, "sordini", Node.has_started)
        wait_for(lambda: require(self.tool("cluster", "list-endpoints").count("127.0.0.1") == 3, "a broker is fenced"))
        self.admin = self.client("setup", "admin")

    def client(self, client_id: str, user: str) -> Client:
        return Client(self.processes, self.nodes[0].port, client_id, user)

    def tool(self, *arguments: object) -> str:
        """Runs one of sordini's tools as the super user."""
        return sordini(*arguments, "--bootstrap-server", self.nodes[0].broker_address, "--command-config", self.properties)

    def register(self, subject: str, schema_type: str, schema: str) -> bytes:
        """Returns the prefix of the records that have this schema."""
        def post() -> int:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.registry_port, timeout=PATIENCE_S)) as connection:
                headers = {"Authorization": "Basic " + base64.b64encode(b"admin:admin-secret").decode(), "Content-Type": "application/json"}
                body = json.dumps({"schemaType": schema_type, "schema": schema})
                connection.request("POST", f"/subjects/{urllib.parse.quote(subject, safe='')}/versions", body, headers)
                response = json.load(connection.getresponse())
            require("id" in response, f"{subject} is not registered: {response}")
            return int(response["id"])

        return b"\0" + wait_for(post).to_bytes(4)
