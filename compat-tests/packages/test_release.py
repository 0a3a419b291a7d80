"""Runs `make release` with a Docker engine of the tests' own, and installs what it has built. It needs root and an x86-64 machine.

The release goes into the directory of --packages.
The engine has no network, so `make package wheel` must have downloaded and compiled for both architectures before.
"""

import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
from collections.abc import Iterator

import pytest

from harness import ROOT, SYSTEM_PATH, TESTS
from harness.checks import holds, same
from harness.commands import run
from harness.options import required_path
from image import engine
from image.engine import IMAGE, Container, docker, read, write
from kubernetes.helm import HELM, helm, install_helm

EMULATING = str(TESTS / "packages/emulating")
ARCHITECTURES = {"aarch64": "arm64", "x86_64": "amd64"}
BASE = "debian:bookworm-slim"
VERSION, COMMIT = run(str(ROOT / "scripts/with-version"), "printenv", "SORDINI_VERSION", "SORDINI_COMMIT").split()
TAGGED = f"{IMAGE}:{VERSION.replace('+', '-')}"


@contextlib.contextmanager
def emulating(config: pytest.Config, _items: list[pytest.Item]) -> Iterator[list[str]]:
    required_path(config, "--packages")
    engine.skip_without_engine()
    install_helm()
    subprocess.run([EMULATING, "unshare", "--pid", "--fork", "--mount-proc", TESTS / "image/prepare", "arm64"], check=True)
    yield [EMULATING, *engine.UNSHARE]


pytestmark = pytest.mark.inside.with_args(emulating)


@pytest.fixture(scope="module")
def files(pytestconfig: pytest.Config) -> Iterator[pathlib.Path]:
    out = required_path(pytestconfig, "--packages")
    with engine.engine("release"):
        make_release(out)
        yield out / VERSION


def make_release(out: pathlib.Path) -> None:
    """A registry has a base image for each platform under one name. Here a wrapper of `docker` moves the name before each build."""
    for platform, name in (("amd64", "debian.tar"), ("arm64", "debian-arm64.tar")):
        # `docker import` would label both with the machine's architecture.
        with tempfile.TemporaryDirectory(dir=engine.CACHE) as context:
            # A user namespace cannot make devices.
            run("tar", "--delete", "--wildcards", "./dev/?*", "--file", shutil.copy(engine.CACHE / name, context))
            pathlib.Path(context, "Dockerfile").write_text(f"FROM scratch\nADD {name} /\nENV PATH={SYSTEM_PATH}\n")
            subprocess.run(["docker", "build", "--quiet", "--platform", f"linux/{platform}", "-t", f"base:{platform}", context], check=True)
    wrappers = pathlib.Path("/run/wrappers")
    wrappers.mkdir()
    (wrappers / "helm").symlink_to(HELM)
    (wrappers / "docker").write_text(f"""#!/bin/bash
docker={engine.CACHE}/bin/docker
if [[ $* =~ --platform\\ linux/([a-z0-9]+) ]]; then $docker tag "base:${{BASH_REMATCH[1]}}" {BASE}; fi
exec $docker "$@"
""")
    (wrappers / "docker").chmod(0o755)
    variables = {"PATH": f"{wrappers}:{os.environ['PATH']}", "CARGO_NET_OFFLINE": "true"}
    subprocess.run(["make", "-C", ROOT, "release", f"PACKAGES={out}"], env=os.environ | variables, check=True)


def test_checksums(files: pathlib.Path) -> None:
    checked = run("env", "-C", str(files), "sha256sum", "--check", "SHA256SUMS").splitlines()
    same(sorted(checked), sorted(f"{path.name}: OK" for path in files.iterdir() if path.name != "SHA256SUMS"))


def test_chart(files: pathlib.Path) -> None:
    """The tests in kubernetes/ install the chart."""
    holds(helm("template", str(files / f"sordini-{VERSION}.tgz"), values={"image": {"repository": IMAGE}}), TAGGED)


@pytest.mark.parametrize("arch", ARCHITECTURES)
def test_bill_of_materials(files: pathlib.Path, arch: str) -> None:
    bill = json.loads((files / f"sordini-{VERSION}-linux-{arch}.cdx.json").read_text())
    same(bill["metadata"]["component"]["version"], VERSION)
    same({"tokio", "rocksdb", "libgssapi", "tikv-jemalloc-sys"} - {it["name"] for it in bill["components"]}, set())


@pytest.mark.parametrize("arch", ARCHITECTURES)
def test_image(files: pathlib.Path, arch: str) -> None:
    archive, platform = files / f"sordini-{VERSION}-linux-{arch}.image.tar.gz", ARCHITECTURES[arch]
    docker("rmi", "--force", TAGGED)
    docker("load", "--input", str(archive))
    same(docker("inspect", "--format", "{{.Architecture}}", TAGGED).strip(), platform)
    serves_kcat(TAGGED, "-p", "9092:9092")


@pytest.mark.parametrize("platform", ARCHITECTURES.values())
def test_package(files: pathlib.Path, platform: str) -> None:
    """dpkg installs it on Debian, and the unit's command runs as the unit's user. There is no systemd."""
    deb = files / f"sordini_{VERSION}_{platform}.deb"
    command = '$(sed -n "s/^ExecStart=//p" /usr/lib/systemd/system/sordini.service)'
    start = f"exec setpriv --reuid sordini --regid sordini --clear-groups {command}"
    # The package listens on loopback, which a published port does not reach. The engine's network is the test's own.
    serves_kcat(f"base:{platform}", "--network", "host", "--volume", f"{deb}:/sordini.deb:ro",
                command=("sh", "-c", f"dpkg --install /sordini.deb && {start}"))


def serves_kcat(name: str, *options: str, command: tuple[str, ...] = ()) -> None:
    # A test that has failed leaves its container, with the port.
    engine.clean()
    docker("tag", name, IMAGE)
    container = Container(*options, command=command).serving()
    holds(container.log(), f"sordini {VERSION} (commit {COMMIT})")
    write("greetings", "hello")
    same(read("greetings"), ["hello"])
    same(container.stop(), 0)
    engine.clean()
