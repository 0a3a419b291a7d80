#!/usr/bin/env python3
"""Runs the container image under a real Docker engine, which needs root.

The image is the Dockerfile's last stage around the binary $SORDINI, unless --make is given.
"""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial

from containers import clone, compose, engine, failover, small, starts, volumes
from containers.compose import FILES
from containers.engine import CACHE
from hosts import ROOT, Failure

VOLUME = "/var/lib/kafka/data"
JAVA = ("java", "-cp", f"{CACHE}/java:{CACHE}/java/*", "PassRecord")
PYTHON = (f"{CACHE}/python/bin/python", f"{starts.HERE}/clients/pass_record.py")

SHORT: dict[str, Callable[[], object]] = {
    "no-variables": starts.without_variables,
    "commands": starts.commands,
    "init-scripts": starts.init_scripts,
    "init-container": starts.init_container,
    "signals": starts.signals,
    "volume-at-default": volumes.at_default,
    "volume-above": volumes.above_anonymous,
    "volume-missed": volumes.missed,
    "volume-with-data": volumes.with_data_goes_first,
    "volume-of-root": volumes.of_another_user,
    "small-defaults": small.defaults,
    "single": partial(compose.single, ROOT / "docker-compose.yml", VOLUME),
    "fresh-clone": clone.compose_up,
    "bitnami-jaas": compose.missing_jaas_file,
    "zookeeper-cluster": partial(compose.recreated_cluster, FILES / "zookeeper-cluster.yml", VOLUME, 19092),
    "debezium": partial(compose.single, FILES / "debezium.yml", "/kafka/data/7"),
    "testcontainers-java-apache": partial(starts.testcontainers, *JAVA, "apache"),
    "testcontainers-java-confluent": partial(starts.testcontainers, *JAVA, "confluent"),
    "testcontainers-python": partial(starts.testcontainers, *PYTHON),
    "testcontainers-python-kraft": partial(starts.testcontainers, *PYTHON, "kraft"),
    "testcontainers-go": partial(starts.testcontainers, "testcontainers-go"),
}
TESTS: dict[str, Callable[[], object]] = SHORT | {
    "cluster": partial(compose.cluster, ROOT / "docker-compose.cluster.yml"),
    "console": partial(compose.console, ROOT / "docker-compose.yml"),
    "cluster-console": partial(compose.console, ROOT / "docker-compose.cluster.yml"),
    "mirroring": failover.follow_page,
    "apache-cluster": partial(compose.cluster, FILES / "apache-cluster.yml"),
    "apache": partial(compose.secured, FILES / "apache.yml", VOLUME, "SASL_SSL", "PLAIN"),
    "confluent": partial(compose.secured, FILES / "confluent.yml", VOLUME, "SASL_SSL", "PLAIN"),
    "bitnami": partial(compose.secured, FILES / "bitnami.yml", "/bitnami/kafka/data", "SASL_SSL", "SCRAM-SHA-512"),
    "bitnami-plain": partial(compose.single, FILES / "bitnami-plain.yml", "/bitnami/kafka/data"),
    "wurstmeister": partial(compose.secured, FILES / "wurstmeister.yml", "/kafka/kafka-logs", "SASL_PLAINTEXT", "PLAIN"),
    "strimzi": partial(compose.single, FILES / "strimzi.yml", "/tmp/kafka-logs"),
    "confluent-local": partial(compose.single, FILES / "confluent-local.yml", "/tmp/kraft-combined-logs"),
    "debezium-cluster": partial(compose.recreated_cluster, FILES / "debezium-cluster.yml", "/kafka/data/*", 9092),
    "debezium-zookeeper": partial(compose.recreated_cluster, FILES / "debezium-zookeeper.yml", "/kafka/data/*", 9092),
    "zookeeper-removed": starts.removed_zookeeper,
    "zookeeper-any-order": partial(compose.any_order, 50),
    "zookeeper-from-0": partial(compose.any_order, 5, first_id=0),
    "zookeeper-hostname": compose.hostname_of_docker_host,
    "bitnami-config": compose.mounted_config,
    "debezium-roles": starts.debezium_roles,
    "defaults": starts.defaults,
    "volume-with-id": volumes.with_another_id,
    "folder-of-root": volumes.folder_of_root,
    "volume-of-kafka": volumes.of_apache_kafka,
    "volume-of-zookeeper": volumes.of_zookeeper,
    "exfat": volumes.ignoring_case,
    "telemetry": starts.telemetry,
    "small-many-keys": small.many_keys,
    "small-large-record": small.large_record,
    "small-full-journals": small.full_journals,
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tests", nargs="*", metavar="TEST", help=" ".join(TESTS))
    parser.add_argument("--short", action="store_true", help="only the tests up to those of Testcontainers")
    parser.add_argument("--make", action="store_true", help="build the image by `make image`, and let Compose compile in fresh-clone")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    names = options.tests or list(SHORT if options.short else TESTS)
    if unknown := set(names) - set(TESTS):
        parser.error(f"there is no test {min(unknown)}")

    if not options.inside:
        if why := engine.why_no_engine():
            print(f"SKIPPED, because this machine cannot run a Docker engine: {why}")
            return 0
        parts = ["rust"] * options.make + ["kafka"] * ("volume-of-kafka" in names)
        return subprocess.call([starts.HERE / "prepare", *parts]) or subprocess.call([*engine.UNSHARE, *sys.argv, "--inside"])
    with engine.engine():
        if options.make:
            engine.build_by_make()
        else:
            engine.build_around_binary()
            if "fresh-clone" in names:
                engine.stub_compiler()
        failed = [name for name in names if not passes(name)]
    return 1 if failed else 0


def passes(name: str) -> bool:
    """Runs a test in an empty directory. If it fails, the ends of its containers' logs are shown."""
    began, has_passed = time.monotonic(), True
    with tempfile.TemporaryDirectory(prefix="compat-") as directory, contextlib.chdir(directory):
        os.chmod(directory, 0o755)
        try:
            TESTS[name]()
        except (Failure, subprocess.TimeoutExpired) as failure:
            has_passed = False
            print(str(failure)[-3000:])
            for container in engine.docker("ps", "-a", "--format", "{{.Names}}").split():
                print(f"# {container}", *engine.log_of(container).splitlines()[-15:], sep="\n")
        engine.clean()
    print(f"image {name} sordini {'PASS' if has_passed else 'FAIL'} {time.monotonic() - began:.1f}s", flush=True)
    return has_passed


if __name__ == "__main__":
    sys.exit(main())
