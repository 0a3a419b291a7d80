"""Compose files in which only the image is changed."""

import json
import os
import pathlib
import random
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from harness import ROOT
from harness.checks import Failure, holds, same, wait_for
from harness.commands import attempt, run
from image.compose import FILES, addresses, compose, load, make_secrets, stores, up
from image.engine import IN_ENGINE, Container, docker, kcat

pytestmark = IN_ENGINE

VOLUME = "/var/lib/kafka/data"
# The address of Docker's default bridge, in the engine's own namespace.
DOCKER_HOST = "172.17.0.1"


def case(file: pathlib.Path, *arguments: object, is_short: bool = False) -> Any:
    return pytest.param(file, *arguments, id=file.stem, marks=[pytest.mark.short] * is_short)


@pytest.mark.parametrize(("file", "data"), [
    case(ROOT / "docker-compose.yml", VOLUME, is_short=True),
    case(FILES / "debezium.yml", "/kafka/data/7", is_short=True),
    case(FILES / "bitnami-plain.yml", "/bitnami/kafka/data"),
    case(FILES / "strimzi.yml", "/tmp/kafka-logs"),
    case(FILES / "confluent-local.yml", "/tmp/kraft-combined-logs"),
])
def test_single(file: pathlib.Path, data: str) -> None:
    single(file, data)


@pytest.mark.parametrize(("file", "data", "protocol", "mechanism"), [
    case(FILES / "apache.yml", VOLUME, "SASL_SSL", "PLAIN"),
    case(FILES / "confluent.yml", VOLUME, "SASL_SSL", "PLAIN"),
    case(FILES / "bitnami.yml", "/bitnami/kafka/data", "SASL_SSL", "SCRAM-SHA-512"),
    case(FILES / "wurstmeister.yml", "/kafka/kafka-logs", "SASL_PLAINTEXT", "PLAIN"),
])
def test_secured(file: pathlib.Path, data: str, protocol: str, mechanism: str) -> None:
    secured(file, data, protocol, mechanism)


@pytest.mark.parametrize("file", [case(ROOT / "docker-compose.cluster.yml"), case(FILES / "apache-cluster.yml")])
def test_cluster(file: pathlib.Path) -> None:
    cluster(file)


def cluster(file: pathlib.Path, directory: str = VOLUME, port: int = 19092) -> str:
    """A topic gets three replicas by default, and is read and written after its leader is killed. Returns the brokers' addresses."""
    services = up(file)
    names, servers = list(services), addresses(services)
    wait_for(lambda: holds(kcat("-L", servers=servers), "3 brokers"))
    compose("exec", "-T", names[0], "kafka-topics.sh", "--bootstrap-server", f"{names[0]}:{port}", "--create", "--topic", "orders")
    kcat("-t", "orders", "-P", input="before\n", servers=servers)
    for name in names:
        wait_for(partial(stores, name, directory, "before"))
    quorum = ("exec", "-T", names[0], "kafka-metadata-quorum.sh", "--bootstrap-server", f"{names[0]}:{port}", "describe", "--replication")
    wait_for(lambda: same(compose(*quorum).count("Follower"), 2))
    leader = json.loads(kcat("-t", "orders", "-L", "-J", servers=servers))["topics"][0]["partitions"][0]["leader"]
    compose("kill", names[leader - 1])
    del services[names[leader - 1]]
    kcat("-t", "orders", "-P", input="after\n", servers=addresses(services))
    same(kcat("-t", "orders", "-C", "-c", "2", servers=addresses(services)), "before\nafter\n")
    return servers


@pytest.mark.parametrize(("file", "data", "port"), [
    case(FILES / "zookeeper-cluster.yml", VOLUME, 19092, is_short=True),
    case(FILES / "debezium-cluster.yml", "/kafka/data/*", 9092),
    case(FILES / "debezium-zookeeper.yml", "/kafka/data/*", 9092),
])
def test_recreated_cluster(file: pathlib.Path, data: str, port: int) -> None:
    """As `cluster`. New containers then form the same cluster from the brokers' volumes. A ZooKeeper has lost its data by then."""
    servers = cluster(file, data, port)
    compose("down", "--timeout", "2")
    compose("up", "--wait")
    client = partial(kcat, "-t", "orders", servers=servers)
    wait_for(lambda: holds(kcat("-L", servers=servers), "3 brokers"))
    client("-P", input="again\n")
    same(client("-C", "-c", "3"), "before\nafter\nagain\n")
    for name in load(file):
        wait_for(partial(stores, name, data, "again"))


def single(file: pathlib.Path, directory: str, *settings: str) -> str:
    """A record lands in `directory`, and a new container finds it in the volume. Returns the broker's address."""
    services = up(file)
    (name,) = services
    client = partial(kcat, *(f"-X{setting}" for setting in settings), "-t", "orders", servers=addresses(services))
    wait_for(lambda: client("-L"))
    client("-P", input="hello\n")
    stores(name, directory, "hello")
    compose("stop")
    same(docker("inspect", "-f", "{{.State.ExitCode}}", compose("ps", "-aq", name).strip()), "0\n")
    compose("down")
    compose("up", "--wait")
    same(wait_for(lambda: client("-C", "-c", "1")), "hello\n")
    return addresses(services)


