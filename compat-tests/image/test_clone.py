"""A fresh clone with the defaults of Git for Windows. It has the last commit, and no uncommitted changes."""

import json
import pathlib
import subprocess
from functools import partial

import pytest

from harness.checks import Failure, holds, same, wait_for
from harness.commands import clone, output
from image.compose import addresses, compose
from image.engine import IMAGE, IN_ENGINE, clean, docker, kcat, stub_compiler

pytestmark = IN_ENGINE


@pytest.mark.short
def test_compose_up(pytestconfig: pytest.Config) -> None:
    """Each compose file builds the missing image, and starts its brokers. The other services would need a registry."""
    if not pytestconfig.option.make:
        stub_compiler()
    kept = f"{IMAGE}:kept"
    docker("tag", IMAGE, kept)
    try:
        for file in sorted(clone("clone").glob("docker-compose*.yml")):
            docker("rmi", IMAGE)
            start_brokers(file)
            clean()
    finally:
        docker("tag", kept, IMAGE)
        docker("rmi", kept)


def start_brokers(file: pathlib.Path) -> None:
    services = json.loads(compose("-f", str(file), "config", "--format", "json"))["services"]
    brokers = {name: service for name, service in services.items() if service["image"] == IMAGE}
    # This engine shows neither mistake: it reaches no registry, and its image store lets two builds write one name.
    same({service.get("pull_policy") for service in brokers.values()}, {"never"})
    if 1 < sum("build" in service for service in brokers.values()):
        raise Failure(f"{file} builds the image more than once")
    command = ["docker-compose", "-f", str(file), "up", "--detach", "--no-deps", *brokers]
    # Without a timeout, because the build may compile the broker.
    output(command, subprocess.run(command, input="", text=True, capture_output=True, check=False))
    client = partial(kcat, servers=addresses(brokers))
    wait_for(lambda: holds(client("-L"), f" {len(brokers)} brokers"))
    client("-t", "orders", "-P", input="hello\n")
    same(client("-t", "orders", "-C", "-c", "1"), "hello\n")
