"""The Debian package that `make package` has written into the directory of --packages, under the systemd of Debian 13. It needs root.

Each test boots a fresh system, in namespaces and a control group of its own. That system has no network but its loopback, none of this
machine's disks, and read-only kernel settings.
"""

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator

import pytest

from harness import PATIENCE_S, ROOT, SYSTEM_PATH
from harness.checks import Failure, holds, same, wait_for
from harness.commands import attempt, output, run
from harness.options import required_path

PACKAGES = ("systemd", "kcat", "iproute2", "libgssapi-krb5-2", "libstdc++6", "ca-certificates", "passwd")
# None of those for the clock, modules, devices or the kernel's log.
CAPABILITIES = "-all,+chown,+dac_override,+fowner,+fsetid,+kill,+net_admin,+setgid,+setpcap,+setuid,+sys_admin,+sys_chroot,+sys_ptrace"
INSTALL = "dpkg --install /sordini.deb"
FILE = "/etc/sordini/server.properties"


class System:
    """A root file system, which can be booted."""

    def __init__(self, root: pathlib.Path) -> None:
        self.root = root
        self.power = contextlib.ExitStack()

    def boot(self) -> None:
        """Kills all processes of the last boot."""
        self.power.close()
        self.pid = self.power.enter_context(booted(self.root))
        wait_for(lambda: self.run("systemctl is-active multi-user.target"))

    def attempt(self, script: str, input: str = "") -> subprocess.CompletedProcess[str]:
        enter = ("nsenter", f"--target={self.pid}", "--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--root", "--wd")
        return attempt(*enter, "env", "-i", f"PATH={SYSTEM_PATH}", "sh", "-ec", script, input=input)

    def run(self, script: str, input: str = "") -> str:
        return output([script], self.attempt(script, input)).strip()

    def fails(self, script: str) -> str:
        done = self.attempt(script)
        if not done.returncode:
            raise Failure(f"`{script}` has succeeded")
        return done.stderr

    def configure(self, *settings: str) -> None:
        """The package's file, with these settings on top."""
        self.run(f"cat >{FILE}", (ROOT / "packaging/server.properties").read_text() + "\n".join(settings) + "\n")

    def drop_in(self, *lines: str) -> None:
        self.run("systemctl edit --stdin sordini", "\n".join(("[Service]", *lines, "")))

    def show(self, name: str, unit: str = "sordini") -> str:
        return self.run(f"systemctl show --value --property {name} {unit}")

    def reaches(self, name: str, value: str, unit: str = "sordini") -> None:
        wait_for(lambda: same(self.show(name, unit), value))

    def logs(self, words: str) -> str:
        """Waits for the words in the log of the last start, and returns that log."""
        def log() -> str:
            text = self.run(f"journalctl --output cat _PID={self.show('ExecMainPID')}")
            holds(text, words)
            return text
        return wait_for(log)

    def refuses(self, code: int, words: str) -> str:
        """The start fails, and is not retried. Returns its log."""
        self.fails("systemctl restart sordini")
        self.reaches("ActiveState", "failed")
        same(self.show("ExecMainStatus"), str(code))
        return self.logs(words)

    def write_records(self) -> None:
        self.run("seq 100 | kcat -b 127.0.0.1 -P -t numbers")

    def has_the_records(self) -> None:
        same(sorted(map(int, self.run("kcat -b 127.0.0.1 -C -t numbers -e -q").split())), list(range(1, 101)))


def test_records_outlast_a_restart_an_upgrade_and_a_boot(system: System) -> None:
    system.run("systemctl enable --now sordini && bash -c ': </dev/tcp/127.0.0.1/9092'")
    system.write_records()
    for step in ("systemctl restart sordini", INSTALL):
        before = system.show("MainPID")
        system.run(step)
        system.fails(f"test -d /proc/{before}")
        same(system.show("StatusText"), "the node has started")
        system.has_the_records()
    system.boot()
    system.has_the_records()
    system.run("dpkg --purge sordini && test -f /var/lib/sordini/.kafka_cleanshutdown")


