"""The steps of docs/kubernetes-move.md: the chart takes over the volumes of another installation."""

import contextlib
import copy
import pathlib
import signal
import subprocess

import yaml

from harness import SORDINI
from harness.checks import holds, same, wait_for
from harness.commands import run
from harness.nodes import CLUSTER_ID, JVM, Node, stop
from kubernetes import cluster
from kubernetes.cluster import IN_KUBERNETES, Object
from kubernetes.helm import MANIFEST, TIMEOUT_S
from kubernetes.release import SMALL, Release

pytestmark = IN_KUBERNETES

USER_1001 = {"runAsUser": 1001, "runAsGroup": 1001, "fsGroup": 1001}


def test_from_manifest(release: Release) -> None:
    """The plain manifest runs, with a further broker. The chart replaces its pods one by one, and that broker is removed."""
    objects: list[Object] = list(yaml.safe_load_all(MANIFEST.read_text()))
    pod = objects[-1]["spec"]["template"]["spec"]
    del pod["affinity"]
    pod["containers"][0]["resources"]["requests"] = SMALL
    cluster.apply(*objects, further_broker(objects[-1]), options=("--namespace", release.namespace))
    release.wait_for_pods()
    release.kubectl("rollout", "status", "statefulset/sordini-brokers")
    release.create_topic(options="--partitions 8")
    cluster_id = release.tool("cluster cluster-id")
    with release.writing():
        instance = "app.kubernetes.io/instance=sordini"
        release.kubectl("label", "pods", "-l", "app.kubernetes.io/name=sordini", instance)
        release.kubectl("delete", "statefulset", "sordini", "--cascade=orphan")
        release.upgrade("--take-ownership", "--force-conflicts")
        release.wait_for_pods()
        for index in range(3):
            holds(release.kubectl("logs", f"sordini-{index}", "-c", "configure"), f"node.id={index}")
        release.tool("cluster decommission --id 100")
        release.kubectl("delete", "statefulset", "sordini-brokers")
    same(release.tool("cluster cluster-id"), cluster_id)
    release.check_records()


def further_broker(voters: Object) -> Object:
    brokers = copy.deepcopy(voters)
    brokers["metadata"]["name"] = "sordini-brokers"
    spec = brokers["spec"] = brokers["spec"] | {"replicas": 1, "ordinals": {"start": 100}}
    for labels in (spec["selector"]["matchLabels"], spec["template"]["metadata"]["labels"]):
        labels["app.kubernetes.io/component"] = "broker"
    changes = {"KAFKA_PROCESS_ROLES": "broker", "KAFKA_LISTENERS": "PLAINTEXT://:9092"}
    for variable in spec["template"]["spec"]["containers"][0]["env"]:
        if variable["name"] in changes:
            variable["value"] = changes[variable["name"]]
    return brokers


def test_from_bitnami(release: Release) -> None:
    """Apache Kafka writes the volumes with the names, paths and user of Bitnami's chart, and with a dynamic quorum."""
    release.name = "kafka-controller"
    write_with_kafka(release, "kafka-controller-headless", "data", "data", "CONTROLLER", 9093, is_dynamic=True)
    take_over(release, headlessServiceName="kafka-controller-headless", config={"log.dirs": "/var/lib/kafka/data/data"})


def test_from_strimzi(release: Release) -> None:
    """Apache Kafka writes the volumes with the names, paths and user of Strimzi, and with a static quorum."""
    release.name = "my-cluster-pool"
    write_with_kafka(release, "my-cluster-kafka-brokers", "data-0", "kafka-log{index}", "CONTROLPLANE-9090", 9090, is_dynamic=False)
    take_over(release, persistence={"name": "data-0"}, config={"log.dirs": "/var/lib/kafka/data/kafka-log${env:POD_INDEX}"})


def take_over(release: Release, **values: object) -> None:
    release.upgrade(fullnameOverride=release.name, podSecurityContext=USER_1001, **values)
    release.wait_for_pods()
    same(release.tool("cluster cluster-id").split()[-1], CLUSTER_ID)
    with release.writing():
        holds(release.tool("migrate status"), "Every node runs sordini.")
    release.check_records()


def write_with_kafka(release: Release, service: str, claim: str, log_dir: str, listener: str, port: int, *, is_dynamic: bool) -> None:
    """Runs three nodes beside Kubernetes under their pods' names, writes records, stops them, and leaves their claims."""
    hosts = [f"{release.name}-{index}.{service}.{release.namespace}.svc.cluster.local" for index in range(3)]
    names = pathlib.Path("/etc/hosts")
    before = names.read_text()
    names.write_text(before + "".join(f"127.0.1.{1 + index} {host}\n" for index, host in enumerate(hosts)))
    voters = [f"{index}@{host}:{port}" for index, host in enumerate(hosts)]
    initial = ",".join(f"{voter}:{run(str(SORDINI), 'storage', 'random-uuid').strip()}" for voter in voters)
    quorum = f"bootstrap.servers={hosts[0]}:{port},{hosts[1]}:{port}" if is_dynamic else f"voters={','.join(voters)}"
    variables = {"KAFKA_HEAP": "256m", "KAFKA_JVM": JVM, "KAFKA_FORMAT": f"--initial-controllers {initial}" if is_dynamic else ""}
    disks = [cluster.new_disk() for _ in hosts]
    processes = contextlib.ExitStack()
    nodes = [Node(processes, pathlib.Path(release.namespace), index, port=9094, controller_port=port) for index in range(3)]
    try:
        for index, (host, disk) in enumerate(zip(hosts, disks, strict=True)):
            nodes[index].properties.write_text("\n".join([
                f"node.id={index}", "process.roles=broker,controller", f"controller.quorum.{quorum}",
                f"listeners=INTERNAL://{host}:9094,{listener}://{host}:{port}", "inter.broker.listener.name=INTERNAL",
                f"controller.listener.names={listener}", f"listener.security.protocol.map=INTERNAL:PLAINTEXT,{listener}:PLAINTEXT",
                f"log.dirs={disk}/{log_dir.format(index=index)}", ""]))
            nodes[index].launch("kafka", **variables)
        release.client["bootstrap.servers"] = server = f"{hosts[0]}:9094"
        create = ("topics", "-b", server, "--create", "--if-not-exists", "--topic=orders", "--partitions=6", "--replication-factor=3")
        wait_for(lambda: run(str(SORDINI), *create), TIMEOUT_S)
        with release.writing():
            release.kcat("-t", "orders", "-C", "-c100")
    finally:
        # Kubernetes stops all pods at once, and kills them after their grace period.
        with processes, contextlib.suppress(subprocess.TimeoutExpired):
            stop(nodes, signal.SIGTERM, 30)
        names.write_text(before)
        release.client = {}
    for index, disk in enumerate(disks):
        run("chown", "-R", "1001:1001", str(disk))
        cluster.apply(cluster.volume(disk, claimRef={"namespace": release.namespace, "name": f"{claim}-{release.name}-{index}"}))
