"""Nothing is left when the test runner ends without closing its cluster."""

import contextlib
import os
import pathlib
import signal
import subprocess
import sys
import time

import pytest

RUNNER = """
import select, sordini, sys, threading
if sys.argv[1] == "starting":
    # The group coordinator waits for a second broker, so the start does not end.
    config = {"offsets.topic.replication.factor": 2}
    threading.Thread(target=lambda: sordini.Cluster(config=config), daemon=True).start()
else:
    cluster = sordini.Cluster()
    if sys.argv[1] == "frozen":
        cluster.freeze(1)
print(flush=True)
# A SIGINT that arrives just before `input` blocks is handled only when the read returns.
while not select.select([sys.stdin], [], [], 0.1)[0]:
    pass
assert input() == "success"
"""


@pytest.mark.parametrize("state", ["running", "frozen", "starting"])
@pytest.mark.parametrize("end", ["success", "failure", "SIGINT", "SIGKILL"])
def test_no_process_and_no_directory_is_left(tmp_path, state, end):
    command, pipe = [sys.executable, "-c", RUNNER, state], subprocess.PIPE
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    # A job in the background inherits an ignored SIGINT.
    with subprocess.Popen(["env", "--default-signal", *command], env=environment, stdin=pipe, stdout=pipe, process_group=0) as runner:
        runner.stdout.readline()
        until(30, lambda: len(processes(tmp_path)) == 3)
        assert list(tmp_path.iterdir())
        if end.startswith("SIG"):
            os.killpg(runner.pid, signal.Signals[end])
            runner.wait(30)
        else:
            runner.communicate(end.encode(), 30)
    until(2, lambda: not processes(tmp_path) and not list(tmp_path.iterdir()))


def processes(directory):
    """The runner, the sandbox and the node have the directory in their environment."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"TMPDIR={directory}\0".encode() in (path / "environ").read_bytes():
                found.append(path)
    return found


def until(timeout_s, condition):
    deadline = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < deadline
        os.sched_yield()
