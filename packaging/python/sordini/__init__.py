"""Real clusters of sordini for tests. A `Cluster` controls one process of `sordini sandbox`."""

from __future__ import annotations

import importlib.metadata
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import threading
import warnings
from collections.abc import Mapping
from typing import Any

__all__ = ["Cluster", "Error"]


class Error(Exception):
    """The cluster has not started, or an operation on it has failed."""


class Cluster:
    """A new cluster on free loopback ports, with the node ids 1 to `nodes`. It is ready when the constructor returns.

    `topics` has the number of partitions of each topic to create, and `config` has settings for all brokers. The cluster and its data are
    removed by `close`, at the end of a `with` block, or when this process exits. Operations raise `Error` after 60 seconds.
    """

    def __init__(
        self,
        nodes: int = 1,
        topics: Mapping[str, int] | None = None,
        config: Mapping[str, str | float | bool] | None = None,
        schema_registry: bool = False,
    ) -> None:
        command = [_binary(), "sandbox", f"--nodes={nodes}"]
        command += [f"--topic={name}:{partitions}" for name, partitions in (topics or {}).items()]
        command += ["--schema-registry"] if schema_registry else []
        self._lock = threading.Lock()
        self._pending = 1
        # Other users could read the passwords in arguments.
        with tempfile.TemporaryFile() as file:
            file.write("".join(f"{_escape(key)}={_escape(value)}\n" for key, value in (config or {}).items()).encode())
            file.flush()
            command += [f"--config=/dev/fd/{file.fileno()}"] if config else []
            # In its own session the sandbox survives a kill of this process group, and can remove its files.
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(
                command, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0, start_new_session=True, pass_fds=[file.fileno()]
            )
        try:
            ready = self._response()
            for warning in ready.get("warnings", []):
                warnings.warn(warning, stacklevel=2)
        except BaseException:
            # A sandbox that is ended during its start prints the logs of its nodes.
            self._process.terminate()
            print(self._process.communicate()[1].decode(errors="replace"), end="", file=sys.stderr)
            raise
        self.bootstrap_servers: str = ready["bootstrap_servers"]
        self.schema_registry_url: str | None = ready["schema_registry_url"]
        self.dir = pathlib.Path(ready["dir"])
        self.nodes: dict[int, str] = {node["id"]: node["address"] for node in ready["nodes"]}

    def __enter__(self) -> Cluster:  # noqa: PYI034 (`Self` needs Python 3.11)
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        try:
            # `pytest.fail` and pytest's timeouts raise no `Exception`.
            if error and not issubclass(error, (KeyboardInterrupt, GeneratorExit)):
                print(self.log_tails(), file=sys.stderr)
        finally:
            self.close()

    def kill(self, node: int) -> None:
        """Ends the node by SIGKILL."""
        self._call("kill", node)

    def stop(self, node: int) -> None:
        """Ends the node by a controlled shutdown."""
        self._call("stop", node)

    def start(self, node: int) -> None:
        """Starts the node on its old port and data. Returns when it is in sync, or at once if no majority of the nodes runs."""
        self._call("start", node)

    def freeze(self, node: int) -> None:
        """Suspends the node by SIGSTOP. Its connections stay open."""
        self._call("freeze", node)

    def thaw(self, node: int) -> None:
        """Resumes a frozen node, and waits as `start` does."""
        self._call("thaw", node)

    def leader(self, topic: str, partition: int) -> int:
        """Waits until the partition has a running leader, and returns its id."""
        return int(self._call("leader", topic, partition)["leader"])

    def log(self, node: int) -> str:
        """All that the node has logged."""
        return (self.dir / f"node-{node}" / "server.log").read_text(encoding="utf-8", errors="replace")

    def log_tails(self, lines: int = 40) -> str:
        """The last lines of each node's log. An exception in a `with` block prints them. Empty once the cluster is closed."""
        nodes = self.nodes if self.dir.exists() else {}
        return "\n".join(f"node {node}: {line}" for node in nodes for line in self.log(node).splitlines()[-lines:])

    def close(self) -> None:
        """Kills the nodes and removes their data."""
        with self._process:
            # A fork of this process may keep the pipes open.
            self._process.terminate()

    def _call(self, *words: object) -> dict[str, Any]:
        line = " ".join(map(str, words)).replace("\n", " ")
        with self._lock:
            assert self._process.stdin
            if self._process.poll() is not None:
                raise Error("the cluster is closed")
            self._process.stdin.write(f"{line}\n".encode())
            self._pending += 1
            return self._response()

    def _response(self) -> dict[str, Any]:
        """Skips the responses to earlier calls that a timeout of the test has interrupted."""
        assert self._process.stdout and self._process.stderr
        line = b""
        while self._pending:
            line = self._process.stdout.readline()
            self._pending -= 1
        if not line:
            message = self._process.stderr.read().decode(errors="replace").strip()
            raise Error(message or f"the sandbox has exited with code {self._process.wait()}")
        response: dict[str, Any] = json.loads(line)
        if "error" in response:
            raise Error(response["error"])
        return response


def _binary() -> str:
    """The wheel's binary is not on the PATH unless its environment is activated."""
    if named := os.environ.get("SORDINI_BINARY"):
        return named
    files = (path for wheel in importlib.metadata.distributions(name="sordini") for path in wheel.files or [])
    recorded = [pathlib.Path(str(path.locate())) for path in files if path.name == "sordini"]
    # `pip install --target` moves it beside the package, and does not record that.
    moved = pathlib.Path(__file__).parent.parent / "bin" / "sordini"
    return next((str(path) for path in [moved, *recorded] if path.is_file()), "sordini")


def _escape(text: object) -> str:
    """A key or a value as a properties file has it."""
    return re.sub(r"[\\\s=:#!]", lambda found: f"\\u{ord(found[0]):04x}", str(text))
