"""A running Apache Kafka is exported, and the file is applied to an empty sordini."""

import contextlib
import pathlib

from harness.checks import check
from harness.commands import kafka_tool, prepare, sordini
from harness.nodes import Node, create, start, until, voters

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
TOPICS = "org.apache.kafka.tools.TopicCommand"
CONFIGS = "org.apache.kafka.tools.ConfigCommand"
ACLS = "org.apache.kafka.tools.AclCommand"
# Each command of Apache Kafka's own tools, and a text that it must add to the export.
COMMANDS = [
    (TOPICS, "--create --topic orders --partitions 3 --config retention.ms=-1 --config cleanup.policy=compact,delete", "partitions: 3"),
    (TOPICS, "--create --topic 010 --config min.cleanable.dirty.ratio=0.10", "min.cleanable.dirty.ratio: 0.1"),
    (CONFIGS, "--alter --user shop --add-config SCRAM-SHA-512=[password=p]", "- name: shop"),
    (CONFIGS, "--alter --user shop --client-defaults --add-config producer_byte_rate=10485760,request_percentage=12.5", "12.5"),
    (CONFIGS, "--alter --ip 10.0.0.1 --add-config connection_creation_rate=10", "connection_creation_rate: 10"),
    (CONFIGS, "--alter --group billing --add-config consumer.session.timeout.ms=50000", "consumer.session.timeout.ms: 50000"),
    (CONFIGS, "--alter --broker-defaults --add-config log.retention.ms=86400000", "log.retention.ms: 86400000"),
    (CONFIGS, "--alter --broker 1 --add-config log.cleaner.threads=2", "log.cleaner.threads: 2"),
    (ACLS, "--add --allow-principal User:shop --consumer --topic orders --group billing", "allow: [read, describe]"),
    (ACLS, "--add --deny-principal User:* --deny-host 10.0.0.2 --topic shop- --resource-pattern-type prefixed", "pattern: prefixed"),
    # Apache Kafka stores this mistake, which sordini's tools would refuse to add.
    (ACLS, "--add --allow-principal User:old --allow-host localhost --cluster --operation Describe", "unchecked: true"),
]


def started(processes: contextlib.ExitStack, directory: pathlib.Path, program: str) -> Node:
    nodes = create(processes, directory / program, 1)
    nodes[0].configure(voters(nodes) | AUTHORIZER)
    start(nodes, program)
    return nodes[0]


def test_an_export_of_apache_kafka_leaves_no_differences_in_sordini(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    prepare("harness/kafka/broker", "clients/kafka-tools/client")
    kafka, ours = started(processes, directory, "kafka"), started(processes, directory, "sordini")
    for name, line, _ in COMMANDS:
        kafka_tool(name, "--bootstrap-server", kafka.broker_address, *line.split())

    def export(node: Node) -> str:
        return sordini("export", "--bootstrap-server", node.broker_address)

    def apply(node: Node, *options: str) -> str:
        return sordini("apply", "--bootstrap-server", node.broker_address, str(directory / "cluster.yaml"), *options)

    until([kafka], "the export has the result of each command", lambda: all(text in export(kafka) for _, _, text in COMMANDS))
    exported = export(kafka)
    (directory / "cluster.yaml").write_text(exported)
    check("the file agrees with Apache Kafka", "Nothing to change." in apply(kafka, "--check"))

    # Apache Kafka reveals no credentials, so the operator adds the password.
    (directory / "password").write_text("p")
    (directory / "cluster.yaml").write_text(exported.replace("- name: shop", "- name: shop\n    password: {file: password}"))
    apply(ours)
    check("sordini has no differences", apply(ours, "--check", "--prune") == "Nothing to change.")
    check("both clusters have the same export", export(ours) == exported)
