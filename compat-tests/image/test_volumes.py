"""Volumes that other images have written, or that are not of a Linux file system."""

import contextlib
import os
import pathlib
import signal

import pytest

from harness import ROOT
from harness.checks import holds, same, wait_for
from harness.commands import attempt, run
from harness.nodes import Node, start, stop
from image.engine import IMAGE, IN_ENGINE, Container, docker, kcat, read, write

pytestmark = IN_ENGINE

PUBLISHED = ("-p", "9092:9092")
TOPICS = "kafka-topics.sh --bootstrap-server localhost:9092"
OUTSIDE = "is outside of the mounted volumes"


def test_of_apache_kafka(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    """A volume that Apache Kafka has written opens for user 1000 without any variable, and `migrate revert` reads it."""
    volume = pathlib.Path("volume").resolve()
    sample = (ROOT / "packaging/docker/server.properties").read_text()
    kafka = Node(processes, directory, port=9092)
    kafka.properties.write_text(sample.replace("/tmp/kraft-combined-logs", str(volume)))
    start([kafka], "kafka", KAFKA_FORMAT="--standalone")
    wait_for(lambda: kcat("-L"))
    write("orders", "old")
    stop([kafka], signal.SIGTERM)
    same({oct(file.stat().st_mode & 0o777) for file in volume.glob("__cluster_metadata-0/*.checkpoint")}, {"0o400"})
    run("chown", "-R", "1000:1000", str(volume))

    mount = ("-v", f"{volume}:/tmp/kraft-combined-logs")
    broker = Container(*PUBLISHED, *mount).serving()
    write("orders", "new")
    same(read("orders"), ["old", "new"])
    same(broker.stop(), 0)
    docker("run", *mount, IMAGE, "sordini", "migrate", "revert", "/opt/kafka/config/server.properties")


def test_of_zookeeper() -> None:
    """A container inherits the anonymous volume of a broker with ZooKeeper, as by `up -d`. It names the ways out, and erases nothing."""
    meta = "/var/lib/kafka/data/meta.properties"
    old = Container(command=("sh", "-c", f"printf 'version=0\\nbroker.id=1\\ncluster.id=5L6g3nShT-eMCtK--X86sw\\n' >{meta}"))
    same(old.exit_code(), 0)
    broker = Container("--volumes-from", old.id, "-eKAFKA_BROKER_ID=1", "-eKAFKA_ZOOKEEPER_CONNECT=zookeeper:2181")
    same(broker.exit_code(), 4)
    for text in ("To keep the records", "loses all old records", "--renew-anon-volumes"):
        holds(broker.log(), text)
    holds(docker("run", "--volumes-from", old.id, IMAGE, "cat", meta), "version=0")


@pytest.mark.short
def test_at_default() -> None:
    """A volume at another image's default directory outlives the container, with and without other variables."""
    for path, variables in (("/tmp/kafka-logs", ("-e", "KAFKA_NODE_ID=1")), ("/tmp/kraft-combined-logs", ()), ("/kafka/data", ())):
        for values in (["first"], ["first", "second"]):
            broker = Container(*PUBLISHED, *variables, "-v", f"{os.path.basename(path)}:{path}").serving()
            write("orders", values[-1])
            same(read("orders"), values)
            docker("rm", "-fv", broker.id)


@pytest.mark.short
def test_with_data_goes_first() -> None:
    """Further, empty volumes do not hide the records."""
    broker = Container(*PUBLISHED, "-v", "data:/var/lib/kafka/data").serving()
    write("orders", "first")
    broker.stop()
    broker = Container(*PUBLISHED, "-v", "data:/var/lib/kafka/data", "-v", "empty:/tmp/kafka-logs", "-v", "other:/kafka").serving()
    same(read("orders"), ["first"])
    holds(broker.log(), "/var/lib/kafka/data is used, and not /kafka/kafka-logs /tmp/kafka-logs")


@pytest.mark.short
def test_above_anonymous() -> None:
    """A volume at /var/lib/kafka gets the records, although the image's anonymous volume covers its directory `data`."""
    for values in (["first"], ["first", "second"]):
        broker = Container(*PUBLISHED, "-v", "above:/var/lib/kafka").serving()
        write("orders", values[-1])
        same((read("orders"), OUTSIDE in broker.log()), (values, False))
        broker.exec("test -f /var/lib/kafka/logs/meta.properties")
        docker("rm", "-fv", broker.id)

    def chosen(*options: str) -> str:
        return docker("run", "-v", "empty:/var/lib/kafka", *options, IMAGE, "default-log-dir").strip()

    for source in ("named", os.getcwd()):
        same(chosen("-v", f"{source}:/var/lib/kafka/data"), "/var/lib/kafka/data")
    # Compose hands the anonymous volume on to the container that replaces an older one.
    old = Container(command=("touch", "/var/lib/kafka/data/meta.properties"))
    same(old.exit_code(), 0)
    same(chosen("--volumes-from", old.id), "/var/lib/kafka/data")


@pytest.mark.short
def test_missed() -> None:
    """The node warns if its logs are in none of the user's volumes, and the warning's advice keeps the records."""
    settings = Container("-v", f"{os.getcwd()}:/etc/kafka/secrets", "-v", f"{ROOT}/LICENSE:/file").serving()
    same(OUTSIDE in settings.log(), False)
    holds(Container("-v", "unused:/data", "-e", "KAFKA_LOG_DIRS=/tmp/logs").serving().log(), f"/tmp/logs {OUTSIDE} (/data)")
    # The image's anonymous volume covers this directory of the user's volume.
    broker = Container(*PUBLISHED, "-v", "above:/var/lib/kafka", "-e", "KAFKA_LOG_DIRS=/var/lib/kafka/data").serving()
    holds(broker.log(), f"/var/lib/kafka/data {OUTSIDE} (/var/lib/kafka)")
    write("orders", "first")
    broker.stop()
    docker("cp", f"{broker.id}:/var/lib/kafka/data", "saved")
    run("chown", "-R", "1000", "saved")
    broker = Container(*PUBLISHED, "-v", "above:/var/lib/kafka", "-v", f"{os.getcwd()}/saved:/var/lib/kafka/data").serving()
    same((read("orders"), OUTSIDE in broker.log()), (["first"], False))


def test_with_another_id() -> None:
    """A node with data keeps its id and its directory, in spite of Debezium's variables and volume. It can gain a controller's listener."""
    options = (*PUBLISHED, "-v", "data:/var/lib/kafka/data")
    broker = Container(*options).serving()
    write("orders", "first")
    for variables in (("-eNODE_ID=2", "-eHOST_NAME=other"),
                      ("-eKAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093", "-eADVERTISED_HOST_NAME=localhost")):
        broker.stop()
        broker = Container(*options, *variables, "-v", "empty:/kafka/data").serving()
        same(read("orders"), ["first"])


def test_folder_of_root() -> None:
    """Docker creates a missing folder for root. The manual's command gives it to the node."""
    mount = ("-v", f"{os.getcwd()}/data:/kafka/data")
    broker = Container(*mount)
    same(broker.exit_code(), 4)
    holds(broker.log(), "belongs to user 0")
    (command,) = (line for line in (ROOT / "docs/docker.md").read_text().splitlines() if "sordini chown" in line)
    run("sh", "-c", command)
    Container(*mount).serving()


@pytest.mark.short
def test_of_another_user() -> None:
    """wurstmeister/kafka has left two directories that belong to root. The log says which one is used, and what to do."""
    for container in ("1a", "2b"):
        os.makedirs(f"volume/kafka-logs-{container}")
    mount = ("-v", f"{os.getcwd()}/volume:/kafka")
    broker = Container(*mount)
    same(broker.exit_code(), 4)
    holds(broker.log(), "/kafka/kafka-logs-2b is used, and not /kafka/kafka-logs-1a")
    holds(broker.log(), "--user 0")
    Container(*mount, "--user", "0").serving()


def test_ignoring_case() -> None:
    """On exFAT, a topic whose name differs from another one's only in case is refused."""
    run("sh", "-ec", "truncate -s 1G exfat; mkfs.exfat exfat; mkdir volume; mount -t exfat-fuse -o loop,uid=1000 exfat volume")
    try:
        broker = Container(*PUBLISHED, "-v", f"{os.getcwd()}/volume:/var/lib/kafka/data").serving()
        write("INVOICES", "first")
        refused = attempt("docker", "exec", broker.id, *f"{TOPICS} --create --topic invoices".split())
        holds(refused.stdout, "collides with topic INVOICES")
        write("orders", "second")
        broker.exec(f"{TOPICS} --delete --topic orders")
        same(read("INVOICES"), ["first"])
        same(broker.stop(), 0)
    finally:
        run("umount", "--lazy", "volume")
