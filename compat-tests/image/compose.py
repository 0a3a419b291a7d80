"""Runs a compose file with this image in the place of another."""

import json
import os
import pathlib
import shutil
from typing import Any

from harness import ROOT, TESTS
from harness.checks import Failure
from harness.commands import run
from image.engine import IMAGE

FILES = TESTS / "image/compose-files"
REPLACED = (IMAGE, "apache/kafka", "confluentinc/cp-kafka", "confluentinc/confluent-local", "bitnami/kafka", "debezium/kafka",
            "strimzi/kafka", "wurstmeister/kafka")


def up(file: pathlib.Path) -> dict[str, Any]:
    services = load(file)
    compose("up", "--wait")
    return services


def load(file: pathlib.Path) -> dict[str, Any]:
    """Writes ./compose.yaml with those services of the file that have a broker's image, and with ours in its place. Returns them.

    The service `zookeeper` stays too, because a new broker waits for it. Strimzi runs it from the broker's image.
    """
    project = json.loads(compose("-f", str(file), "--project-directory", ".", "config", "--format", "json"))
    services = {name: service for name, service in project["services"].items()
                if name != "zookeeper" and service["image"].split(":")[0] in REPLACED}
    if not services:
        raise Failure(f"{file} has no broker")
    kept = services | ({"zookeeper": zookeeper()} if "zookeeper" in project["services"] else {})
    for service in services.values():
        service["image"] = IMAGE
        service.pop("build", None)
        service["depends_on"] = {name: how for name, how in service.get("depends_on", {}).items() if name in kept}
    pathlib.Path("compose.yaml").write_text(json.dumps(project | {"services": kept}))
    return services


def zookeeper() -> dict[str, Any]:
    """A service that runs ZooKeeper's jars. It has this machine's /usr for Java and its libraries, and no volume."""
    classpath = run(f"{ROOT}/scripts/zookeeper", "classpath").strip()
    java = pathlib.Path(shutil.which("java") or "java").resolve()
    bound = ["/usr", java.parents[1], *pathlib.Path("/etc").glob("java*"), os.path.dirname(classpath)]
    return {"image": "debian:bookworm-slim", "volumes": [f"{path}:{path}:ro" for path in bound],
            "command": [str(java), "-XX:TieredStopAtLevel=1", "-Xmx128m", "-Dzookeeper.admin.enableServer=false", "-cp", classpath,
                        "org.apache.zookeeper.server.ZooKeeperServerMain", "2181", "/tmp/zookeeper"]}


def compose(*arguments: str) -> str:
    return run("docker-compose", "--ansi", "never", "-p", "test", *arguments)


def addresses(services: dict[str, Any]) -> str:
    return ",".join(f"localhost:{service['ports'][0]['published']}" for service in services.values())


def stores(service: str, directory: str, value: str) -> None:
    compose("exec", "-T", service, "sh", "-c", f"grep -q {value} {directory}/orders-*/*.log")


def make_secrets() -> None:
    """The directory that the compose files mount. Its stores are PKCS12 named .jks, as keytool writes them since Java 9."""
    os.mkdir("secrets")
    shutil.copy(FILES / "kafka_server_jaas.conf", "secrets")
    run("sh", "-ec", """
        cd secrets
        echo store-secret >credentials
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kafka -addext subjectAltName=DNS:localhost,DNS:kafka \\
            -keyout kafka.key -out ca.pem
        openssl pkcs12 -export -in ca.pem -inkey kafka.key -passout file:credentials -out kafka.keystore.jks
        openssl pkcs12 -export -in ca.pem -nokeys -passout file:credentials -out kafka.truststore.jks
        chmod -R a+rX .
    """)