def test_without_log_dirs_the_data_is_in_the_state_directory(system: System) -> None:
    system.run(f"sed -i /^log.dirs/d {FILE} && systemctl start sordini")
    system.write_records()
    system.run("systemctl restart sordini && test -f /var/lib/sordini/data/meta.properties")
    system.has_the_records()


def test_only_this_machine_reaches_the_node(system: System) -> None:
    system.run("systemctl start sordini")
    addresses = {line.split()[3] for line in system.run("ss --no-header --listening --tcp --numeric").splitlines()}
    same({"127.0.0.1:9092", "127.0.0.1:9404"} - addresses, set())
    same([it for it in addresses if not it.startswith(("127.0.0.1:", "[::1]:"))], [])


def test_data_in_the_private_tmp_is_refused(system: System) -> None:
    system.run("ln -s /tmp/logs /srv/link")
    system.configure("log.dirs=/tmp/kafka-logs")
    system.refuses(4, "would delete /tmp/kafka-logs")
    for settings in ("log.dirs=/tmp/kraft-combined-logs", "log.dirs=/var/lib/sordini,/var/tmp/logs", "metadata.log.dir=/tmp/metadata",
                     "log.dirs=/srv/link", "log.dirs=../../tmp/logs",
                     "remote.log.storage.system.enable=true rsm.config.storage.root=/tmp/bucket"):
        system.configure(*settings.split())
        system.refuses(4, "(PrivateTmp)")
    system.drop_in("ExecStart=", f"ExecStart=sh -c 'sordini {FILE} || exit'")
    system.fails("systemctl restart sordini")
    same(system.show("ExecMainStatus"), "4")


def test_data_in_the_shared_tmp_stays_with_a_warning(system: System) -> None:
    system.configure("log.dirs=/tmp/logs")
    system.drop_in("PrivateTmp=false")
    system.run("systemctl start sordini")
    system.logs("/tmp/logs is in a temporary directory")
    system.write_records()
    system.drop_in("BindPaths=/tmp/logs")
    system.run(f"systemctl restart sordini && {INSTALL}")
    system.has_the_records()


def test_an_upgrade_spares_data_in_the_private_tmp(system: System) -> None:
    system.configure("log.dirs=/tmp/logs")
    # Without the variables the node accepts the directory, as older versions do.
    system.drop_in("ExecStart=", f"ExecStart=env -u SORDINI_SERVICE -u SYSTEMD_EXEC_PID sordini {FILE}")
    system.run("systemctl start sordini")
    system.logs("Kafka Server started")
    system.write_records()
    directory, *advice = re.findall(r"^    (.*)", system.fails(INSTALL), re.MULTILINE)
    system.has_the_records()
    system.run("\n".join(advice).replace("DIRECTORY", directory))
    system.run(f"systemctl revert sordini && {INSTALL}")
    system.has_the_records()


def test_a_boot_before_an_address_or_a_name_is_retried(system: System) -> None:
    system.run("systemctl enable sordini")
    for setting, remedy in (
        ("listeners=PLAINTEXT://192.0.2.7:9092", "ip address add 192.0.2.7/32 dev lo"),
        ("listeners=PLAINTEXT://broker.test:9092", "echo 127.0.0.2 broker.test >>/etc/hosts"),
        ("max.connections.per.ip.overrides=client.test:5", "echo 127.0.0.3 client.test >>/etc/hosts"),
    ):
        system.configure(setting)
        system.boot()
        # By default systemd gives up after five starts.
        wait_for(lambda: system.run(f"test {system.show('NRestarts')} -gt 5"))
        system.run(remedy)
        system.reaches("ActiveState", "active")


def test_a_wrong_configuration_fails_the_restart(system: System) -> None:
    system.run("systemctl start sordini")
    system.configure("num.partitions=0")
    system.refuses(3, "Invalid value 0 for configuration num.partitions")


