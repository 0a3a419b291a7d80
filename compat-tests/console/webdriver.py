"""Headless Chromium, driven through chromedriver by the W3C WebDriver protocol.

Pages refresh themselves, so an element can vanish between two commands. Each step is therefore repeated until it succeeds.
"""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

from harness import PATIENCE_S
from harness.checks import Failure, require, wait_for
from harness.ports import free_port, listens

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
FINDING = "li.finding"
FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
         "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server", "--window-size=1400,1000"]
# Chromium logs each response with an error status. For a page, that is no fault of the console.
REFUSED_PAGE = r"http://[^/]+/(?!assets/|favicon)\S* - Failed to load resource: the server responded with a status of 4"


class Browser:
    """One tab. Paths are relative to `origin`."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path, origin: str) -> None:
        self.origin, self.directory = origin, directory
        port = free_port()
        with (directory / "chromedriver.log").open("wb") as log:
            # Chromium stays in the driver's process group. Its own files go into the test's directory.
            environment = os.environ | {"HOME": str(directory), "TMPDIR": str(directory)}
            driver = subprocess.Popen(["chromedriver", f"--port={port}"], env=environment, start_new_session=True,
                                      stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        processes.callback(driver.wait)
        processes.callback(os.killpg, driver.pid, signal.SIGKILL)
        wait_for(lambda: require(listens(driver.pid, port), "chromedriver does not listen"))
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)
        processes.callback(self.connection.close)
        flags = [*FLAGS, f"--user-data-dir={directory / 'profile'}", *["--no-sandbox"] * (os.geteuid() == 0)]
        capabilities = {"goog:chromeOptions": {"binary": shutil.which("chromium"), "args": flags}, "goog:loggingPrefs": {"browser": "ALL"}}
        self.session = "/session"
        self.session += "/" + self.command("", {"capabilities": {"alwaysMatch": capabilities}})["sessionId"]
        processes.callback(self.quit)

    def open(self, path: str) -> None:
        wait_for(lambda: self.command("/url", {"url": self.origin + path}))

    def log_in(self, user: str, password: str) -> None:
        self.open("/")
        self.fill(user=user, password=password)
        self.follow("Log in")

    def follow(self, label: str, within: str = "body") -> None:
        """Clicks the link or button with this text, and waits for the next page. `within` is a CSS selector."""
        script = """const [label, within] = arguments;
            return [...document.querySelectorAll(`:is(${within}) :is(a, button)`)].find(it => it.innerText.trim() === label)"""

        def click() -> None:
            element = self.evaluate(script, label, within)
            require(element, f"no link or button {label!r} in {within!r}")
            self.evaluate("window.isLeft = true")
            self.command(f"/element/{element[ELEMENT]}/click", {})

        self.until(click)
        has_loaded = "return !window.isLeft && document.readyState === 'complete'"
        self.until(lambda: require(self.evaluate(has_loaded), f"{label!r} loads no page"))

    def fill(self, **fields: str) -> None:
        """Types into the visible fields with these names."""
        def type_in() -> None:
            for name, text in fields.items():
                element = self.element(f"[name={name}]:not([type=hidden])")
                self.command(f"/element/{element}/clear", {})
                self.command(f"/element/{element}/value", {"text": text})

        self.until(type_in)

    def choose(self, name: str, value: str) -> None:
        self.until(lambda: self.command(f"/element/{self.element(f'select[name={name}] [value={value}]')}/click", {}))

    def finds(self, pattern: str, selector: str = "main", *, reload: bool = False) -> None:
        """Waits until the visible text of one of the selected elements matches. Each run of white space counts as one space."""
        def look() -> None:
            texts = self.evaluate("return [...document.querySelectorAll(arguments[0])].map(it => it.innerText ?? '')", selector)
            if not any(re.search(pattern, " ".join(text.split())) for text in texts):
                if reload:
                    self.command("/refresh", {})
                raise Failure(f"no {selector!r} matches {pattern!r}")

        self.until(look)

    def text(self) -> str:
        return str(wait_for(lambda: self.evaluate("return document.body.innerText")))

    @contextlib.contextmanager
    def without_script(self) -> Iterator[None]:
        """The pages' scripts do not run. Those of `evaluate` still do."""
        self.devtools("Emulation.setScriptExecutionDisabled", value=True)
        yield
        self.devtools("Emulation.setScriptExecutionDisabled", value=False)

    def devtools(self, command: str, **parameters: object) -> None:
        self.command("/goog/cdp/execute", {"cmd": command, "params": parameters})

    def errors(self) -> list[str]:
        """The script errors, CSP reports and failed loads since the last call."""
        entries = self.command("/se/log", {"type": "browser"})
        return [it["message"] for it in entries if it["level"] == "SEVERE" and not re.match(REFUSED_PAGE, it["message"])]

    def until(self, step: Callable[[], object]) -> None:
        """A failure has the page's address and text, and leaves a screenshot."""
        try:
            wait_for(step)
        except Failure as failure:
            (self.directory / "failure.png").write_bytes(base64.b64decode(self.command("/screenshot")))
            raise Failure(f"{failure}\n# {self.command('/url')}\n{self.text()[:4000]}") from None

    def element(self, selector: str) -> str:
        return str(self.command("/element", {"using": "css selector", "value": selector})[ELEMENT])

    def evaluate(self, script: str, *arguments: object) -> Any:
        return self.command("/execute/sync", {"script": script, "args": arguments})

    def command(self, path: str, body: object = None) -> Any:
        self.connection.request("GET" if body is None else "POST", self.session + path, None if body is None else json.dumps(body))
        response = self.connection.getresponse()
        value = json.load(response)["value"]
        if response.status != http.HTTPStatus.OK:
            raise Failure(f"{path}: {value['message']}")
        return value

    def quit(self) -> None:
        """Chromium must have exited before its directory is removed."""
        with contextlib.suppress(OSError, http.client.HTTPException):
            self.connection.request("DELETE", self.session)
            self.connection.getresponse().read()
