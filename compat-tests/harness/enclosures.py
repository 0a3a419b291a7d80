"""A plug-in that runs tests inside another command, such as `unshare` or `sordini sandbox`.

A process cannot enter a namespace of process ids itself. So the tests with the mark `inside(enclosure)` run in a second pytest, after all
others, and the first one shows their reports as its own. Tests with the same enclosure share one process, unless the mark has `alone=True`.

An enclosure is a context manager. It installs what the tests need, because they may have no network, or skips them. It then yields the
words that come before the command of the second pytest.
"""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Callable, Generator

import pytest

Enclosure = Callable[[pytest.Config, list[pytest.Item]], contextlib.AbstractContextManager[list[str]]]


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("sordini").addoption
    add("--inside", nargs="+", metavar="ID", help="internal: this process is already in the enclosure of these tests, and runs only them")
    add("--reports", type=int, metavar="FD", help="internal: write the reports to this pipe, and not to the terminal")


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    if config.option.reports:
        config.pluginmanager.register(Sender(config))


class Sender:
    """Takes the place of the terminal in the second pytest."""

    def __init__(self, config: pytest.Config) -> None:
        self.config, self.pipe = config, os.fdopen(config.option.reports, "w")
        config.pluginmanager.unregister(name="terminalreporter")
        # pytest needs a reporter to explain a failed assertion.
        config.pluginmanager.register(pytest.TerminalReporter(config, os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")), "terminalreporter")

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        print(json.dumps(self.config.hook.pytest_report_to_serializable(config=self.config, report=report)), file=self.pipe, flush=True)


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, object, object]:
    option = session.config.option
    groups: dict[tuple[Enclosure, str], list[pytest.Item]] = {}
    if option.inside:
        session.items = [item for item in session.items if item.nodeid in option.inside]
    elif not option.collectonly:
        for item in list(session.items):
            if mark := item.get_closest_marker("inside"):
                groups.setdefault((mark.args[0], item.nodeid if mark.kwargs.get("alone") else ""), []).append(item)
                session.items.remove(item)
    result = yield
    for (enclosure, _), items in groups.items():
        run_group(session, enclosure, items)
        if session.shouldfail:
            raise session.Failed(session.shouldfail)
    return result


def run_group(session: pytest.Session, enclosure: Enclosure, items: list[pytest.Item]) -> None:
    """If the enclosure skips or fails, that is the outcome of each test that has not ended, or else of the last one."""
    config, waiting, failed_before = session.config, {item.nodeid: item for item in items}, session.testsfailed

    def show(report: pytest.TestReport) -> None:
        if report.when == "setup":
            config.hook.pytest_runtest_logstart(nodeid=report.nodeid, location=report.location)
        config.hook.pytest_runtest_logreport(report=report)
        if report.when == "teardown":
            config.hook.pytest_runtest_logfinish(nodeid=report.nodeid, location=report.location)
            del waiting[report.nodeid]

    def relay() -> None:
        with enclosure(config, items) as words:
            reading, writing = os.pipe()
            command = [*words, sys.executable, "-m", "pytest", *config.invocation_params.args, f"--reports={writing}", "--inside", *waiting]
            process = subprocess.Popen(command, cwd=config.invocation_params.dir, stdin=subprocess.DEVNULL, pass_fds=[writing])
            os.close(writing)
            try:
                with open(reading) as reports:
                    for line in reports:
                        show(config.hook.pytest_report_from_serializable(config=config, data=json.loads(line)))
                process.wait()
            finally:
                process.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(10)
                process.kill()
        if not session.shouldfail and (waiting or process.returncode and session.testsfailed == failed_before):
            pytest.fail(f"pytest has exited with {process.returncode} inside: {' '.join(words)}", pytrace=False)

    call = pytest.CallInfo.from_call(relay, "setup", reraise=KeyboardInterrupt)
    if call.excinfo:
        for item in list(waiting.values()) or items[-1:]:
            show(item.ihook.pytest_runtest_makereport(item=item, call=call))
