"""The steps of docs/kubernetes.md: install, restart, scale, and turn features on."""

import json
import pathlib

import yaml

from harness import ROOT
from harness.checks import Failure, holds, same, wait_for
from harness.commands import run
from kubernetes import cluster
from kubernetes.cluster import ADDRESS, EXTERNAL_NETWORK, IN_KUBERNETES
from kubernetes.helm import CHART, TIMEOUT_S
from kubernetes.release import Release, refusal, run_printed_steps

pytestmark = IN_KUBERNETES

PRODUCER_WAIT_MAX_S = 2
S3_PORT = 8333


def test_development(release: Release) -> None:
    """One node keeps its records through an uninstallation, and becomes three."""
    release.upgrade(**yaml.safe_load((CHART / "development.yaml").read_text()))
    release.wait_for_pods()
    same(release.shell("id -u"), "1000\n")
    holds(refusal(lambda: release.shell("touch /tmp/file")), "Read-only file system")
    release.create_topic()
    with release.writing():
        holds(release.shell("wget -qO- 127.0.0.1:9480"), "sordini")
    same(len(release.kcat("-G", "readers", "orders", "-obeginning", "-c1", "-q").splitlines()), 1)
    # Helm's own --wait can fail at once while the StatefulSet is terminating.
    release.helm("uninstall", "sordini", "--cascade=foreground")
    wait_for(lambda: same(release.get("statefulsets")["items"], []))
    release.upgrade()
    release.wait_for_pods()
    release.check_records()

    run_printed_steps(refusal(lambda: release.upgrade(voters=3)))
    release.upgrade(voters=3)
    release.wait_for_pods()
    wait_for(lambda: release.tool("topics --alter --topic '.*' --replication-factor 3"))
    holds(release.tool("topics --describe --topic orders"), "ReplicationFactor: 3")
    release.check_records()
    holds(refusal(lambda: release.upgrade(voters=1)), "that number is fixed")


def test_rolling_restart(release: Release) -> None:
    """Each pod gets a new address, which DNS gives only after 30 seconds. The producer hardly notices."""
    release.upgrade()
    release.wait_for_pods()
    release.create_topic()
    with release.writing():
        release.upgrade(config={"leader.imbalance.check.interval.seconds": 5})
        release.wait_for_pods()
        # Now elections of preferred leaders fall into the restarts too.
        release.kubectl("rollout", "restart", "statefulset/sordini")
        release.wait_for_pods()
    holds(release.tool("configs --describe --all --broker 1"), "leader.imbalance.check.interval.seconds=5")
    if PRODUCER_WAIT_MAX_S < (waited := release.check_records()):
        raise Failure(f"the producer has waited for {waited} s")


def test_lost_volume(release: Release) -> None:
    """A pod with an empty volume is not ready until it has copied the records. No other pod can be evicted meanwhile."""
    release.upgrade()
    release.wait_for_pods()
    release.create_topic()
    release.create_topic("bulk", "--partitions 1")
    release.kcat("-t", "bulk", "-P", input=f"{'x' * 100_000}\n" * 300)
    cluster_id = release.tool("cluster cluster-id")
    same("5L6g3nShT-eMCtK--X86sw" in cluster_id, False)
    # The throttle lets one fetch of 1 MiB pass in 11 seconds, so the copy takes longer than any wait of this test.
    release.tool("configs --topic bulk --alter --add-config 'follower.replication.throttled.replicas=*'")
    release.tool("configs --broker-defaults --alter --add-config follower.replication.throttled.rate=1")
    with release.writing():
        # This node has chosen the cluster's id.
        release.kubectl("delete", "pvc", "data-sordini-0", "--wait=false")
        release.kubectl("delete", "pod", "sordini-0")
        wait_for(lambda: holds(release.kubectl("logs", "sordini-0"), "the broker is not in the ISR of 1 partition"), TIMEOUT_S)
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "sordini-1"}})
        path = f"/api/v1/namespaces/{release.namespace}/pods/sordini-1/eviction"
        holds(refusal(lambda: release.kubectl("create", "--raw", path, "-f", "-", input=eviction)), "disruption budget")
        holds(refusal(lambda: release.shell("wget -qO- 127.0.0.1:9404/health/restart", 1)), "503")
        release.tool("configs --topic bulk --alter --delete-config follower.replication.throttled.replicas")
        release.wait_for_pods()
        same(30_000_000 < int(release.shell("cat /var/lib/kafka/data/logs/bulk-0/*.log | wc -c")), True)
        wait_for(lambda: release.kubectl("create", "--raw", path, "-f", "-", input=eviction))
        release.wait_for_pods()
    same(release.tool("cluster cluster-id"), cluster_id)
    release.check_records()


