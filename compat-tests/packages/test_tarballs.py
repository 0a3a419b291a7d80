"""The tarballs that `make package` has written into the directory of --packages. A binary for another architecture runs under QEMU."""

import contextlib
import os
import pathlib
import re
import subprocess
import tempfile
from collections.abc import Iterator

import pytest

from harness import PATIENCE_S, ROOT
from harness.checks import Ended, Failure, holds, same, wait_for
from harness.commands import run

ADDRESS = f"127.0.0.1:{os.environ.get('COMPAT_PORT', '21300')}"
CONTROLLER = f"127.0.0.1:{int(ADDRESS.split(':')[1]) + 1}"
NOBODY = 65534
# The released directories have ACLs, so a node does not open them without an authorizer.
AUTHORIZER = ("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
# RHEL 9 and Amazon Linux 2023 have these.
GLIBC_MAX = (2, 34)
LIBRARIES = re.compile(r"libc\.so\.6|libm\.so\.6|libgcc_s\.so\.1|libgssapi_krb5\.so\.2|ld-linux-.*")
GCC_MAX = (11,)
# The oldest kinds of processor. QEMU 7.2 maps only a part of the loader's last page of 64 KiB, and its SVE instructions fault there.
CPUS = {"aarch64": "cortex-a72", "x86_64": "Nehalem"}


class UnpackedNode:
    """The binary with the tarball's configuration. Root runs it as another user, but the emulator needs root's build directory."""

    def __init__(self, program: list[str], configuration: pathlib.Path, is_emulated: bool) -> None:
        self.program, self.configuration = program, configuration
        self.user = NOBODY if os.geteuid() == 0 and not is_emulated else None

    @contextlib.contextmanager
    def running(self, home: pathlib.Path, *settings: str) -> Iterator[None]:
        """The data is in `home/data`. The node must stop cleanly."""
        own = (f"log.dirs={home}/data", f"listeners=PLAINTEXT://{ADDRESS}", f"advertised.listeners=PLAINTEXT://{ADDRESS}",
               "sordini.metrics.listener=", "sordini.console.listener=")
        overrides = [word for setting in (*own, *settings) for word in ("--override", setting)]
        if self.user:
            run("chown", "-R", str(self.user), str(home))
        with tempfile.NamedTemporaryFile("w") as log:
            process = subprocess.Popen([*self.program, self.configuration, *overrides], user=self.user, cwd=home, stdout=log, stderr=log)

            def has_started() -> None:
                if process.poll() is not None:
                    raise Ended(f"the node has exited with {process.returncode}")
                holds(pathlib.Path(log.name).read_text(), "Kafka Server started")

            try:
                wait_for(has_started)
                yield
                process.terminate()
                same(process.wait(PATIENCE_S), 0)
            except BaseException:
                print(pathlib.Path(log.name).read_text())
                raise
            finally:
                process.kill()

    def tool(self, name: str, *arguments: str) -> str:
        return run(*self.program, name, "--bootstrap-server", ADDRESS, *arguments)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Without --packages there are no parameters, so the tests are skipped."""
    directory = metafunc.config.option.packages
    tarballs = [(path, arch) for arch in CPUS for path in directory.glob(f"*-{arch}.tar.gz")] if directory else []
    if directory and not tarballs:
        raise pytest.UsageError(f"{directory} has no tarball")
    if "node" in metafunc.fixturenames:
        metafunc.parametrize(("tarball", "arch", "page_size"), [
            pytest.param(path, arch, size, id=f"{arch}-pages-of-{size >> 10}-KiB") for path, arch in tarballs for size in page_sizes(arch)])
    else:
        metafunc.parametrize("tarball", [pytest.param(path, id=arch) for path, arch in tarballs])


def page_sizes(arch: str) -> tuple[int, ...]:
    return (4 << 10, 16 << 10, 64 << 10) if arch == "aarch64" != os.uname().machine else (os.sysconf("SC_PAGE_SIZE"),)


@pytest.fixture
def unpacked(tarball: pathlib.Path) -> Iterator[pathlib.Path]:
    with scratch() as directory:
        run("tar", "-C", str(directory), "--strip-components=1", "-xzf", str(tarball))
        yield directory


@pytest.fixture
def node(unpacked: pathlib.Path, arch: str, page_size: int, monkeypatch: pytest.MonkeyPatch) -> UnpackedNode:
    monkeypatch.setenv("QEMU_PAGESIZE", str(page_size))
    monkeypatch.setenv("QEMU_CPU", CPUS[arch])
    is_emulated = arch != os.uname().machine
    program = [str(ROOT / "scripts/emulate"), arch] * is_emulated + [str(unpacked / "sordini")]
    return UnpackedNode(program, unpacked / "server.properties", is_emulated)


def test_needs_only_what_rhel_9_has(unpacked: pathlib.Path) -> None:
    binary = unpacked / "sordini"
    needs = run("readelf", "--wide", "--dynamic", "--version-info", str(binary))
    same([name for name in re.findall(r"Shared library: \[(.*)]", needs) if not LIBRARIES.fullmatch(name)], [])
    versions = re.findall(r"Name: (GLIBC|GCC)_(\S+)", needs)
    same({library for library, _ in versions}, {"GLIBC", "GCC"})
    for library, version in versions:
        if tuple(map(int, version.split("."))) > (GLIBC_MAX if library == "GLIBC" else GCC_MAX):
            raise Failure(f"the binary needs {library}_{version}")
    # A kernel cannot map segments that are aligned to less than its pages.
    if "AArch64" in run("readelf", "--file-header", str(binary)):
        same(set(re.findall(r"LOAD.* (0x\w+)\n", run("readelf", "--wide", "--segments", str(binary)))), {"0x10000"})


def test_credits_what_is_linked(unpacked: pathlib.Path) -> None:
    notices = (unpacked / "NOTICES").read_text()
    for part in ("\ntokio 1.", "\nrocksdb 7.8", "\nlibstdc++ 12", "\nuplot 1.", "Jason Evans", "Leon Sorokin"):
        if part not in notices:
            raise Failure(f"NOTICES lacks {part!r}")


def test_has_the_rules_and_dashboards(unpacked: pathlib.Path) -> None:
    for path in (*ROOT.glob("prometheus/*-alerts.yml"), *ROOT.glob("grafana/dashboards/*")):
        run("cmp", str(path), str(unpacked / path.relative_to(ROOT)))


def test_serves_kcat(node: UnpackedNode) -> None:
    codecs = ["none", "gzip", "snappy", "lz4", "zstd"]
    with scratch() as home:
        with node.running(home):
            node.tool("topics", "--create", "--topic", "greetings")
            for codec in codecs:
                write("greetings", [codec * 100], "-z", codec)
        with node.running(home):
            same(read("greetings"), [codec * 100 for codec in codecs])


def test_opens_released_data(node: UnpackedNode) -> None:
    """tests/released/fill.py has written these records."""
    orders = [f"{codec} order {i} é漢" for codec in ("none", "gzip", "snappy", "lz4", "zstd") for i in range(300)]
    committed = [f"committed {transaction}.{i}" for transaction in (0, 2, 4) for i in range(12)]
    for archive in released("clean.tar.gz") + released("killed.tar.gz"):
        with scratch(archive) as home, node.running(home, *AUTHORIZER, "log.retention.ms=-1"):
            same(sorted(read("orders")), sorted(orders))
            same(sorted(read("tx")), sorted(committed))


def test_tiers_released_data(node: UnpackedNode) -> None:
    """The first 3,000 records are only in the bucket. The next 1,000 go there too."""
    values = [str(number) for number in range(1, 4001)]
    for archive in released("services.tar.gz"):
        with scratch(archive) as home, node.running(
            home, *AUTHORIZER, "process.roles=broker,controller", "node.id=1", "controller.listener.names=CONTROLLER",
            f"controller.quorum.bootstrap.servers={CONTROLLER}", f"listeners=PLAINTEXT://{ADDRESS},CONTROLLER://{CONTROLLER}",
            "remote.log.storage.system.enable=true", f"rsm.config.storage.root={home}/tier", "remote.log.manager.task.interval.ms=500",
            "log.retention.check.interval.ms=500", "log.initial.task.delay.ms=500",
        ):
            write("history", values[3000:])
            wait_for(lambda: same(node.tool("get-offsets", "--topic", "history", "--time", "earliest-local"), "history:0:4000\n"))
            same(read("history"), values)


def released(name: str) -> list[pathlib.Path]:
    archives = sorted(ROOT.glob(f"tests/released/*/{name}"))
    if not archives:
        raise Failure(f"no release has {name}")
    return archives


@contextlib.contextmanager
def scratch(archive: pathlib.Path | None = None) -> Iterator[pathlib.Path]:
    with tempfile.TemporaryDirectory(prefix="compat-") as directory:
        if archive:
            run("tar", "-C", directory, "-xzf", str(archive))
        os.chmod(directory, 0o755)
        yield pathlib.Path(directory)


def write(topic: str, values: list[str], *options: str) -> None:
    run("kcat", "-b", ADDRESS, "-t", topic, "-P", *options, input="".join(f"{value}\n" for value in values))


def read(topic: str) -> list[str]:
    return run("kcat", "-b", ADDRESS, "-t", topic, "-C", "-e", "-q", "-Xisolation.level=read_committed").splitlines()
