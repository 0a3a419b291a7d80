"""Types the commands of docs/first-hour.md into one shell, and compares what they print with the page.

The shell has a network and process ids of its own, so the default ports are free, and all its processes end with the test.
"""

import html
import pathlib
import re
import subprocess
import urllib.request
from functools import partial

from harness import ROOT, SORDINI, SYSTEM_PATH
from harness.checks import Failure, holds, same, wait_for
from harness.transcripts import transcript
from manual.hosts import ip, own_network

pytestmark = own_network(with_hosts=False)

GROUPS_PAGE = "http://localhost:9480/groups"
# These commands change nothing, and show a state that takes a moment to come about. A reader would repeat them too.
LOOKS = re.compile(r"--describe|list-endpoints|^head ")
# Ids, times, and what depends on which node leads.
VARIES = re.compile(r"(?<=TopicId: )\S+|[0-9a-f]{8}-[0-9a-f-]{27}|(?<=commit was ).+?(?= ago)|(?<=Leader: )\d|(?<=LastKnownElr:).*")
# A tool says this while it waits for a broker, as it may have to on a busy machine.
RETRY = re.compile(r"^Trying again: .*\n", re.MULTILINE)
ISR = re.compile(r"(?<=Isr: )\S+")


def test_the_commands_print_what_the_page_shows() -> None:
    ip("link set lo up")
    shell = Shell()
    sections = re.findall(r"^## \d\. .*?(?=^## )", (ROOT / "docs/first-hour.md").read_text(), re.MULTILINE | re.DOTALL)
    same(transcript(sections[-1])[-1], ("exit", ""))
    for section in sections:
        # A quotation is a sentence of the console.
        for number, part in enumerate(re.split(r"^> (.*)", section, flags=re.MULTILINE)):
            if number % 2:
                wait_for(partial(check_console, part))
                continue
            for command, output in transcript(part):
                if LOOKS.search(command):
                    wait_for(partial(check, shell, command, output))
                else:
                    check(shell, command, output)


class Shell:
    """A bash that reads its commands from a pipe. The shell that the sandbox opens reads on from the same pipe, as at a terminal."""

    EXIT_CODE = re.compile(r"\[exit code (\d+)\]\n")

    def __init__(self) -> None:
        programs = pathlib.Path("bin").resolve()
        programs.mkdir()
        (programs / "sordini").symlink_to(SORDINI)
        # The page makes this directory, and has the broker log into it. A failure shows the logs of the current directory.
        pathlib.Path("broker.log").symlink_to("first-hour/broker.log")
        self.log = pathlib.Path("shell.log")
        with self.log.open("a") as log:
            self.process = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=log, stderr=log, text=True,
                                            env={"PATH": f"{programs}:{SYSTEM_PATH}", "TMPDIR": str(pathlib.Path.cwd())})
        self.position = 0

    def run(self, command: str) -> str:
        """The output of a command that must succeed."""
        print(command, 'echo "[exit code $?]"', sep="\n", file=self.process.stdin, flush=True)
        end = wait_for(partial(self.find_end, command))
        printed, self.position = end.string[self.position : end.start()], end.end()
        if end[1] != "0":
            raise Failure(f"$ {command}\n{printed}ended with {end[1]}")
        return printed

    def find_end(self, command: str) -> re.Match[str]:
        if end := self.EXIT_CODE.search(self.log.read_text(), self.position):
            return end
        raise Failure(f"$ {command}\ndoes not end")


def check(shell: Shell, command: str, output: str) -> None:
    printed = RETRY.sub("", shell.run(command))
    if masked(printed) != masked(output):
        raise Failure(f"$ {command}\n{printed}but the page shows:\n{output}")


def check_console(sentence: str) -> None:
    try:
        with urllib.request.urlopen(GROUPS_PAGE, timeout=10) as response:
            text = html.unescape(re.sub(r"<[^>]*>", "", response.read().decode()))
    except OSError as error:
        raise Failure(f"{GROUPS_PAGE}: {error}") from error
    holds(masked(text), masked(sentence))


def masked(text: str) -> str:
    """The text without what differs between runs, which includes the widths of columns and the order within the ISR."""
    lines = "\n".join(" ".join(line.split()) for line in text.strip().splitlines())
    return VARIES.sub("*", ISR.sub(lambda isr: ",".join(sorted(isr[0].split(","))), lines))
