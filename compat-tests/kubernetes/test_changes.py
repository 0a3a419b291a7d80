"""Changes that a running release cannot simply follow. The tests run the commands that the chart or the manual prints, as they are."""

import json
import pathlib
import re
from functools import partial

from harness import ROOT
from harness.checks import Failure, holds, same, wait_for
from kubernetes.cluster import IN_KUBERNETES
from kubernetes.helm import TIMEOUT_S
from kubernetes.release import SMALL, Release, is_ready, refusal, run_printed_steps, run_script
from kubernetes.test_operations import PRODUCER_WAIT_MAX_S
from kubernetes.test_secured import issue_certificate, log_in

pytestmark = IN_KUBERNETES


def test_secured_later(release: Release) -> None:
    """Accounts are turned on by the printed steps, and off again by a rollback."""
    install_with_records(release)
    release.secret("admin-account", {"username": "admin", "password": "secret"})
    secure = partial(release.upgrade, auth={"enabled": True, "accounts": ["admin-account"], "superUsers": ["admin"]})
    run_printed_steps(refusal(secure))
    secure()
    release.wait_for_pods()
    log_in(release, "admin", "secret")
    release.check_records()

    run_printed_steps(refusal(lambda: release.helm("rollback", "sordini", "1")))
    release.helm("rollback", "sordini", "1")
    release.wait_for_pods()
    release.client = {}
    release.check_records()


def test_first_sync(release: Release) -> None:
    """Argo CD runs the hook of upgrades also before the first sync, when neither the release's Secrets nor its ConfigMap exist."""
    release.values |= {"voters": 1, "auth": {"enabled": True}, "tls": {"secretName": "sordini-tls"}}
    release.kubectl("apply", "-f", "-", input=release.template("--show-only=templates/scale-down.yaml"))
    release.kubectl("wait", "--for=condition=Complete", "job/sordini-scale-down", "--timeout=90s")
    issue_certificate(release, "first")
    release.kubectl("apply", "-f", "-", input=release.template("--no-hooks"))
    release.wait_for_pods()
    release.create_topic()


def test_second_upgrade(release: Release) -> None:
    """An upgrade in the middle of a rollout waits, so no second pod stops."""
    install_with_records(release)
    with release.writing():
        release.upgrade(config={"num.partitions": 2})
        wait_for(lambda: same(is_ready(release.get("pod", "sordini-1")), False), TIMEOUT_S)
        release.upgrade(config={"num.partitions": 3})
        ready = {pod["metadata"]["name"] for pod in release.get("pods")["items"] if is_ready(pod)}
        release.wait_for_pods()
    if PRODUCER_WAIT_MAX_S < (waited := release.check_records()):
        raise Failure(f"the producer has waited for {waited} s")
    same(ready - {"sordini-2"}, {"sordini-0", "sordini-1"})


def test_pod_down(release: Release) -> None:
    """A rollout that is stuck at the last pod can be undone. While another pod is down, only an upgrade that stops none passes."""
    install_with_records(release)
    release.upgrade(resources={"requests": {"cpu": "1000"}})
    wait_for(lambda: same(release.get("pod", "sordini-2")["status"]["phase"], "Pending"))
    release.upgrade(resources={"requests": SMALL})
    release.wait_for_pods()

    release.kubectl("set", "image", "pod/sordini-0", "sordini=registry.invalid/missing")
    wait_for(lambda: same(is_ready(release.get("pod", "sordini-0")), False))
    release.upgrade(networkPolicy={"enabled": True})
    holds(refusal(lambda: release.upgrade(config={"num.partitions": 2})), "sordini-0 is not ready")
    release.upgrade(config={"num.partitions": 2}, waitForPods=False)
    release.kubectl("delete", "pod", "sordini-0")
    release.wait_for_pods()
    release.check_records()


