"""The Kubernetes of the tests. Its image is the Dockerfile's last stage around the binary $SORDINI."""

import contextlib
import os
from collections.abc import Callable, Iterator

import pytest

from harness.commands import attempt
from kubernetes import cluster
from kubernetes.helm import CHART
from kubernetes.release import Release


@pytest.fixture(scope="session")
def running_cluster() -> Iterator[None]:
    with contextlib.chdir(os.environ["KUBERNETES_HOME"]):
        cluster.start()
        yield


@pytest.fixture
def release(running_cluster: None, request: pytest.FixtureRequest, has_failed: Callable[[], bool]) -> Iterator[Release]:
    """The release has a namespace with the test's name. If the test fails, its pods and the ends of their logs are shown."""
    name = request.node.name.removeprefix("test_").replace("_", "-")
    release = Release(name, request.config.option.chart or CHART)
    yield release
    if has_failed():
        print(release.kubectl("get", "pods", "--output=wide"))
        for pod in release.kubectl("get", "pods", "--output=name").split():
            print(f"# {pod}", attempt("kubectl", "--namespace", name, "logs", pod, "--all-containers", "--tail=15").stdout, sep="\n")
    # The pods get no grace period, so that no node waits for the others.
    release.kubectl("delete", "statefulsets,jobs,services", "--all")
    release.kubectl("delete", "pods", "--all", "--now")
