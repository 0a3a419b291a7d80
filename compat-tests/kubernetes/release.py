"""A release of the chart in a namespace of its own, and the clients of a test."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
from collections.abc import Callable, Iterator

from harness import TESTS
from harness.checks import Failure, holds, same, wait_for
from harness.commands import run
from image.engine import CACHE
from kubernetes.cluster import REPOSITORY, Object, apply
from kubernetes.helm import HELM, TIMEOUT_S, helm, run_long

# All pods share one machine with two cores.
SMALL = {"cpu": "10m", "memory": "64Mi"}
ONE_MACHINE: Object = {"image": {"repository": REPOSITORY}, "onePodPerNode": False, "resources": {"requests": SMALL}}
LEDGER = (f"{CACHE}/python/bin/python", f"{TESTS}/kubernetes/ledger.py")


class Release:
    """Its namespace enforces the `restricted` Pod Security Standard."""

    def __init__(self, namespace: str, chart: pathlib.Path) -> None:
        self.namespace, self.name, self.chart = namespace, "sordini", chart
        self.values: Object = dict(ONE_MACHINE)
        # The settings of librdkafka, besides the bootstrap server.
        self.client: dict[str, str] = {}
        self.ledger = pathlib.Path(f"{namespace}.ledger")
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")

    @property
    def bootstrap_server(self) -> str:
        return f"{self.name}.{self.namespace}.svc.cluster.local:9092"

    def helm(self, *arguments: str) -> str:
        return helm("--namespace", self.namespace, *arguments)

    def upgrade(self, *options: str, **changes: object) -> None:
        """Installs or upgrades. The changes hold for later upgrades too, unless this one fails."""
        values = self.values | changes
        helm("--namespace", self.namespace, "upgrade", "--install", "sordini", str(self.chart), *options, values=values)
        self.values = values

    def template(self, *options: str) -> str:
        return helm("--namespace", self.namespace, "template", "sordini", str(self.chart), *options, values=self.values)

    def kubectl(self, *arguments: str, input: str = "") -> str:
        return run_long("kubectl", "--namespace", self.namespace, *arguments, input=input)

    def get(self, *what: str) -> Object:
        found: Object = json.loads(self.kubectl("get", *what, "--output=json"))
        return found

    def secret(self, name: str, data: dict[str, str]) -> None:
        apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": self.namespace}, "stringData": data})

    def wait_for_pods(self) -> None:
        """Returns when the StatefulSet has all of its pods, and each is ready and current."""
        self.kubectl("rollout", "status", f"statefulset/{self.name}", "--timeout=300s")

        def check() -> None:
            count = self.get("statefulset", self.name)["spec"]["replicas"]
            pods = {pod["metadata"]["name"]: pod for pod in self.get("pods")["items"]}
            same(f"{self.name}-{count}" in pods, False)
            same([index for index in range(count) if not is_ready(pods.get(f"{self.name}-{index}"))], [])
        wait_for(check, TIMEOUT_S)

    def shell(self, script: str, index: int = 0, input: str = "") -> str:
        return self.kubectl("exec", "-i", f"{self.name}-{index}", "-c", "sordini", "--", "bash", "-c", script, input=input)

    def tool(self, command: str) -> str:
        """Runs a tool in the first pod. A pod of the plain manifest has no client properties."""
        properties = "$(ls /etc/sordini/client.properties 2>/dev/null | sed 's/^/-c /')"
        return self.shell(f"sordini {command} -b {self.bootstrap_server} --wait {properties}")

    def create_topic(self, name: str = "orders", options: str = "--partitions 6") -> None:
        # A broker may not know yet that the others serve.
        wait_for(lambda: self.tool(f"topics --create --if-not-exists --topic {name} {options}"))

    def replica_counts(self) -> dict[int, int]:
        rows = [line.split() for line in self.tool("balance --describe").splitlines()]
        return {int(row[0]): int(row[3]) for row in rows if row and row[0].isdigit()}

    def client_settings(self) -> list[str]:
        return [f"{key}={value}" for key, value in ({"bootstrap.servers": self.bootstrap_server} | self.client).items()]

    def kcat(self, *arguments: str, input: str = "") -> str:
        return run("kcat", *(f"-X{setting}" for setting in self.client_settings()), *arguments, input=input)

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """A producer writes to the topic `orders` meanwhile."""
        self.ledger.touch()
        size = self.ledger.stat().st_size
        with subprocess.Popen([*LEDGER, "write", "orders", self.ledger, *self.client_settings()], stdin=subprocess.PIPE) as producer:
            wait_for(lambda: holds(self.ledger.read_text()[size:], "acknowledged"))
            yield
        same(producer.returncode, 0)

    def check_records(self) -> float:
        """Each record was acknowledged, and is read once. Returns the longest wait for an acknowledgement, in seconds."""
        counts = json.loads(run_long(*LEDGER, "check", "orders", str(self.ledger), *self.client_settings()))
        print(f"{self.namespace}: {counts}", flush=True)
        same([counts["failed"], counts["lost"], counts["twice"]], [0, 0, 0])
        return float(counts["longest wait in s"])


def is_ready(pod: Object | None) -> bool:
    if not pod or "deletionTimestamp" in pod["metadata"]:
        return False
    return any((condition["type"], condition["status"]) == ("Ready", "True") for condition in pod["status"].get("conditions", []))


def run_printed_steps(message: str) -> None:
    """Runs the commands that a message has in backticks."""
    steps = re.findall(r"`(.+?)`", message)
    if not steps:
        raise Failure(f"there are no steps in {message!r}")
    run_script("\n".join(["set -eo pipefail", *steps]))


def run_script(script: str) -> None:
    run_long("env", f"PATH={HELM.parent}:{os.environ['PATH']}", "bash", "-c", script)


def refusal(step: Callable[[], object]) -> str:
    """The text of a step that must fail."""
    try:
        result = step()
    except Failure as failure:
        return str(failure)
    raise Failure(f"a step that must fail has returned {result!r}")
