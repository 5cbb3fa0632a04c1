"""Gives every run the same surroundings; and after the last scenario, tells what the client saw in each."""

from __future__ import annotations

import gc
import json
import os
import signal
import sys
from collections.abc import Generator

import pytest
from hypothesis import HealthCheck, settings

from tests import surroundings

ROWS = "scenario"
HEADING = f"{'what happens':<66} {'held':<7} {'then':<27} {'outage':>9} {'lost':>7}  two at once"


def pytest_configure() -> None:
    if sys.platform != "linux":
        return
    from tests import own_network  # noqa: PLC0415  it loads only on Linux

    own_network.enter()
    # The programs under test would inherit signals that are ignored: a shell does that to Ctrl-C for what runs in its
    # background, and nohup to the hangup. A handler is not inherited, and this process still outlives its terminal.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in (signal.SIGHUP, signal.SIGQUIT):
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, lambda *_: None)


def pytest_sessionstart(session: pytest.Session) -> None:
    """By now pytest has set up its own output by the person's settings."""
    surroundings.tidy(os.environ)
    os.umask(0o022)  # the files that tests make stand for those of other accounts and machines
    is_fixed = session.config.getoption("hypothesis_seed") is None  # ARGS=--hypothesis-seed=7 draws other examples
    # By default an example fails if it takes 200 ms, as any may on a busy machine.
    settings.register_profile("patient", deadline=None, derandomize=is_fixed, suppress_health_check=[HealthCheck.too_slow])
    settings.load_profile("patient")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """What is loaded now stays to the end: searching it for garbage would take a third of the time of collecting."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    rows = [
        row
        for reports in terminalreporter.stats.values()
        for report in reports
        for name, value in getattr(report, "user_properties", ())
        if name == ROWS and getattr(report, "when", "") == "call"
        for row in json.loads(str(value))
    ]
    if not rows:
        return
    terminalreporter.section("what the client saw")
    terminalreporter.write_line(HEADING)
    for title, held, then, outage_ms, lost, double_ms in rows:
        cells = f"{title:<66} {held:<7} {then:<27} {outage_ms:>6.0f} ms {lost:>7}  {double_ms:.0f} ms"
        terminalreporter.write_line(cells)