def test_the_unit_allows_the_time_that_the_broker_takes(system: System) -> None:
    source = (ROOT / "src/broker/membership/shutdown.rs").read_text()
    (handover_s,) = re.findall(r"const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs\((\d+)\)", source)
    closing_s = 180
    same(system.show("TimeoutStopUSec"), f"{(int(handover_s) + closing_s) // 60}min")
    same(system.show("TimeoutStartUSec"), "infinity")
    same(system.run("systemd-analyze verify sordini.service 2>&1"), "")


def test_three_nodes_start_one_after_the_other(system: System) -> None:
    system.run(f"sed 's|{FILE}|/etc/sordini/%i|' /usr/lib/systemd/system/sordini.service >/etc/systemd/system/sordini@.service")
    nodes = (1, 2, 3)
    for node in nodes:
        host = f"127.0.0.{node}"
        system.configure(
            f"node.id={node}", "process.roles=broker,controller", f"log.dirs=/var/lib/sordini/{node}", "sordini.metrics.listener=",
            f"listeners=PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093", f"advertised.listeners=PLAINTEXT://{host}:9092",
            "controller.listener.names=CONTROLLER", "controller.quorum.voters=" + ",".join(f"{it}@127.0.0.{it}:9093" for it in nodes),
        )
        system.run(f"mv {FILE} /etc/sordini/{node}")
    # A new cluster waits at another step than one that has its metadata.
    for check in (system.write_records, system.has_the_records):
        system.run("systemctl start sordini@1")
        holds(system.show("StatusText", "sordini@1"), "is waiting")
        system.run("systemctl start sordini@2 && systemctl start sordini@3")
        for node in nodes:
            system.reaches("StatusText", "the node has started", f"sordini@{node}")
        check()
        for node in nodes:
            system.run(f"systemctl stop sordini@{node}")


def test_the_sandbox_is_named_as_the_cause(system: System) -> None:
    system.run("install -d -o sordini /home/kafka/logs /usr/local/logs && ln -s /home/kafka/logs /srv/link")
    for setting, remedy in (("log.dirs=/home/kafka/logs", "ProtectHome=false"), ("log.dirs=/srv/link", "ProtectHome=false"),
                            ("metadata.log.dir=/usr/local/logs", "ReadWritePaths=/usr/local/logs")):
        system.configure(setting)
        same("chown" in system.refuses(4, remedy), False)
        system.drop_in(remedy)
        system.run("systemctl start sordini && systemctl stop sordini && systemctl revert sordini")
    system.configure("log.dirs=/var/lib/sordini/first,/home/kafka/second")
    system.run("systemctl start sordini")
    system.logs("systemd hides /home/kafka/second")
    system.configure("listeners=PLAINTEXT://:9092,SSL://:9094", "ssl.keystore.type=PEM", "ssl.keystore.location=/home/kafka/key.pem")
    system.refuses(3, "systemd hides /home/kafka/key.pem")


def test_only_the_log_directory_is_given_away(system: System) -> None:
    system.run("install -d -m 700 /srv/closed && install -d -o sordini /srv/closed/logs && install -d -o sordini -m 500 /srv/mode"
               " && mount --mkdir -t tmpfs -o ro tmpfs /srv/disk")
    for directory, cause in (("/var/lib", "a directory of its own"), ("/srv/closed/logs", "pass through"), ("/srv/mode", "chmod"),
                             ("/srv/disk/logs", "mounted read-only")):
        system.configure(f"log.dirs={directory}")
        same("chown" in system.refuses(4, cause), False)
    system.configure("log.dirs=/srv/kafka/logs")
    user = system.run("id -u sordini")
    for damage, remedy in (("true", "install -d -o"), ("chown -R 0 /srv/kafka", "chown -R"), ("chown 0 /srv/kafka/logs/.lock", "chown -R")):
        advice = f"{remedy} {user} /srv/kafka/logs"
        system.run(damage)
        system.refuses(4, f"({advice})")
        system.run(f"{advice} && systemctl start sordini && systemctl stop sordini")


