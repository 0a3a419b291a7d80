"""Ways to start the image and its tools, as people have them for other images."""

import os
import pathlib

import pytest

from harness.checks import holds, same
from harness.commands import run
from image.engine import CACHE, IMAGE, IN_ENGINE, Container, docker, kcat, read, write

pytestmark = IN_ENGINE

HERE = pathlib.Path(__file__).resolve().parent
PUBLISHED = ("-p", "9092:9092")
SAMPLE = "/opt/kafka/config/server.properties"
FORMAT = "kafka-storage format -t $(kafka-storage random-uuid)"
BITNAMI = "/opt/bitnami/scripts/kafka"
JAVA = ("java", "-cp", f"{CACHE}/java:{CACHE}/java/*", "PassRecord")
PYTHON = (f"{CACHE}/python/bin/python", f"{HERE}/clients/pass_record.py")

# Each command starts a broker whose topics get three partitions.
COMMANDS = {
    "sample": f"sed -i s/^num.partitions=.*/num.partitions=3/ {SAMPLE} && "
              f"{FORMAT} --standalone -c {SAMPLE} && kafka-server-start.sh {SAMPLE}",
    "sample-3.x": f"cd /opt/kafka && {FORMAT} -c config/kraft/server.properties && "
                  "bin/kafka-server-start.sh -daemon config/kraft/server.properties --override num.partitions=3 && sleep infinity",
    "entry-point": "/__cacert_entrypoint.sh /etc/kafka/docker/run KAFKA_NUM_PARTITIONS=3",
    "steps": "echo num.partitions=3 >/tmp/server.properties && "
             "cd /etc/kafka/docker && . ./configureDefaults && ./configure && "
             f"kafka-run-class.sh kafka.docker.KafkaDockerWrapper setup --mounted-configs-dir /tmp && kafka-server-start.sh {SAMPLE}",
    "confluent": "sed -i /KAFKA_ZOOKEEPER_CONNECT/d /etc/confluent/docker/configure && "
                 f"echo '{FORMAT} -g -c /etc/kafka/kafka.properties' >>/etc/confluent/docker/ensure && "
                 "echo num.partitions=3 >>/etc/kafka/kafka.properties && /etc/confluent/docker/run",
    "bitnami": f"echo num.partitions=3 >>/opt/bitnami/kafka/config/server.properties && {BITNAMI}/entrypoint.sh {BITNAMI}/run.sh",
    "bitnami-2.x": "/entrypoint.sh /run.sh --override num.partitions=3",
    "pipe": "kafka-server-start.sh <(echo num.partitions=3)",
    "wurstmeister": "KAFKA_NUM_PARTITIONS=3 start-kafka.sh",
    "debezium": "KAFKA_NUM_PARTITIONS=3 /docker-entrypoint.sh start",
    "strimzi": "./bin/kafka-storage.sh format --standalone -t $($KAFKA_HOME/bin/kafka-storage.sh random-uuid) -c config/server.properties "
               "&& ./bin/kafka-server-start.sh ./config/server.properties --override num.partitions=3",
}

# Variables, and the broker that a client then finds at the container's port 9092. Only a ZooKeeper on loopback may be missing.
DEFAULTS = {
    "HOST_NAME=other NODE_ROLE=broker": "1 at localhost:9092",
    "NODE_ID=worker-a": "1 at localhost:9092",
    "NODE_ID=2 HOST_NAME=other KAFKA_CFG_BROKER_ID=3": "3 at localhost:9092",
    "ZOOKEEPER_CONNECT=localhost:2181": "1 at localhost:9092",
    "BROKER_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9093": "1 at localhost:9092",
    "ZOOKEEPER_CONNECT=localhost:2181 BROKER_ID=2 HOST_NAME=kafka ADVERTISED_PORT=19092": "2 at kafka:19092",
    "ZOOKEEPER_CONNECT=localhost:2181 KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:19092": "1 at localhost:19092",
    "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:19092": "1 at localhost:19092",
}


@pytest.mark.short
def test_without_variables() -> None:
    """The host and other containers both write and read, on Docker's default network and on one with names."""
    docker("network", "create", "named")
    for network in ("bridge", "named"):
        broker = Container(*PUBLISHED, "--network", network, "--name", f"kafka-{network}").serving()
        host = broker.inspect(".NetworkSettings.IPAddress") or "kafka-named"
        tool = ("run", "-i", "--network", network, IMAGE, "sordini")
        holds(kcat("-L"), "at localhost:9092")
        write("orders", "host")
        docker(*tool, "produce", "-b", f"{host}:9092", "--topic", "orders", input="container\n")
        same(docker(*tool, "consume", "-b", f"{host}:9092", "--topic", "orders", "--group", "g", "--from-beginning", "--max-messages", "2"),
             "host\ncontainer\n")
        same(read("orders"), ["host", "container"])
        holds(broker.exec("kafka-topics --bootstrap-server localhost:29092 --list"), "orders")
        same(broker.stop(), 0)


@pytest.mark.short
def test_commands() -> None:
    """Command lines use the files of the other images, and write into their directories."""
    for name, command in COMMANDS.items():
        broker = Container(*PUBLISHED, "--name", name, command=("bash", "-c", command)).serving()
        write("orders", name)
        holds(kcat("-L", "-t", "orders"), "with 3 partitions")
        docker("rm", "-fv", broker.id)


