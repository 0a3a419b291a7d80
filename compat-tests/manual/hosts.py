"""Hosts for the tests of pages, made of Linux namespaces.

Each test runs in a network of its own, which has no way out. It can therefore use fixed ports and names. A host sees the machine's
programs read-only and writes only to temporary directories. All processes of a test end with the test.
"""

import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterable, Iterator

import pytest

from harness import PATIENCE_S, SORDINI, SYSTEM_PATH
from harness.checks import Ended, wait_for
from harness.commands import attempt, output, run

UNSHARE = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
BWRAP = ["bwrap", "--unshare-user", "--uid", "1000", "--gid", "1000", "--cap-drop", "ALL", "--unshare-uts", "--unshare-pid", "--as-pid-1"]


def own_network(*programs: str, with_hosts: bool = True) -> list[pytest.MarkDecorator]:
    """The marks of tests that each get their own namespaces. Tests that make no `Host` need neither bubblewrap nor a bridge."""
    @contextlib.contextmanager
    def enclosure(_config: pytest.Config, _items: list[pytest.Item]) -> Iterator[list[str]]:
        needed = (str(SORDINI), "ip", *["bwrap"] * with_hosts, *programs)
        if missing := [name for name in needed if not shutil.which(name, path=SYSTEM_PATH)]:
            pytest.fail(f"missing: {' '.join(missing)}. See compat-tests/README.md", pytrace=False)
        words = ["env", "-i", f"PATH={SYSTEM_PATH}", f"SORDINI={SORDINI}", *UNSHARE]
        script = 'ip link add name switch type bridge && ip link add name port type veth && "$@" --ro-bind / / --proc /proc --dev /dev true'
        tried = attempt(*words, "sh", "-c", script if with_hosts else "ip link set lo up", "sh", *BWRAP)
        if tried.returncode:
            pytest.skip(f"this machine does not allow the namespaces: {tried.stderr.strip()}")
        yield words

    return [pytest.mark.inside.with_args(enclosure, alone=True), pytest.mark.usefixtures("shown_logs")]


def network(names: Iterable[str]) -> list[Host]:
    """Hosts that know each other by name. The test reaches them by address."""
    # `ip netns` keeps its files in /run.
    run("mount", "--no-mtab", "-t", "tmpfs", "tmpfs", "/run")
    ip("link set lo up", "link add name switch up type bridge", "address add 192.0.2.1/24 dev switch")
    hosts = [Host(name, number) for number, name in enumerate(names, 2)]
    pathlib.Path("hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{host.address} {host.name}\n" for host in hosts))
    return hosts


def ip(*commands: str, within: Iterable[str] = ()) -> None:
    run(*within, "ip", "-batch", "-", input="\n".join(commands) + "\n")


class Host:
    """A name, an address and a file system. Its programs run as user 1000, and each of them as process 1."""

    def __init__(self, name: str, number: int) -> None:
        self.name, self.address = name, f"192.0.2.{number}"
        self.environment = {"PATH": SYSTEM_PATH, "HOSTNAME": name}
        self.log = pathlib.Path(f"{name}.log")
        self.mounts: dict[str, list[str]] = {}
        self.enter = ["nsenter", f"--net=/run/netns/{name}"]
        ip(f"netns add {name}", f"link add name port{number} up master switch type veth peer name eth0 netns {name}")
        ip("link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0", within=self.enter)
        for path in ("/usr", "/bin", "/lib", "/lib64", "/etc/alternatives", "/etc/ssl"):
            if os.path.exists(path):
                self.mount(path, path)
        self.mount("hosts", "/etc/hosts")
        for path in ("/tmp", "/var/tmp", "/usr/local"):
            self.directory(path)

    def mount(self, source: str | pathlib.Path, path: str, how: str = "--ro-bind") -> None:
        self.mounts[path] = [how, os.path.abspath(source), path]

    def directory(self, path: str) -> pathlib.Path:
        """Gives the host an empty directory to write to. Returns where the test finds it."""
        source = pathlib.Path(tempfile.mkdtemp(dir="."))
        self.mount(source, path, "--bind")
        return source

    def command(self, *command: str, options: Iterable[str] = ()) -> list[str]:
        mounts = [word for path in sorted(self.mounts) for word in self.mounts[path]]
        variables = [word for pair in self.environment.items() for word in ("--setenv", *pair)]
        return [*self.enter, *BWRAP, "--hostname", self.name, *mounts, "--proc", "/proc", "--dev", "/dev", "--chdir", "/",
                "--clearenv", *variables, *options, *command]

    def run(self, *command: str, input: str = "") -> str:
        return output(command, attempt(*self.command(*command), input=input))

    def start(self, *command: str) -> None:
        """Starts the host's main program."""
        reading, writing = os.pipe()
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command(*command, options=["--info-fd", str(writing)]), pass_fds=[writing],
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        os.close(writing)
        with open(reading) as info:
            self.pid = json.load(info)["child-pid"]

    def wait_for[T](self, step: Callable[[], T]) -> T:
        """Repeats the step until it succeeds, as long as the main program runs."""
        def step_if_running() -> T:
            if self.process.poll() is not None:
                raise Ended(f"the program of {self.name} has ended with {self.process.returncode}")
            return step()

        return wait_for(step_if_running)

    def end(self, how: int) -> int:
        """Sends the main program a signal, and returns its exit code."""
        os.kill(self.pid, how)
        return self.process.wait(PATIENCE_S)
