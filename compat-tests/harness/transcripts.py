"""The commands that a page of the manual shows, each with its output."""

import re


def transcript(text: str) -> list[tuple[str, str]]:
    """Returns each command with its output. A block without a prompt has only commands."""
    steps = []
    for block in re.findall(r"^(?:    .*\n\n?)+", text, re.MULTILINE):
        block = re.sub(r"^    ", "", block, flags=re.MULTILINE).strip()
        commands = re.split(r"^\$ ", block, flags=re.MULTILINE)[1:] or block.splitlines()
        steps += [(command, output.strip()) for command, _, output in (it.partition("\n") for it in commands)]
    return steps