def test_defaults() -> None:
    """The defaults of Debezium's image and of confluent-local fill gaps, and leave other nodes alone."""
    for variables, wanted in DEFAULTS.items():
        broker = Container(*PUBLISHED, *(f"-e{variable}" for variable in variables.split())).serving()
        holds(kcat("-L"), f"broker {wanted}")
        docker("rm", "-fv", broker.id)


def test_removed_zookeeper() -> None:
    """A new broker waits for a ZooKeeper whose service is gone, and says how to start alone. Then its volume serves."""
    options = (*PUBLISHED, "-v", "data:/var/lib/kafka/data")
    for variable in ("ZOOKEEPER_CONNECT", "KAFKA_ZOOKEEPER_CONNECT"):
        broker = Container(*options, f"-e{variable}=removed.invalid:2181")
        broker.wait_for_log("If this is the only broker, remove zookeeper.connect")
        same("Kafka Server started" in broker.log(), False)
        broker.stop()
    Container(*options).serving()
    holds(kcat("-L"), "broker 1 at localhost:9092")


def test_debezium_roles() -> None:
    """A controller and one broker serve the commands of Debezium's image."""
    docker("network", "create", "named")
    for number, role in enumerate(("controller", "broker")):
        node = Container("--network", "named", "--name", role, f"-eNODE_ID={number}", f"-eNODE_ROLE={role}",
                         "-eKAFKA_CONTROLLER_QUORUM_VOTERS=0@controller:9093")
    node.serving()
    client = ("--network", "named", "-eKAFKA_BROKER=broker:9092")
    docker("run", *client, IMAGE, "create-topic", "-p", "2", "-c", "compact", "orders")
    same(docker("run", *client, IMAGE, "list-topics"), "orders\n")
    kcat("-t", "orders", "-P", "-p1", "-K:", input="key:value\n", servers=node.inspect(".NetworkSettings.Networks.named.IPAddress"))
    Container(*client, command=("watch-topic", "-a", "-k", "orders")).wait_for_log("key\tvalue")


@pytest.mark.short
def test_init_scripts() -> None:
    """Bitnami's scripts for the first start run once."""
    os.mkdir("scripts")
    pathlib.Path("scripts/count.sh").write_text("echo ran >>/bitnami/count\n")
    for _ in range(2):
        broker = Container("-v", f"{os.getcwd()}/scripts:/docker-entrypoint-initdb.d", "-v", "data:/bitnami").serving()
        same(broker.exec("cat /bitnami/count"), "ran\n")
        broker.stop()


@pytest.mark.short
def test_init_container() -> None:
    """An init container waits with `cub` and creates a topic. The health check passes although the advertised address is the host's."""
    docker("network", "create", "named")
    command = "cub kafka-ready -b PLAINTEXT://kafka:9092 1 60 && kafka-topics -bootstrap-server kafka:9092 -create -topic orders"
    init = Container("--network", "named", command=("bash", "-c", command))
    broker = Container("--network", "named", "--name", "kafka", "-e", "KAFKA_LISTENERS=PLAINTEXT://:9092",
                       "-e", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:19092")
    same(init.exit_code(), 0)
    same(broker.exec("./opt/kafka/bin/kafka-topics.sh --bootstrap-server :9092 --list"), "orders\n")
    holds(broker.exec("kafka-broker-api-versions --bootstrap-server localhost:9092"), "-> ERROR")
    docker("exec", broker.id, "sh", "-c", "echo >/dev/tcp/localhost/9092 && ps | grep -q sordini")
    holds(broker.exec("cub kafka-ready -b :9092 2 1 2>&1; echo $?"), "not ready after 1 seconds\n1\n")


@pytest.mark.short
def test_signals() -> None:
    """A tool that is process 1 ends on SIGINT and SIGTERM. A consumer still leaves its group first."""
    for signal, code in (("INT", 130), ("TERM", 143)):
        tool = Container(command=("kafka-topics.sh", "--bootstrap-server", "localhost:1", "--list"))
        tool.wait_for_log("Trying again")
        same(tool.stop(signal), code)
    broker = Container(*PUBLISHED).serving()
    write("orders", "hello")
    consumer = Container("--network", f"container:{broker.id}",
                         command=("sordini", "consume", "-b", ":9092", "--topic", "orders", "--from-beginning"))
    consumer.wait_for_log("hello")
    consumer.stop()
    holds(consumer.log(), "Processed a total of 1 messages")


def test_telemetry() -> None:
    """librdkafka logs nothing without a subscription, and a later subscription reaches it."""
    broker = Container(*PUBLISHED, "-p", "9404:9404").serving()
    same(run(f"{CACHE}/python/bin/python", f"{HERE}/clients/quiet_producer.py", broker.id), "")


@pytest.mark.short
@pytest.mark.parametrize("command", [(*JAVA, "apache"), (*JAVA, "confluent"), PYTHON, (*PYTHON, "kraft"), ("testcontainers-go",)],
                         ids=["java-apache", "java-confluent", "python", "python-kraft", "go"])
def test_testcontainers(command: tuple[str, ...]) -> None:
    """A program starts the image by Testcontainers, writes a record and prints what it reads."""
    # Python's module wants a tag like those of Confluent's image for its KRaft mode.
    docker("tag", IMAGE, f"{IMAGE}:7.0.0")
    variables = ("TESTCONTAINERS_RYUK_DISABLED=true", "TESTCONTAINERS_CHECKS_DISABLE=true", "TESTCONTAINERS_HOST_OVERRIDE=localhost",
                 "TESTCONTAINERS_CONNECTION_MODE=docker_host")
    holds(run("env", *variables, *command), "read hello\n")
