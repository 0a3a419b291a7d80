"""Checks what the Helm chart renders, and what the compose files publish.

It needs neither Kubernetes nor Docker, and takes the binary $SORDINI to read the settings.
"""

import json
import pathlib
import re
import shutil
import sys
import tempfile
from functools import partial

import pytest
import yaml

from harness import ROOT, SORDINI
from harness.checks import Failure, holds, same
from harness.commands import attempt, clone, run
from kubernetes.cluster import Object
from kubernetes.helm import CHART, MANIFEST, VERSION, helm, install_helm
from kubernetes.release import refusal

# The oldest version that the chart allows, and the newest that has schemas.
KUBERNETES_VERSIONS = ("1.28", "1.37")
# Git's mode of a symbolic link.
LINK = "120000"
IMAGE = {"image": {"repository": "registry.invalid/sordini"}}
EVERYTHING: Object = {
    "extraBrokers": 2, "config": {"log.retention.bytes": 10_000_000_000}, "tls": {"secretName": "tls"},
    "auth": {"enabled": True, "accounts": ["shop"], "superUsers": ["admin"]}, "networkPolicy": {"enabled": True},
    "external": {"type": "LoadBalancer", "annotations": {"hostname": "kafka-{index}"}}, "rack": {"enabled": True},
    "tieredStorage": {"enabled": True, "config": {"s3.bucket.name": "bucket"}, "secretName": "keys"},
    "schemaRegistry": {"enabled": True}, "console": {"service": True}, "persistence": {"storageClass": "fast"},
    "metrics": {name: {"enabled": True} for name in ("serviceMonitor", "prometheusRule", "dashboards")},
    "imagePullSecrets": [{"name": "pull"}], "nodeSelector": {"pool": "kafka"}, "tolerations": [{"operator": "Exists"}],
    "priorityClassName": "high", "podLabels": {"team": "shop"}, "podAnnotations": {"note": "1"}, "extraEnv": [{"name": "A", "value": "1"}],
    "extraVolumes": [{"name": "more", "emptyDir": {}}], "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
}
CUSTOMARY: Object = {
    "nameOverride": "bus", "commonLabels": {"cost": "7"}, "jobs": {"podLabels": {"mesh": "off"}, "podAnnotations": {"inject": "false"}},
    "serviceAccount": {"create": False, "name": "mine"}, "persistence": {"enabled": False},
    "external": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["203.0.113.0/24"]},
}
VARIANTS: list[Object] = [{}, yaml.safe_load((CHART / "development.yaml").read_text()), EVERYTHING, EVERYTHING | CUSTOMARY,
                          {"auth": {"enabled": True}},
                          {"voters": 5, "onePodPerNode": False, "console": {"enabled": False},
                           "external": {"type": "NodePort", "allowAnonymous": True}}]


@pytest.fixture(scope="module", autouse=True)
def installed_helm() -> None:
    install_helm()


def test_lint() -> None:
    for values in VARIANTS:
        helm("lint", "--strict", str(CHART), values=IMAGE | values)
    same(run(str(SORDINI), "--version").split()[1].removesuffix("+dev"), VERSION)


def test_schemas() -> None:
    """The rendered objects and the manifest fit Kubernetes' schemas. A misspelled field or kind does not."""

    def validate(text: str, version: str) -> str:
        """The validator only warns of an unknown kind, so its exit code is not enough."""
        done = attempt(f"{sys.prefix}/bin/kubernetes-validate", "--strict", "--kubernetes-version", version, "-", input=text)
        return "\n".join(line for line in done.stdout.splitlines() if " passed for resource " not in line) + done.stderr

    # The Prometheus Operator's schemas are not among Kubernetes' own.
    objects = {json.dumps(it): it for values in VARIANTS for it in render(values) if "monitoring.coreos.com" not in it["apiVersion"]}
    for version in KUBERNETES_VERSIONS:
        same(validate(yaml.safe_dump_all([*objects.values(), *yaml.safe_load_all(MANIFEST.read_text())]), version), "")
    misspelled = MANIFEST.read_text().replace("readOnlyRootFilesystem", "readOnlyRootFileSystem").replace("Budget", "Budgit")
    errors = validate(misspelled, KUBERNETES_VERSIONS[-1])
    holds(errors, "'readOnlyRootFileSystem' was unexpected")
    holds(errors, "PodDisruptionBudgit")


