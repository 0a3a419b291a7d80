#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/python-with-yaml" "$0" "$@"'
"""Runs the Helm chart and the plain manifest on a real Kubernetes, which needs root.

The image is the Dockerfile's last stage around the binary $SORDINI.
"""

import argparse
import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable

from containers import changes, cluster, engine, helm, moves, operations, secured
from containers.release import Release
from hosts import ROOT, Failure, attempt

TESTS: dict[str, Callable[[Release], None]] = {
    "development": operations.development,
    "rolling-restart": operations.rolling_restart,
    "lost-volume": operations.lost_volume,
    "scaling": operations.scaling,
    "repair": operations.repair,
    "load-balancers": operations.load_balancers,
    "tiered-storage": operations.tiered_storage,
    "accounts": secured.accounts,
    "removed-account": secured.removed_account,
    "account-secrets": secured.account_secrets,
    "acl-lines": secured.acl_lines,
    "expired-authority": secured.expired_authority,
    "secured-later": changes.secured_later,
    "first-sync": changes.first_sync,
    "second-upgrade": changes.second_upgrade,
    "pod-down": changes.pod_down,
    "rendered": changes.rendered,
    "larger-volumes": changes.larger_volumes,
    "refused-rollback": changes.refused_rollback,
    "no-volumes": changes.no_volumes,
    "from-manifest": moves.from_manifest,
    "from-bitnami": moves.from_bitnami,
    "from-strimzi": moves.from_strimzi,
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tests", nargs="*", metavar="TEST", help=" ".join(TESTS))
    parser.add_argument("--chart", type=pathlib.Path, default=helm.CHART, help="a packaged chart, in place of the checkout's")
    parser.add_argument("--stage", choices=["images", "tests"], help=argparse.SUPPRESS)
    options = parser.parse_args()
    names, chart = options.tests or list(TESTS), options.chart.resolve()
    if unknown := set(names) - set(TESTS):
        parser.error(f"there is no test {min(unknown)}")

    if options.stage == "images":
        # Between two releases, a packaged chart names another tag than the plain manifest.
        cluster.save_images({helm.VERSION, helm.image_tag(chart)})
        return 0
    if options.stage == "tests":
        cluster.start()
        return 1 if [name for name in names if not passes(name, chart)] else 0
    if why := cluster.why_no_cluster():
        print(f"SKIPPED, because this machine cannot run Kubernetes: {why}")
        return 0
    helm.install_helm()
    subprocess.run([ROOT / "compat-tests/containers/prepare", "kubernetes", "kafka"], check=True)
    script = [os.path.abspath(sys.argv[0]), f"--chart={chart}", *names]
    with tempfile.TemporaryDirectory(prefix="compat-") as directory, contextlib.chdir(directory):
        # Docker's daemon leaves firewall rules in its network namespace, so Kubernetes gets another.
        return subprocess.call([*engine.UNSHARE, *script, "--stage=images"]) or cluster.call_in_namespaces([*script, "--stage=tests"])


def passes(name: str, chart: pathlib.Path) -> bool:
    """Runs a test in a namespace of its name. If it fails, its pods and the ends of their logs are shown."""
    began, has_passed, release = time.monotonic(), True, Release(name, chart)
    try:
        TESTS[name](release)
    except (Failure, subprocess.TimeoutExpired):
        has_passed = False
        print(traceback.format_exc()[-4000:], release.kubectl("get", "pods", "--output=wide"), sep="\n")
        for pod in release.kubectl("get", "pods", "--output=name").split():
            print(f"# {pod}", attempt("kubectl", "--namespace", name, "logs", pod, "--all-containers", "--tail=15").stdout, sep="\n")
    # Without its grace period, so that no node waits for the others.
    release.kubectl("delete", "statefulsets,jobs,services", "--all")
    release.kubectl("delete", "pods", "--all", "--now")
    print(f"kubernetes {name} sordini {'PASS' if has_passed else 'FAIL'} {time.monotonic() - began:.1f}s", flush=True)
    return has_passed


if __name__ == "__main__":
    sys.exit(main())
