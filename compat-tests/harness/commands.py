"""Commands that run to their end, and the directories that tests work in."""

import contextlib
import fcntl
import functools
import os
import pathlib
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterable, Iterator

from harness import CACHE, PATIENCE_S, ROOT, SORDINI, TESTS
from harness.checks import Failure


def run(*command: str, input: str = "") -> str:
    """The output of a command that must succeed."""
    return output(command, attempt(*command, input=input))


def attempt(*command: str, input: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=input, text=True, capture_output=True, timeout=PATIENCE_S, check=False)


def output(command: Iterable[str], done: subprocess.CompletedProcess[str]) -> str:
    if done.returncode:
        raise Failure(f"{' '.join(map(str, command))}\nended with {done.returncode}:\n{done.stdout}{done.stderr or ''}")
    return done.stdout


def sordini(*arguments: object, lines: str | None = None) -> str:
    """The output and the errors of one of sordini's tools, which must succeed. `lines` is its input."""
    return tool(SORDINI, *arguments, lines=lines).strip()


def kafka_tool(name: str, *arguments: object) -> str:
    """Runs one of Apache Kafka's tools, by the name of its class. `clients/kafka-tools/client prepare` fetches them."""
    return tool("java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{CACHE}/kafka-tools/*", name, *arguments)


def tool(*words: object, lines: str | None = None) -> str:
    command = list(map(str, words))
    return output(command, subprocess.run(command, input=lines, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False))


def run_script(script: str, *arguments: str | pathlib.Path) -> None:
    """Runs a test that is written in the shell. After Ctrl-C, the script has a minute to remove its files."""
    process = subprocess.Popen([TESTS / script, *arguments], stdin=subprocess.DEVNULL)
    try:
        if process.wait():
            raise Failure(f"{script} has exited with {process.returncode}")
    finally:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(PATIENCE_S)
        process.kill()


@functools.cache
def prepare(*scripts: str, **variables: str) -> None:
    """Calls each script with `prepare`, so that it installs and builds what it needs. Its last line has the reason for a failure."""
    for script in scripts:
        with exclusively(CACHE / "prepare.lock"):
            done = subprocess.run([TESTS / script, "prepare"], env=os.environ | variables, text=True, start_new_session=True,
                                  stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        if done.returncode:
            raise Failure(f"{script} prepare has exited with {done.returncode}: {''.join(done.stdout.strip().splitlines()[-1:])}")


@contextlib.contextmanager
def exclusively(path: pathlib.Path) -> Iterator[None]:
    """Runs with ports of their own can go on side by side, but they share the cache and results.md."""
    with open(path, "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextlib.contextmanager
def workspace(name: str, is_kept: Callable[[], bool]) -> Iterator[pathlib.Path]:
    """A new directory. It stays after an exception, or if `is_kept` says so at the end.

    pytest's own directories do not serve, because later runs beside this one would remove the logs of a failure.
    """
    directory = pathlib.Path(tempfile.mkdtemp(prefix=f"compat-{name}-"))
    try:
        yield directory
        if not is_kept():
            shutil.rmtree(directory, ignore_errors=True)
    finally:
        if directory.exists():
            print(f"\nThe logs are in {directory}", flush=True)


def clone(directory: str) -> pathlib.Path:
    """Clones the last commit with the defaults of Git for Windows."""
    run("git", "clone", "--quiet", "--shared", "-c", "core.autocrlf=true", "-c", "core.symlinks=false", str(ROOT), directory)
    return pathlib.Path(directory)