def test_refusals() -> None:
    cases: list[tuple[Object, str]] = [
        ({"image": {"repository": ""}}, "Set image.repository"),
        ({"voters": 2}, "must be one of 1, 3, 5, 7"),
        ({"extraBroker": 1}, "'extraBroker' not allowed"),
        ({"auth": {"enable": True}}, "'enable' not allowed"),
        ({"auth": {"accounts": ["shop"]}}, "need auth.enabled"),
        ({"config": {"num": {"partitions": 3}}}, "/config/num"),
        ({"config": {"node.id": 1}}, "follows from the pod's index"),
        ({"config": {"ssl.key.password": "secret"}}, "ssl.key.password would be in a ConfigMap"),
        ({"tieredStorage": {"enabled": True, "config": {"aws.secret.access.key": "secret"}}}, "would be in a ConfigMap"),
        ({"tieredStorage": {"enabled": True}}, "needs a bucket"),
        ({"console": {"service": True}}, "every visitor could read"),
        ({"external": {"type": "NodePort"}}, "external.type needs auth.enabled"),
        ({"external": {"type": "LoadBalancer", "allowAnonymous": None}}, "external.type needs auth.enabled"),
        ({"external": {"type": "NodePort", "allowAnonymous": "false"}}, "/external/allowAnonymous"),
        ({"external": {"type": "LoadBalancer", "host": "kafka.example.com"}}, "needs {index}"),
        ({"external": {"type": "NodePort", "loadBalancerSourceRanges": ["203.0.113.0/24"]}}, "needs external.type LoadBalancer"),
        ({"serviceAccount": {"create": False, "annotations": {"role": "a"}}}, "needs serviceAccount.create"),
        ({"commonLabels": {"app.kubernetes.io/name": "a"}}, "The chart sets the label"),
        ({"jobs": {"podLabels": {"app.kubernetes.io/name": "sordini"}}}, "The chart sets the label"),
        ({"enabled": False}, "condition: sordini.enabled"),
    ]
    for values, reason in cases:
        holds(refusal(partial(render, values)), reason)


def test_settings() -> None:
    """The node reads each value as it was written in the values."""
    config = {"log.retention.bytes": 10_000_000_000, "log.cleaner.min.cleanable.ratio": 0.25, "auto.create.topics.enable": False,
              "log.cleanup.policy": ["compact", "delete"], "sordini.balancer.exclude.topics": r"logs\..*", "min.insync.replicas": 3}
    with tempfile.NamedTemporaryFile("w") as file:
        print("node.id=0", "listeners=PLAINTEXT://:9092,CONTROLLER://:9093", sep="\n", file=file)
        print(one("ConfigMap", render({"config": config}))["data"]["server.properties"], file=file, flush=True)
        shown = run(str(SORDINI), "config", file.name)
    for line in ("log.retention.bytes=10000000000", "ratio=0.25", "auto.create.topics.enable=false", "policy=compact,delete",
                 r"exclude.topics=logs\..*", "min.insync.replicas=3"):
        holds(shown, line)


def test_numbers() -> None:
    """Helm reads numbers as floats. Each is written exactly, or refused."""
    for number in (2**63 - 1, 2**53 - 1, -1, 0, str(2**53 + 1)):
        found = properties({"config": {"a": number, "b": [number]}, "tieredStorage": {"enabled": True, "config": {"c": number}}})
        same([found["a"], found["b"], found["rsm.config.storage.c"]], [str(number)] * 3)
    for number in (2**53 + 1, -(2**53) - 1, 2**64):
        holds(refusal(partial(properties, {"config": {"a": number}})), "Put it in quotes")


