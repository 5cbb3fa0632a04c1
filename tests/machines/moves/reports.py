"""Reads what commands and nodes report, without relying on the wording."""

import tomllib

from picluster.agent.system.control import fetch_local_status
from picluster.services.orders.mark_storage import collect_marks
from tests.machines.reports import parse_json


def fetch_json(stage, *words, code=None):
    return parse_json(stage.picluster(*words, "--json", code=code, most_s=300.0).text)


def list_problems(diagnosis, check):
    """Return the findings of one check in `doctor --json` that are not good."""
    findings = [finding for finding in diagnosis["findings"] if finding["check"] == check]
    assert findings, f"doctor has no findings for {check!r}"
    return [finding for finding in findings if finding["verdict"] != "good"]


def count_changes(result):
    """`result` is that of `up --json`."""
    return sum(node["changes"] for node in result["report"]["nodes"])


def list_unproved(report, apps):
    """Return the apps that have no check mark in the report of a move."""
    return [app for app in apps if f"✓ {app} " not in report]


def list_waiting_apps(stage):
    """Return the apps that the inventory still expects from Docker."""
    apps = tomllib.loads((stage.desk / "home.toml").read_text())["apps"]
    return [name for name, keys in apps.items() if "from" in keys]


def read_marks(stage):
    return collect_marks(fetch_local_status(stage.world.run_dir("pi1")).cluster)


def list_group(stage, app):
    """Return the apps that have moved together with this one."""
    marks = read_marks(stage)
    return {name for name, mark in marks.items() if mark.number == marks[app].number}
