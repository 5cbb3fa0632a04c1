"""Keeps a copy of the app marks beside the cluster's secrets, for a recovery in which no card with them is left.

An app's mark says whether the Pis have it, await it from Docker, or have given it away.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from pathlib import Path

from picluster.agent.clients.agents import Agents
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import MarkApps
from picluster.core.app_marks import AppMark, AppPlace, find_latest_marks, parse_marks
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.inventory.files import read_document
from picluster.inventory.toml.editor import TomlEditor
from picluster.services.orders.mark_storage import store_marks

MARKS_FILE = "app-marks"


def mark_apps(path: Path, agents: Agents, apps: Sequence[str], place: AppPlace, host: str) -> None:
    """Record whether the Pis or the Docker `host` has these apps: in the cluster, and beside the inventory at `path`.

    Raises PiclusterError.
    """
    marks = store_marks(agents, apps, place, host, time.time())
    text = "".join(f"{mark.line}\n" for mark in find_latest_marks([*read_saved_app_marks(path), *marks]).values())
    if _marks_file_path(path).exists():
        replace_file_without_backup(_marks_file_path(path), text.encode())
    else:
        create_file(_marks_file_path(path), text, 0o600)


def read_saved_app_marks(path: Path) -> list[AppMark]:
    """Return the app marks that are saved beside the inventory at `path`. They say whether the Pis or Docker has an app."""
    marks_file = _marks_file_path(path)
    return parse_marks(marks_file.read_text(encoding="utf-8").splitlines()) if marks_file.exists() else []


def send_saved_app_marks(path: Path, cluster: Cluster) -> None:
    """Send the app marks that are saved beside the inventory at `path` to each agent that answers and reports a storage for
    orders. Raises ControlError.

    An agent keeps the marks that are newer than its own.
    """
    marks = read_saved_app_marks(path)
    if not marks:
        return
    for name, status in cluster.fetch_statuses().items():
        if any(node.name == name and node.order_storage for node in status.cluster.nodes):
            for mark in marks:
                cluster.ask(name, MarkApps((mark.app,), mark.place.value, str(mark.number), mark.host))


def remove_origins(path: Path, apps: Collection[str]) -> None:
    """Delete the keys `from` and `without`, which ask for a move from Docker, from these apps in the inventory file."""
    document = read_document(path)
    editor = TomlEditor(document.text)
    for app in apps:
        for key in ("from", "without"):
            editor.remove_path(("apps", app, key))
    if editor.text != document.text:
        replace_file_without_backup(path, document.encode(editor.text))


def _marks_file_path(path: Path) -> Path:
    return path.with_suffix(".secrets") / MARKS_FILE
