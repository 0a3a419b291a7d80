"""A Docker engine of the tests' own, and the image in it.

The engine and the tests share namespaces for the network, mounts and processes. The network has no way out, so tests can publish
fixed ports, and nothing is pulled: the base images are stand-ins that `prepare` makes. All containers end with the tests.
"""

import contextlib
import os
import pathlib
import re
import subprocess
import tempfile
from collections.abc import Iterator

import pytest

import harness
from harness import PATIENCE_S, ROOT, SORDINI, SYSTEM_PATH, TESTS
from harness.checks import Ended, holds, wait_for
from harness.commands import attempt, run

CACHE = harness.CACHE / "containers"
IMAGE = "sordini"
RUST_IMAGE = "rust:1-bookworm"
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
CONTROL_GROUP = "sordini-compat"


def skip_without_engine() -> None:
    if why := "Docker's daemon needs root" if os.geteuid() else attempt(*UNSHARE, "true").stderr.strip():
        pytest.skip(f"this machine cannot run a Docker engine: {why}")


@contextlib.contextmanager
def namespaces(config: pytest.Config, items: list[pytest.Item]) -> Iterator[list[str]]:
    skip_without_engine()
    parts = ["rust"] * config.option.make + ["kafka"] * any(item.name == "test_of_apache_kafka" for item in items)
    subprocess.run([TESTS / "image/prepare", *parts], check=True)
    yield UNSHARE


# The tests of the image have these marks. The fixture is in conftest.py.
IN_ENGINE = [pytest.mark.inside.with_args(namespaces), pytest.mark.usefixtures("empty_engine")]


@contextlib.contextmanager
def engine(name: str = "data") -> Iterator[None]:
    """Runs the daemon, with its images in the directory `name`. The caller is in the namespaces of `UNSHARE`."""
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    os.environ |= {"DOCKER_HOST": "unix:///run/docker.sock", "DOCKER_CONFIG": "/run/client", "DOCKER_BUILDKIT": "1",
                   "PATH": f"{CACHE}/bin:{os.environ['PATH']}:/usr/sbin"}
    pathlib.Path("/run/daemon.json").write_text("{}")
    with (CACHE / "dockerd.log").open("w") as log:
        daemon = subprocess.Popen(["dockerd", "--config-file", "/run/daemon.json", "--data-root", CACHE / name,
                                   "--cgroup-parent", CONTROL_GROUP], stdout=log, stderr=log)
    try:
        wait_for(lambda: docker("info"))
        clean()
        yield
    finally:
        daemon.terminate()
        daemon.wait()
        for pattern in (f"*/{CONTROL_GROUP}", CONTROL_GROUP):
            for group in pathlib.Path("/sys/fs/cgroup").glob(pattern):
                with contextlib.suppress(OSError):
                    group.rmdir()


def clean() -> None:
    """Removes all containers, volumes and networks."""
    if containers := docker("ps", "-aq").split():
        docker("rm", "-fv", *containers)
    if volumes := docker("volume", "ls", "-q").split():
        docker("volume", "rm", *volumes)
    docker("network", "prune", "-f")


def build_around_binary() -> None:
    """Builds the Dockerfile with `SORDINI` in the place of its first stage."""
    import_base("debian", "debian:bookworm-slim")
    with tempfile.NamedTemporaryFile() as binary:
        run("strip", "-o", binary.name, str(SORDINI))
        subprocess.run([ROOT / "packaging/image", binary.name, os.devnull, "--quiet", "-t", IMAGE], check=True, stdout=subprocess.DEVNULL)


def stub_compiler() -> None:
    """Lets later builds of the whole Dockerfile take the binary of the present image."""
    docker("build", "--quiet", "-t", RUST_IMAGE, "-", input=pathlib.Path(__file__).with_name("no-compiler.Dockerfile").read_text())


def build_by_make() -> None:
    import_base("debian", "debian:bookworm-slim")
    import_base("rust", RUST_IMAGE, "-c", "ENV CARGO_HOME=/usr/local/cargo")
    subprocess.run(["make", "-C", ROOT, "image"], check=True)


def import_base(name: str, image: str, *options: str) -> None:
    subprocess.run(["docker", "import", "-c", f"ENV PATH={SYSTEM_PATH}", *options, CACHE / f"{name}.tar", image],
                   check=True, stdout=subprocess.DEVNULL)
    docker("image", "prune", "-f")


class Container:
    """A container of the image. `options` are those of `docker run`."""

    def __init__(self, *options: str, command: tuple[str, ...] = ()) -> None:
        self.id = docker("run", "-d", *options, IMAGE, *command).strip()

    def serving(self) -> Container:
        self.wait_for_log("Kafka Server started")
        return self

    def wait_for_log(self, text: str, timeout_s: float = PATIENCE_S) -> None:
        def check() -> None:
            if self.inspect(".State.Running") != "true":
                raise Ended(f"the container has ended with {self.inspect('.State.ExitCode')}")
            holds(self.log(), text)
        wait_for(check, timeout_s)

    def exec(self, command: str, input: str = "") -> str:
        return docker("exec", "-i", self.id, "bash", "-c", command, input=input)

    def log(self) -> str:
        return log_of(self.id)

    def inspect(self, field: str) -> str:
        return docker("inspect", "-f", f"{{{{{field}}}}}", self.id).strip()

    def exit_code(self) -> int:
        return int(docker("wait", self.id))

    def stop(self, signal: str = "TERM") -> int:
        docker("kill", "-s", signal, self.id)
        return self.exit_code()

    def peak_mib(self) -> int:
        return int(re.findall(r"VmHWM:\s*(\d+)", self.exec("cat /proc/1/status"))[0]) // 1024


def docker(*arguments: str, input: str = "") -> str:
    return run("docker", *arguments, input=input)


def log_of(container: str) -> str:
    done = attempt("docker", "logs", container)
    return done.stderr + done.stdout


def kcat(*arguments: str, input: str = "", servers: str = "localhost:9092") -> str:
    """A client on the host, which reaches containers by their published ports."""
    return run("kcat", "-b", servers, "-Xbroker.address.family=v4", *arguments, input=input)


def write(topic: str, *values: str) -> None:
    kcat("-t", topic, "-P", input="".join(f"{value}\n" for value in values))


def read(topic: str) -> list[str]:
    return kcat("-t", topic, "-C", "-e", "-q").splitlines()
