"""Leaves out the tests whose program or privilege is missing, and ends the run with one line about them."""

import os
import platform
import re
import shutil
import socket
from pathlib import Path

import pytest

from picluster.core.portable.host import drop_forbidden_path_entries
from tests import programs

REASON = re.compile(r"needs (?P<root>root)?(?: and )?(?:the packages (?P<packages>.+))?$")
NO_HISTORY = "needs the project's history"


def lack(*names):
    """Why a test that needs these programs of the list, or "root", cannot run here; empty where it can."""
    packages = programs.missing_packages(name for name in names if name != "root")
    parts = ["root"] if "root" in names and os.geteuid() != 0 else []
    parts += [f"the packages {' '.join(packages)}"] if packages else []
    return f"needs {' and '.join(parts)}" if parts else ""


def need(*names):
    """For fixtures and helpers: leaves out the running test where one of them is missing."""
    if reason := lack(*names):
        pytest.skip(reason)


def need_ipv6():
    """Leaves out the running test on a kernel that was built or started without it, or has it switched off."""
    switch = Path("/proc/sys/net/ipv6/conf/default/disable_ipv6")
    try:
        socket.socket(socket.AF_INET6).close()
    except OSError:
        pytest.skip("this kernel has no IPv6")
    if switch.exists() and switch.read_text().strip() == "1":
        pytest.skip("IPv6 is switched off")


def is_linux_at_least(*version):
    return tuple(map(int, re.findall(r"\d+", platform.release())[:2])) >= version


needs_owned_tables = pytest.mark.skipif(not is_linux_at_least(6, 9), reason="before Linux 6.9, any program can flush a gate")


def program(name):
    """Its path. Leaves out the running test where it is missing."""
    need(name)
    return shutil.which(name, path=programs.PATH)


def closing_line(reasons, *, has_apt, without_long=False):
    """How many tests were left out, by the reason of each, and how to get them; empty if none was."""
    found = [match for match in map(REASON.search, reasons) if match and any(match.groups())]
    packages = sorted({package for match in found for package in (match["packages"] or "").split()})
    install = "sudo make programs, which starts no daemon" if has_apt else f"on Debian: apt install {' '.join(packages)}"
    counts = {
        f"for missing programs ({install})": sum(bool(match["packages"]) for match in found),
        "for lack of root (sudo make test-all)": sum(bool(match["root"]) and not match["packages"] for match in found),
        "for lack of history (a whole git clone)": sum(reason.endswith(NO_HISTORY) for reason in reasons),
    }
    counts["that this machine cannot run (ARGS=-rs says why)"] = len(reasons) - sum(counts.values())
    parts = [f"{count} {why}" for why, count in counts.items() if count]
    parts += ["the long ones (make test-all scenarios; sudo make machines)"] if without_long else []
    return f"Tests left out: {', '.join(parts)}" if parts else ""


def pytest_addoption(parser):
    parser.addoption("--no-skips", action="store_true", help="a test that this machine cannot run is a failure")


def pytest_configure():
    os.environ["PATH"] = programs.PATH
    drop_forbidden_path_entries()  # as the command does at its start


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    need(*(name for marker in item.iter_markers("needs") for name in marker.args))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and item.config.getoption("no_skips"):
        report.outcome = "failed"
    return report


def pytest_unconfigure(config):
    """This comes after pytest's own last line."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if reporter is None or hasattr(config, "workerinput"):
        return
    reasons = [report.longrepr[2] for report in reporter.stats.get("skipped", ())]
    whole = config.args_source is config.ArgsSource.TESTPATHS and "passed" in reporter.stats
    without_long = whole and "not scenario" in config.getoption("markexpr")
    if line := closing_line(reasons, has_apt=programs.has_apt(), without_long=without_long):
        reporter.write_line(line)
