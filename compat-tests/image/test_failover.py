"""The walk through a failover and back in docs/mirroring.md. The commands and their outputs are taken from the page."""

import re
from functools import partial

from harness import ROOT
from harness.checks import holds, same, wait_for
from harness.commands import run
from harness.transcripts import transcript
from image.engine import IN_ENGINE

pytestmark = IN_ENGINE

# Compose is a program of its own here, and not a plug-in of the client.
PRELUDE = f'cd "{ROOT}"; exec 2>&1; docker() {{ shift; docker-compose --ansi never "$@"; }}'
TIME = re.compile(r"\d{4}-\S+Z \(\d+ s ago\)")


def test_the_commands_print_what_the_page_shows() -> None:
    text = (ROOT / "docs/mirroring.md").read_text().split("\n## ")[1]
    prelude = PRELUDE
    steps = transcript(text)
    holds(steps[-1][1], "order-7")
    for command, output in steps:
        if command.startswith("cd ") or "() {" in command:
            prelude += f"; {command}"
        elif "--describe" in command:
            # The page tells its reader to wait a few seconds.
            wait_for(partial(check, prelude, command, output))
        else:
            check(prelude, command, output)


def check(prelude: str, command: str, output: str) -> None:
    printed = run("bash", "-eo", "pipefail", "-c", f"{prelude}; {command}").strip()
    if output:
        # Docker does not keep the order between a program's output and its errors.
        same(*(sorted(TIME.sub("", it).splitlines()) for it in (printed, output)))