def secured(file: pathlib.Path, directory: str, protocol: str, mechanism: str) -> None:
    """As `single`, for alice with her password. Another password is refused."""
    make_secrets()
    settings = [f"security.protocol={protocol}", "ssl.ca.location=secrets/ca.pem", f"sasl.mechanism={mechanism}", "sasl.username=alice"]
    servers = single(file, directory, *settings, "sasl.password=alice-secret")
    options = [f"-X{setting}" for setting in (*settings, "sasl.password=wrong", "broker.address.family=v4")]
    holds(attempt("kcat", "-b", servers, *options, "-t", "orders", "-P", input="refused\n").stderr, "Authentication failed")


def test_mounted_config() -> None:
    """A key store that is mounted in /bitnami/kafka/config is found in /opt/bitnami/kafka/config."""
    make_secrets()
    broker = Container("-v", f"{os.getcwd()}/secrets:/bitnami/kafka/config/certs:ro", "-p", "9092:9092", "-eKAFKA_CFG_LISTENERS=SSL://:9092",
                       "-eKAFKA_CFG_ADVERTISED_LISTENERS=SSL://localhost:9092", "-eKAFKA_CFG_INTER_BROKER_LISTENER_NAME=SSL",
                       "-eKAFKA_CFG_SSL_KEYSTORE_LOCATION=/opt/bitnami/kafka/config/certs/kafka.keystore.jks",
                       "-eKAFKA_CFG_SSL_KEYSTORE_PASSWORD=store-secret", "-eKAFKA_CFG_SSL_TRUSTSTORE_PASSWORD=store-secret",
                       "-eKAFKA_TLS_CLIENT_AUTH=none").serving()
    holds(kcat("-L", "-Xsecurity.protocol=SSL", "-Xssl.ca.location=secrets/ca.pem"), "1 brokers")
    same(broker.stop(), 0)


@pytest.mark.parametrize(("count", "first_id"), [(50, 1), (5, 0)], ids=["from-1", "from-0"])
def test_any_order(count: int, first_id: int) -> None:
    """Three brokers and their ZooKeeper start in random orders, without `depends_on`. Each start gives one cluster."""
    def change(number: int, service: dict[str, Any]) -> None:
        service["environment"] |= {"KAFKA_BROKER_ID": str(first_id + number), "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1"}
    servers = load_independent(change)
    for _ in range(count):
        compose("create")
        order = random.sample(["zookeeper", "kafka1", "kafka2", "kafka3"], 4)
        for name in order:
            docker("start", f"test-{name}-1")
        try:
            wait_for(partial(are_one_cluster, servers))
        except Failure as failure:
            raise Failure(f"in the order {order}: {failure}") from None
        compose("down", "--volumes", "--timeout", "0")


def test_hostname_of_docker_host() -> None:
    """Brokers on ZooKeeper form a cluster although each has the Docker host's address as its name, and advertises it."""
    def change(number: int, service: dict[str, Any]) -> None:
        port = 9092 + number
        service["hostname"] = DOCKER_HOST
        service["environment"]["KAFKA_ADVERTISED_LISTENERS"] = f"PLAINTEXT://{DOCKER_HOST}:{port}"
    servers = load_independent(change)
    compose("up", "--detach")
    wait_for(partial(are_one_cluster, servers))


def load_independent(change: Callable[[int, dict[str, Any]], None]) -> str:
    """As `load`, for the three brokers on ZooKeeper, each without `depends_on` and changed. Returns their addresses."""
    services = load(FILES / "zookeeper-cluster.yml")
    for number, service in enumerate(services.values()):
        del service["depends_on"]
        change(number, service)
    project = json.loads(pathlib.Path("compose.yaml").read_text())
    project["services"] |= services
    pathlib.Path("compose.yaml").write_text(json.dumps(project))
    return addresses(services)


def are_one_cluster(servers: str) -> None:
    for server in servers.split(","):
        holds(kcat("-L", "-m", "1", servers=server), "3 brokers")


@pytest.mark.short
def test_missing_jaas_file() -> None:
    """Bitnami's variables give the accounts, although KAFKA_OPTS names a file that only that image generates."""
    secured(FILES / "bitnami-jaas.yml", "/bitnami/kafka/data", "SASL_PLAINTEXT", "PLAIN")
    holds(compose("logs"), "kafka_jaas.conf does not exist")


@pytest.mark.parametrize("file", [case(ROOT / "docker-compose.yml"), case(ROOT / "docker-compose.cluster.yml")])
def test_console(file: pathlib.Path) -> None:
    """Each broker's console is published, and only for this machine."""
    for service in up(file).values():
        (port,) = (port for port in service["ports"] if port["target"] == 9480)
        same(port.get("host_ip"), "127.0.0.1")
        holds(wait_for(partial(run, "curl", "-4sSf", f"http://localhost:{port['published']}/topics")), "Topics")