def test_scaling(release: Release) -> None:
    """New brokers get replicas, and lose them before their pods go. If they cannot, nothing changes."""
    def has_share(*ids: int) -> None:
        counts = release.replica_counts()
        same({id: 0 < count for id, count in counts.items()}, dict.fromkeys(ids, True))
        holds(release.tool("balance --describe"), "No move is in progress")

    def pod_ids() -> set[str]:
        return {pod["metadata"]["uid"] for pod in release.get("pods", "-l", "app.kubernetes.io/name=sordini")["items"]}

    release.upgrade()
    release.wait_for_pods()
    release.create_topic(options="--partitions 10")
    voters = pod_ids()
    with release.writing():
        release.upgrade(extraBrokers=2)
        release.wait_for_pods()
        wait_for(lambda: has_share(0, 1, 2, 3, 4), TIMEOUT_S)

        # One broker could go, but not both.
        release.create_topic("wide", "--replication-factor 4")
        pods = pod_ids()
        holds(refusal(lambda: release.upgrade(extraBrokers=0)), "wide")
        same(pod_ids(), pods)
        same("decommission" in release.tool("balance --describe"), False)
        release.tool("topics --delete --topic wide")

        release.upgrade(extraBrokers=0)
        release.wait_for_pods()
        wait_for(lambda: has_share(0, 1, 2))
        # The broker returns on its old volume.
        release.upgrade(extraBrokers=1)
        release.wait_for_pods()
        wait_for(lambda: has_share(0, 1, 2, 3), TIMEOUT_S)
        release.helm("rollback", "sordini", "1")
        release.wait_for_pods()
        wait_for(lambda: has_share(0, 1, 2))
    same(pod_ids(), voters)
    same(release.tool("topics --describe --under-replicated-partitions"), "")
    # A broker that leads before DNS has its new address costs up to 30 s.
    same(release.check_records() < 10, True)


def test_repair(release: Release) -> None:
    """An upgrade works while no broker runs."""
    release.upgrade(voters=1, config={"num.partitions": "many"})
    wait_for(lambda: holds(json.dumps(release.get("pod", "sordini-0")["status"]), "Invalid value many"), TIMEOUT_S)
    release.upgrade(config={})
    release.kubectl("delete", "pod", "sordini-0")
    release.wait_for_pods()


def test_load_balancers(release: Release) -> None:
    """Each pod waits for the address of its load balancer, and advertises it with its zone. The test assigns the addresses."""
    run("kubectl", "label", "--overwrite", "node/node", "topology.kubernetes.io/zone=east-1")
    release.upgrade(external={"type": "LoadBalancer", "allowAnonymous": True}, rack={"enabled": True})
    wait_for(lambda: holds(release.kubectl("logs", "sordini-0", "-c", "configure"), "waiting for an address"))
    for index in range(3):
        status = {"status": {"loadBalancer": {"ingress": [{"ip": f"{EXTERNAL_NETWORK}.{10 + index}"}]}}}
        release.kubectl("patch", "service", f"sordini-{index}-external", "--subresource=status", "--patch", json.dumps(status))
    release.wait_for_pods()
    release.create_topic()
    same(release.tool("cluster list-endpoints").count("east-1"), 3)
    holds(refusal(lambda: release.shell("ls /var/run/secrets/kubernetes.io")), "No such file")
    release.client["bootstrap.servers"] = f"{EXTERNAL_NETWORK}.10:9094"
    with release.writing():
        for index in range(3):
            holds(release.kcat("-L"), f"broker {index} at {EXTERNAL_NETWORK}.{10 + index}:9094")
    release.check_records()


def test_tiered_storage(release: Release) -> None:
    """Records go to an S3 server with the keys of a Secret, leave the disk, and are read back."""
    log = pathlib.Path("seaweedfs.log")
    server = cluster.daemon(str(ROOT / "scripts/seaweedfs"), "run", "s3", str(S3_PORT))
    # The server listens only on loopback.
    pathlib.Path("/proc/sys/net/ipv4/conf/all/route_localnet").write_text("1")
    run("nft", f"table ip s3 {{ chain in {{ type nat hook prerouting priority -150; tcp dport {S3_PORT} dnat to 127.0.0.1; }}; }}")
    try:
        wait_for(lambda: holds(log.read_text(), "ready"))
        release.secret("bucket", {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "testtest"})
        store = {"s3.bucket.name": "tiered", "s3.endpoint.url": f"http://{ADDRESS}:{S3_PORT}"}
        release.upgrade(tieredStorage={"enabled": True, "config": store, "secretName": "bucket"},
                        config={"remote.log.manager.task.interval.ms": 1000, "log.retention.check.interval.ms": 1000})
        release.wait_for_pods()
        release.create_topic(options="--config remote.storage.enable=true --config local.retention.ms=1000 --config segment.ms=1000")
        with release.writing():
            wait_for(lambda: same(release.tool("get-offsets --topic orders --time earliest-local") == "orders:0:0\n", False), TIMEOUT_S)
        release.check_records()
    finally:
        server.kill()
