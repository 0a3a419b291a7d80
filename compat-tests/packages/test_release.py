#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/python-with-yaml" "$0" "$@"'
"""Runs `make release` with a Docker engine of the tests' own, and installs what it has built. It needs root and an x86-64 machine.

    compat-tests/release DIRECTORY

The engine has no network, so `make package wheel` must have downloaded and compiled for both architectures before.
"""

import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

from containers import engine, starts
from containers.engine import IMAGE, Container, docker, read, write
from containers.helm import HELM, helm, install_helm
from hosts import ROOT, Failure, holds, run, same

EMULATING = starts.HERE / "emulating"
ARCHITECTURES = {"aarch64": "arm64", "x86_64": "amd64"}
BASE = "debian:bookworm-slim"
VERSION, COMMIT = run(str(ROOT / "scripts/with-version"), "printenv", "SORDINI_VERSION", "SORDINI_COMMIT").split()
TAGGED = f"{IMAGE}:{VERSION.replace('+', '-')}"


def main(directory: str, *inside: str) -> int:
    if not inside:
        if why := engine.why_no_engine():
            print(f"SKIPPED, because this machine cannot run a Docker engine: {why}")
            return 0
        install_helm()
        prepared = subprocess.call([EMULATING, "unshare", "--pid", "--fork", "--mount-proc", starts.HERE / "prepare", "arm64"])
        return prepared or subprocess.call([EMULATING, *engine.UNSHARE, *sys.argv, "--inside"])
    out = pathlib.Path(directory).resolve()
    with engine.engine("release"):
        make_release(out)
        files = out / VERSION
        checksums(files)
        chart(files)
        for arch, platform in ARCHITECTURES.items():
            bill_of_materials(files / f"sordini-{VERSION}-linux-{arch}.cdx.json")
            image(files / f"sordini-{VERSION}-linux-{arch}.image.tar.gz", platform)
            package(files / f"sordini_{VERSION}_{platform}.deb", platform)
            print(f"{arch} PASS", flush=True)
    return 0


def make_release(out: pathlib.Path) -> None:
    """A registry has a base image for each platform under one name. Here a wrapper of `docker` moves the name before each build."""
    for platform, name in (("amd64", "debian.tar"), ("arm64", "debian-arm64.tar")):
        # `docker import` would label both with the machine's architecture.
        with tempfile.TemporaryDirectory(dir=engine.CACHE) as context:
            # A user namespace cannot make devices.
            run("tar", "--delete", "--wildcards", "./dev/?*", "--file", shutil.copy(engine.CACHE / name, context))
            pathlib.Path(context, "Dockerfile").write_text(f"FROM scratch\nADD {name} /\nENV PATH={engine.BASE_PATH}\n")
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


def checksums(files: pathlib.Path) -> None:
    checked = run("env", "-C", str(files), "sha256sum", "--check", "SHA256SUMS").splitlines()
    same(sorted(checked), sorted(f"{path.name}: OK" for path in files.iterdir() if path.name != "SHA256SUMS"))


def chart(files: pathlib.Path) -> None:
    """compat-tests/kubernetes installs the chart."""
    holds(helm("template", str(files / f"sordini-{VERSION}.tgz"), values={"image": {"repository": IMAGE}}), TAGGED)


def bill_of_materials(path: pathlib.Path) -> None:
    bill = json.loads(path.read_text())
    same(bill["metadata"]["component"]["version"], VERSION)
    same({"tokio", "rocksdb", "libgssapi", "tikv-jemalloc-sys"} - {it["name"] for it in bill["components"]}, set())


def image(archive: pathlib.Path, platform: str) -> None:
    docker("rmi", "--force", TAGGED)
    docker("load", "--input", str(archive))
    same(docker("inspect", "--format", "{{.Architecture}}", TAGGED).strip(), platform)
    serves_kcat(TAGGED, "-p", "9092:9092")


def package(deb: pathlib.Path, platform: str) -> None:
    """dpkg installs it on Debian, and the unit's command runs as the unit's user. There is no systemd."""
    command = '$(sed -n "s/^ExecStart=//p" /usr/lib/systemd/system/sordini.service)'
    start = f"exec setpriv --reuid sordini --regid sordini --clear-groups {command}"
    # The package listens on loopback, which a published port does not reach. The engine's network is the test's own.
    serves_kcat(f"base:{platform}", "--network", "host", "--volume", f"{deb}:/sordini.deb:ro",
                command=("sh", "-c", f"dpkg --install /sordini.deb && {start}"))


def serves_kcat(name: str, *options: str, command: tuple[str, ...] = ()) -> None:
    docker("tag", name, IMAGE)
    container = Container(*options, command=command).serving()
    holds(container.log(), f"sordini {VERSION} (commit {COMMIT})")
    write("greetings", "hello")
    same(read("greetings"), ["hello"])
    same(container.stop(), 0)
    engine.clean()


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    try:
        sys.exit(main(*sys.argv[1:]))
    except Failure as failure:
        sys.exit(str(failure))