def test_lists() -> None:
    """A list in `config` keeps the entries that the chart needs."""
    for key, value, wanted in [
        ("super.users", "User:a", "User:a;User:sordini-node;User:admin"),
        ("super.users", ["User:CN=a,O=b", "User:admin2"], "User:CN=a,O=b;User:admin2;User:sordini-node;User:admin"),
        ("super.users", "User:admin; User:sordini-node", "User:admin; User:sordini-node"),
        ("super.users", "", "User:sordini-node;User:admin"),
        ("config.providers", "file,", "file,env"),
        ("listener.name.sasl_plaintext.sasl.enabled.mechanisms", "OAUTHBEARER", "OAUTHBEARER,PLAIN"),
        ("listener.security.protocol.map", "EXTERNAL:SSL", "EXTERNAL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
        ("sordini.console.hosts", "a", "a,sordini-console.shop.svc.cluster.local"),
    ]:
        same(properties({"auth": {"enabled": True, "superUsers": ["admin"]}, "config": {key: value}})[key], wanted)


def test_open_by_name() -> None:
    """Prometheus may scrape a node with accounts. The empty authorizer, which lets a node ignore a cluster's ACLs, reaches the node."""
    same(properties({"auth": {"enabled": True}})["sordini.metrics.listener"], "0.0.0.0:9404")
    same("authorizer.class.name" in properties({}), False)
    same(properties({"config": {"authorizer.class.name": ""}})["authorizer.class.name"], "")


def test_pruning() -> None:
    """The Job may remove all accounts only if the values name none."""
    def variables(auth: Object) -> set[str]:
        objects = render({"extraBrokers": 1, "auth": {"enabled": True} | auth})
        (job,) = (it for it in objects if it["metadata"]["name"] == "sordini-provision")
        return {it["name"] for it in job["spec"]["template"]["spec"]["containers"][0]["env"]} & {"PRUNE", "ALLOW_EMPTY"}

    same(variables({}), {"PRUNE", "ALLOW_EMPTY"})
    same(variables({"accounts": ["shop"]}), {"PRUNE"})
    same(variables({"prune": False}), set())


def test_dependency() -> None:
    """A parent chart turns this one on and off, and can have it twice."""
    with tempfile.TemporaryDirectory() as directory:
        parent = pathlib.Path(directory)
        shutil.copytree(CHART, parent / "charts/sordini")
        dependencies = [{"name": "sordini", "version": "*", "alias": name, "condition": f"{name}.enabled"} for name in ("sordini", "bus")]
        (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "a", "version": "1.0.0", "dependencies": dependencies}))
        on, off = IMAGE | {"enabled": True}, {"enabled": False}
        same(render({"sordini": off, "bus": off}, parent), [])
        same(render({"sordini": on, "bus": off, "global": {"a": 1}}, parent), render({}))
        both = render({"sordini": on, "bus": on | {"nameOverride": "bus"}}, parent)
        same(len({(it["kind"], it["metadata"]["name"]) for it in both}), 2 * len(render({})))


def test_customary_values() -> None:
    """The values that most charts have reach every object that they concern."""
    objects = render(EVERYTHING | CUSTOMARY)
    nodes = one("StatefulSet", objects)["spec"]
    jobs = [it["spec"]["template"] for it in objects if it["kind"] == "Job"]
    pods = [nodes["template"], *jobs]
    same({it["metadata"]["labels"].get("cost") for it in objects + pods}, {"7"})
    same({("sordini-bus" in it["metadata"]["name"], it["metadata"]["labels"]["app.kubernetes.io/name"]) for it in objects}, {(True, "bus")})
    same([(it["metadata"]["labels"]["mesh"], it["metadata"]["annotations"]) for it in jobs], [("off", {"inject": "false"})] * 2)
    same([it for it in objects if it["kind"] == "ServiceAccount"], [])
    same({it["spec"]["serviceAccountName"] for it in pods} | {it["subjects"][0]["name"] for it in objects if "subjects" in it}, {"mine"})
    same(("volumeClaimTemplates" in nodes, {"name": "data", "emptyDir": {}} in nodes["template"]["spec"]["volumes"]), (False, True))
    balancers = [it["spec"] for it in objects if it["metadata"]["name"].endswith("-external")]
    same([it["loadBalancerSourceRanges"] for it in balancers], [["203.0.113.0/24"]] * 5)


