"""A real browser without a window: Chromium, told what to do over a pair of pipes (Chrome DevTools Protocol)."""

from __future__ import annotations

import base64
import fcntl
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any, BinaryIO

import pytest

from tests.needs import lack

PROGRAMS = ("chromium", "chromium-browser", "google-chrome")
FLAGS = (
    *("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"),
    *("--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars"),
    "--remote-debugging-pipe",
)
ITS_EARS, ITS_MOUTH = 3, 4
"""Descriptors at which Chromium hears and speaks."""
NICE = 19
"""Whoever looks at a stack would be on another machine, and take no time from it."""
PHONE, DESKTOP = (390, 844), (1280, 800)


def program() -> str:
    """The browser's path. Skips the test where there is none."""
    found = next(filter(None, map(shutil.which, PROGRAMS)), None)
    if found is None:
        pytest.skip(lack("chromium"))
    return found


class Browser:
    """One page."""

    def __init__(self, hears: BinaryIO, speaks: BinaryIO) -> None:
        self._to, self._from = hears, speaks
        self._count = 0
        self._session: dict[str, str] = {}
        target = self.do("Target.createTarget", url="about:blank")["targetId"]
        self._session = {"sessionId": self.do("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]}

    def do(self, method: str, **parameters: object) -> dict[str, Any]:
        """One command of the protocol, and its result."""
        self._count += 1
        words = {"id": self._count, "method": method, "params": parameters, **self._session}
        self._to.write(json.dumps(words).encode() + b"\0")
        self._to.flush()
        while (answer := self._heard()).get("id") != self._count:
            pass  # events, of which we want none
        assert "error" not in answer, answer
        result: dict[str, Any] = answer["result"]
        return result

    def look_like(self, size: tuple[int, int], *, dark: bool) -> None:
        """Have a screen of this size, and a person who likes it dark or not."""
        width, height = size
        self.do("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=2, mobile=width < 500)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.do("Emulation.setEmulatedMedia", features=[scheme])

    def open(self, url: str) -> None:
        self.do("Page.navigate", url=url)

    def value(self, expression: str) -> Any:
        """Of JavaScript; promises are waited for."""
        answer = self.do("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"].get("value")

    def picture(self) -> bytes:
        """What is on the screen, as PNG."""
        return base64.b64decode(self.do("Page.captureScreenshot")["data"])

    def _heard(self) -> dict[str, Any]:
        words = bytearray()
        while (byte := self._from.read(1)) != b"\0":
            assert byte, "the browser has ended"
            words += byte
        heard: dict[str, Any] = json.loads(words)
        return heard


@contextmanager
def browser(
    place: Callable[[], AbstractContextManager[object]] = nullcontext, options: Sequence[str] = ()
) -> Iterator[Browser]:
    """A browser that has never been anywhere; `place` is entered to start it, such as a network namespace. Skips the test
    where there is none."""
    command = [program(), *FLAGS, *options]
    if os.geteuid() == 0:
        command.append("--no-sandbox")  # Chromium does not start as root with it
    its_end_to, to = os.pipe()
    from_, its_end_from = os.pipe()

    def wire() -> None:
        """In the new process: put the pipes where Chromium looks for them, and let all others go first."""
        high = [fcntl.fcntl(end, fcntl.F_DUPFD, 10) for end in (its_end_to, its_end_from)]
        for end, wanted in zip(high, (ITS_EARS, ITS_MOUTH), strict=True):
            os.dup2(end, wanted)
        os.nice(NICE)

    with tempfile.TemporaryDirectory(prefix="browser-", ignore_cleanup_errors=True) as home:
        with place():
            process = subprocess.Popen(
                [*command, f"--user-data-dir={home}"],
                preexec_fn=wire,  # noqa: PLW1509  it duplicates descriptors, and takes no lock
                pass_fds=(ITS_EARS, ITS_MOUTH),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
        os.close(its_end_to)
        os.close(its_end_from)
        with os.fdopen(to, "wb") as hears, os.fdopen(from_, "rb") as speaks:
            try:
                yield Browser(hears, speaks)
            finally:
                process.terminate()
                process.wait(300)  # at its low priority, on a busy machine