def test_the_rules_and_dashboards_are_installed(system: System) -> None:
    for path in (*ROOT.glob("prometheus/*-alerts.yml"), *ROOT.glob("grafana/dashboards/*")):
        for place in ("/usr/share/sordini", "/usr/share/doc/sordini"):
            system.run(f"setpriv --reuid nobody cmp - {place}/{path.relative_to(ROOT)}", path.read_text())


@pytest.fixture(scope="module")
def base(pytestconfig: pytest.Config) -> Iterator[pathlib.Path]:
    """The file system that each test gets a copy of."""
    directory = required_path(pytestconfig, "--packages")
    if os.geteuid() != 0 or not shutil.which("bwrap"):
        raise Failure("this test needs root and bwrap. See compat-tests/README.md")
    debs = list(directory.glob(f"sordini_*_{run('dpkg', '--print-architecture').strip()}.deb"))
    if len(debs) != 1:
        raise Failure(f"{directory} must have one package for this machine, and has {len(debs)}")
    with tempfile.TemporaryDirectory(prefix="compat-") as scratch:
        base = pathlib.Path(scratch, "base")
        subprocess.run([ROOT / "scripts/debian-root", base, *PACKAGES], check=True)
        shutil.copy(debs[0], base / "sordini.deb")
        (base / "etc/hosts").write_text("127.0.0.1 localhost\n")
        (base / "etc/resolv.conf").write_text("")
        yield base


@pytest.fixture
def system(base: pathlib.Path, has_failed: Callable[[], bool]) -> Iterator[System]:
    """A booted system with the package installed."""
    system = System(base.with_name("root"))
    run("cp", "-a", str(base), str(system.root))
    try:
        with system.power:
            system.boot()
            system.run(INSTALL)
            yield system
            if has_failed():
                print(system.attempt("journalctl --output cat --lines 20 --unit 'sordini*'").stdout)
    finally:
        shutil.rmtree(system.root)


@contextlib.contextmanager
def booted(root: pathlib.Path) -> Iterator[int]:
    """The process id of systemd. All processes and mounts of the system end with it."""
    with control_group() as group:
        reading, writing = os.pipe()
        process = subprocess.Popen([
            "sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', group,
            "bwrap", "--die-with-parent", "--new-session", "--as-pid-1", "--info-fd", str(writing),
            *(f"--unshare-{it}" for it in ("pid", "net", "uts", "ipc", "cgroup")),
            "--bind", root, "/", "--chdir", "/", "--dev", "/dev", "--proc", "/proc", "--ro-bind", "/proc/sys", "/proc/sys",
            "--tmpfs", "/sys", "--bind", group, "/sys/fs/cgroup", "--remount-ro", "/sys", "--clearenv", "--setenv", "container", "bwrap",
            "/usr/bin/setpriv", "--inh-caps=-all", f"--bounding-set={CAPABILITIES}",
            # In a container systemd expects shared mounts. bwrap has cut them off from this machine's.
            "/bin/sh", "-c", "mount --make-rshared / && exec /usr/lib/systemd/systemd --unit=multi-user.target",
        ], pass_fds=[writing], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        os.close(writing)
        with open(reading) as info:
            pid = json.load(info)["child-pid"]
        try:
            # Until then, the process still has this machine's root.
            wait_for(lambda: same(run("cat", f"/proc/{pid}/comm"), "systemd\n"))
            yield pid
        finally:
            if process.poll() is None:
                os.kill(pid, signal.SIGKILL)
            process.wait(PATIENCE_S)


@contextlib.contextmanager
def control_group() -> Iterator[str]:
    """A new group of version 2, below that of this process."""
    mount = run("findmnt", "--noheadings", "--first-only", "--types", "cgroup2", "--output", "TARGET").strip()
    own = pathlib.Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip()
    group = tempfile.mkdtemp(prefix="sordini-", dir=mount + own)
    try:
        os.chmod(group, 0o755)
        yield group
    finally:
        wait_for(lambda: run("find", group, "-depth", "-type", "d", "-delete"))