def test_installed_releases() -> None:
    """The fields that Kubernetes cannot change stay, whatever the labels. `--reuse-values` lacks the defaults that came after 0.3.0."""
    spec = one("StatefulSet", render({"commonLabels": {"cost": "7"}}))["spec"]
    same(spec["selector"], {"matchLabels": {"app.kubernetes.io/name": "sordini", "app.kubernetes.io/instance": "sordini"}})
    same(spec["volumeClaimTemplates"][0]["metadata"], {"name": "data"})
    auth = {"enabled": True, "nodeSecretName": "node"}
    # A null removes a default.
    absent: Object = {"nameOverride": None, "commonLabels": None, "jobs": None, "waitForPods": None, "persistence": {"enabled": None},
                      "serviceAccount": {"create": None, "name": None}, "auth": auth | {"prune": None},
                      "external": {"allowAnonymous": None}}
    same(render(absent), render({"auth": auth}))


def test_manifest() -> None:
    """The plain manifest has the chart's names, ports, probes, limits and volumes."""
    def essentials(objects: list[Object]) -> Object:
        spec = one("StatefulSet", objects)["spec"]
        pod = spec["template"]["spec"]
        (container,) = pod["containers"]
        services = [(it["metadata"]["name"], it["spec"] | {"selector": None}) for it in objects if it["kind"] == "Service"]
        return {"services": dict(services), "budget": one("PodDisruptionBudget", objects)["spec"]["maxUnavailable"],
                "set": {key: spec[key] for key in ("replicas", "serviceName", "podManagementPolicy", "volumeClaimTemplates")},
                "pod": {key: pod[key] for key in ("securityContext", "terminationGracePeriodSeconds", "enableServiceLinks")},
                "container": {key: container[key] for key in ("image", "ports", "resources", "securityContext", "startupProbe",
                                                               "livenessProbe", "readinessProbe")}}

    same(essentials(list(yaml.safe_load_all(MANIFEST.read_text()))), essentials(render({})))


def test_network_policy() -> None:
    """Only nodes reach the controllers, and an empty list admits nobody."""
    def admitted(values: Object) -> dict[int, list[Object]]:
        ports: dict[int, list[Object]] = {}
        for rule in one("NetworkPolicy", render({"networkPolicy": {"enabled": True} | values}))["spec"]["ingress"]:
            for port in rule["ports"]:
                ports.setdefault(port["port"], []).extend(rule["from"])
        return ports

    nodes, jobs = ({"podSelector": {"matchLabels": {"app.kubernetes.io/name": name, "app.kubernetes.io/instance": "sordini"}}}
                   for name in ("sordini", "sordini-job"))
    same(admitted({"clients": []}), {9092: [nodes, jobs], 9093: [nodes]})
    shop, prometheus = {"podSelector": {"matchLabels": {"app": "shop"}}}, {"namespaceSelector": {"matchLabels": {"name": "monitoring"}}}
    same(admitted({"clients": [shop], "metrics": [prometheus]}),
         {9092: [nodes, jobs, shop], 9093: [nodes], 8081: [shop], 9480: [shop], 9404: [prometheus]})


