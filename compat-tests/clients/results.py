"""The tables of results.md."""

import contextlib
from collections.abc import Iterable, Iterator

from harness import TESTS
from harness.commands import exclusively

PAGE = TESTS / "results.md"
BROKERS = {"kafka": "Apache Kafka", "sordini": "sordini"}
# These are the headings of the columns, by the word with which a client program reports the outcome.
SUITE_OUTCOMES = {"PASS": "pass", "SKIP": "skip", "FAIL": "fail"}
SCENARIO_OUTCOMES = {"PASS": "pass", "FAIL": "fail", "NONE": "no such function"}

# A row belongs to a scenario or a suite and to a broker's program, and has a cell for each outcome.
Rows = dict[tuple[str, str], dict[str, str]]


def record_scenario(table: str, order: Iterable[str], scenario: str, program: str, client: str, outcome: str) -> None:
    """Names the client under this outcome, and under no other."""
    with editing(table, "scenario", SCENARIO_OUTCOMES, order) as rows:
        cells = rows.setdefault((scenario, program), dict.fromkeys(SCENARIO_OUTCOMES, ""))
        for column, cell in cells.items():
            others = set(cell.split(", ")) - {"", client}
            cells[column] = ", ".join(sorted(others | {client} if column == outcome else others))


def record_suite(table: str, order: Iterable[str], suite: str, program: str, outcomes: list[str]) -> None:
    with editing(table, "suite", SUITE_OUTCOMES, order) as rows:
        rows[suite, program] = {word: str(outcomes.count(word)) for word in SUITE_OUTCOMES}


@contextlib.contextmanager
def editing(table: str, subject: str, outcomes: dict[str, str], order: Iterable[str]) -> Iterator[Rows]:
    """Yields the rows of the table between two markers, and writes them back.

    A scenario or a suite has a row for each broker that it was run with, or one for both if their outcomes are the same and
    nothing fails. What was never run is therefore absent. What was not run this time stays as it was.
    """
    with exclusively(PAGE):
        text, marker = PAGE.read_text(), f"<!-- {table} -->\n"
        start, end = text.index(marker) + len(marker), text.index(f"<!-- end of {table} -->\n")
        rows: Rows = {}
        for line in text[start:end].splitlines()[2:]:
            row, broker, *cells = (cell.strip() for cell in line[1:-1].split("|"))
            for program, title in BROKERS.items():
                if broker in (title, "both"):
                    rows[row, program] = dict(zip(outcomes, cells, strict=True))
        yield rows

        header = [subject, "broker", *outcomes.values()]
        lines = ["| " + " | ".join(header) + " |\n", "|---" * len(header) + "|\n"]
        for row in order:
            run = {title: rows[row, program] for program, title in BROKERS.items() if (row, program) in rows}
            ours = rows.get((row, "sordini"))
            # An equal number of failures can be those of different tests.
            if ours and ours["FAIL"] in ("", "0") and ours == rows.get((row, "kafka")):
                run = {"both": ours}
            lines += ["| " + " | ".join([row, broker, *cells.values()]) + " |\n" for broker, cells in run.items()]
        PAGE.write_text(text[:start] + "".join(lines) + text[end:])
