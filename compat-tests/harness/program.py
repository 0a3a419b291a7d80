"""A client program that a test controls through a pipe."""

import contextlib
import json
import os
import re
import subprocess
from typing import Any

from harness import TESTS
from harness.checks import Failure
from harness.nodes import Node


class Program:
    """A client program. It reads a command from each line of its input, and responds with a line of JSON."""

    def __init__(self, processes: contextlib.ExitStack, node: Node, script: str, **variables: str) -> None:
        self.log = node.directory / "clients.log"
        environment = os.environ | {"BOOTSTRAP": node.broker_address, "REPLICAS": "1"} | variables
        with self.log.open("ab") as log:
            self.process = processes.enter_context(subprocess.Popen(
                [TESTS / script], env=environment, text=True, bufsize=1,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log))
        processes.callback(self.process.kill)

    def request(self, *words: object) -> Any:
        assert self.process.stdin and self.process.stdout
        # The program may have panicked since the last request. The write is unbuffered, or closing the pipe would fail too.
        with contextlib.suppress(BrokenPipeError):
            os.write(self.process.stdin.fileno(), f"{' '.join(map(str, words))}\n".encode())
        response = self.process.stdout.readline()
        if not response:
            panics = re.findall(r"^panic: (.*)", self.log.read_text(), re.MULTILINE)
            raise Failure(f"{' '.join(map(str, words))}: {panics[0] if panics else 'no response'}: see {self.log}")
        return json.loads(response)

    def require(self, *words: object) -> None:
        if (response := self.request(*words)) != "ok":
            raise Failure(f"{' '.join(map(str, words))}: {response}")