def test_rendered(release: Release) -> None:
    """The manual's script for `helm template` installs, and empties a broker before it removes it."""
    def apply(extra_brokers: int) -> None:
        scripts = re.findall(r"```bash\n(.*?)```", (ROOT / "docs/kubernetes.md").read_text(), re.DOTALL)
        same(len(scripts), 1)
        pathlib.Path("values.yaml").write_text(json.dumps(release.values | {"extraBrokers": extra_brokers}))
        run_script(scripts[0].replace("shop", release.namespace).replace("kubernetes/chart", str(release.chart)))
        release.wait_for_pods()

    release.values["voters"] = 1
    apply(1)
    release.create_topic(options="--replica-assignment 1,1,0")
    release.create_topic("wide", "--replication-factor 2")
    with release.writing():
        holds(refusal(lambda: apply(0)), "wide")
        same(is_ready(release.get("pod", "sordini-1")), True)
        release.tool("topics --delete --topic wide")
        apply(0)
    release.check_records()


def test_larger_volumes(release: Release) -> None:
    """The printed steps ask for larger volumes, and no pod restarts. Changes that would leave the volumes behind have no steps."""
    # The last step removes a broker, which a topic with two replicas would prevent.
    install_with_records(release, voters=1, extraBrokers=1, persistence={"size": "1.5Gi"}, config={"default.replication.factor": 1})
    pod = release.get("pod", "sordini-0")["metadata"]["uid"]
    grow = partial(release.upgrade, persistence={"size": "2.5Gi"})
    run_printed_steps(refusal(grow))
    grow()
    same([claim["spec"]["resources"]["requests"]["storage"] for claim in release.get("pvc")["items"]], ["2560Mi"] * 2)
    release.upgrade()
    holds(refusal(lambda: release.upgrade(persistence={"size": "1Gi"})), "only to new volumes")
    holds(refusal(lambda: release.upgrade(persistence={"size": "2.5Gi", "storageClass": "fast"})), "only to new volumes")
    holds(refusal(lambda: release.upgrade(persistence={"size": "3Gi"}, extraBrokers=0)), "an upgrade of its own")
    for changes in ({"persistence": {"enabled": False}}, {"persistence": {"name": "other"}}, {"headlessServiceName": "other"},
                    {"fullnameOverride": "other"}, {"nameOverride": "other"}, {"nameOverride": "other", "fullnameOverride": "sordini"}):
        holds(refusal(partial(release.upgrade, **changes)), "cannot change")
    same(release.get("pod", "sordini-0")["metadata"]["uid"], pod)

    # A broker is also emptied while the StatefulSet is missing.
    release.kubectl("delete", "statefulset", "sordini", "--cascade=orphan")
    release.upgrade(extraBrokers=0)
    release.wait_for_pods()
    release.check_records()


def test_refused_rollback(release: Release) -> None:
    """Helm leaves a refused rollback pending, which blocks upgrades until the printed step is taken."""
    release.upgrade(voters=1)
    release.upgrade(extraBrokers=1)
    release.wait_for_pods()
    release.create_topic("wide", "--replication-factor 2")
    run_printed_steps(refusal(lambda: release.helm("rollback", "sordini", "1")))
    holds(release.helm("status", "sordini"), "STATUS: deployed")
    release.upgrade()


def test_no_volumes(release: Release) -> None:
    """A release without claims, under another name and the user's service account, takes new labels. No message advises to stop it."""
    release.name = "sordini-bus"
    release.kubectl("create", "serviceaccount", "mine")
    install_with_records(release, nameOverride="bus", persistence={"enabled": False}, serviceAccount={"create": False, "name": "mine"})
    release.upgrade(commonLabels={"team": "shop"})
    release.wait_for_pods()
    same([len(release.get(*what)["items"]) for what in (["pvc"], ["statefulsets,pods", "-l", "team=shop"])], [0, 4])
    message = refusal(lambda: release.upgrade(auth={"enabled": True}))
    holds(message, "would lose all records")
    run_printed_steps(message)
    release.check_records()


def install_with_records(release: Release, **values: object) -> None:
    release.upgrade(**values)
    release.wait_for_pods()
    release.create_topic()
    with release.writing():
        release.kcat("-t", "orders", "-C", "-c100")
