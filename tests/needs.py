"""Leaves out the tests whose program or privilege is missing, and ends the run with one line about them."""

import os
import re
import shutil

import pytest

from tests import programs

REASON = re.compile(r"needs (?P<root>root)?(?: and )?(?:the packages (?P<packages>.+))?$")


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


def program(name):
    """Its path. Leaves out the running test where it is missing."""
    need(name)
    return shutil.which(name, path=programs.PATH)


def closing_line(reasons, *, has_apt):
    """How many tests were left out, by the reason of each, and what to do about it."""
    found = [match for match in map(REASON.search, reasons) if match and any(match.groups())]
    packages = sorted({package for match in found for package in (match["packages"] or "").split()})
    without_program = sum(bool(match["packages"]) for match in found)
    without_root = sum(bool(match["root"]) and not match["packages"] for match in found)
    counts = {"for missing programs": without_program, "for lack of root": without_root}
    counts["that this machine cannot run (ARGS=-rs says why)"] = len(reasons) - without_program - without_root
    line = f"{len(reasons)} {'test was' if len(reasons) == 1 else 'tests were'} left out: "
    line += ", ".join(f"{count} {why}" for why, count in counts.items() if count)
    if not packages:
        return line
    if has_apt:
        return f"{line}. To install the programs, without starting a daemon: sudo make programs"
    return f"{line}. On Debian, the programs come with: apt install {' '.join(packages)}"


def pytest_addoption(parser):
    parser.addoption("--no-skips", action="store_true", help="a test that this machine cannot run is a failure")


def pytest_configure():
    os.environ["PATH"] = programs.PATH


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
    if reasons := [report.longrepr[2] for report in reporter.stats.get("skipped", ())]:
        reporter.write_line(closing_line(reasons, has_apt=programs.has_apt()))