def test_monitoring() -> None:
    """All alert rules are there, valid, and limited to the Service that the ServiceMonitor scrapes."""
    objects = render(EVERYTHING)
    monitor = one("ServiceMonitor", objects)["spec"]
    labels = monitor["selector"]["matchLabels"].items()
    (service,) = (it for it in objects if it["kind"] == "Service" and labels <= it["metadata"]["labels"].items())
    same(monitor["endpoints"][0]["port"] in [port["name"] for port in service["spec"]["ports"]], True)
    rules = one("PrometheusRule", objects)["spec"]
    with tempfile.NamedTemporaryFile("w") as file:
        print(yaml.safe_dump(rules), file=file, flush=True)
        count = sum(path.read_text().count("- alert:") for path in ROOT.glob("prometheus/*-alerts.yml"))
        holds(run("promtool", "check", "rules", file.name), f"{count} rules found")
    for rule in (rule for group in rules["groups"] for rule in group["rules"]):
        scope = f'namespace="shop",service="{service["metadata"]["name"]}"'
        same({selector.endswith(scope) for selector in re.findall(r"\{(.*?)\}", rule["expr"])}, {True})
    (dashboards,) = (it["data"] for it in objects if it["metadata"]["name"] == "sordini-dashboards")
    same({name: text.strip() for name, text in dashboards.items()},
         {path.name: path.read_text().strip() for path in ROOT.glob("grafana/dashboards/*.json")})


def test_copies() -> None:
    """Helm reads no file outside of a chart, so the chart has copies of the rules and the dashboards."""
    for pattern, directory in (("prometheus/*-alerts.yml", CHART / "prometheus"), ("grafana/dashboards/*.json", CHART / "dashboards")):
        if {it.name: it.read_bytes() for it in ROOT.glob(pattern)} != {it.name: it.read_bytes() for it in directory.iterdir()}:
            raise Failure(f"{directory.relative_to(ROOT)} must have copies of {pattern}, and nothing else")


def test_compose_ports() -> None:
    """The project's own compose files publish every port only on loopback."""
    for pattern in ("docker-compose*.yml", "examples/*/*compose*.yml"):
        ports = [(file, port) for file in ROOT.glob(pattern) for service in yaml.safe_load(file.read_text())["services"].values()
                 for port in service.get("ports", [])]
        if not ports:
            raise Failure(f"no file {pattern} publishes a port")
        for file, port in ports:
            if not str(port).startswith("127.0.0.1:"):
                raise Failure(f"{file.relative_to(ROOT)} publishes {port}, which must begin with 127.0.0.1")


def test_fresh_clone() -> None:
    """A clone for Windows has each file as it was committed, and its chart is complete when it is copied elsewhere."""
    with tempfile.TemporaryDirectory() as directory:
        checkout = clone(f"{directory}/clone")
        git = partial(run, "git", "-C", str(checkout))
        files = [line.split(maxsplit=3) for line in git("ls-files", "--stage").splitlines()]
        hashes = git("hash-object", "--no-filters", "--stdin-paths", input=git("ls-files")).split()
        if changed := [path for (mode, committed, _, path), found in zip(files, hashes, strict=True) if mode == LINK or found != committed]:
            raise Failure(f"{len(changed)} files were converted or are symbolic links, such as {changed[0]}")
        copy = pathlib.Path(directory, "copy")
        shutil.move(checkout / CHART.relative_to(ROOT), copy)
        text = json.dumps(render(EVERYTHING, copy))
        same([part for part in ("NodeIsDown", "sordini.json") if part not in text], [])


def render(values: Object, chart: pathlib.Path = CHART) -> list[Object]:
    text = helm("template", "sordini", str(chart), "--namespace=shop", values=IMAGE | values)
    return [it for it in yaml.safe_load_all(text) if it]


def properties(values: Object) -> dict[str, str]:
    return dict(line.split("=", 1) for line in one("ConfigMap", render(values))["data"]["server.properties"].splitlines())


def one(kind: str, objects: list[Object]) -> Object:
    return next(it for it in objects if it["kind"] == kind)
