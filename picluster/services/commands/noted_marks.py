"""Keeps a copy of the apps' marks beside the cluster's secrets, for a recovery in which no card with them is left."""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from pathlib import Path

from picluster.agent.clients.agents import Agents
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import MarkApps
from picluster.core.app_marks import AppMark, Place, find_latest_marks, read_marks
from picluster.core.system.files import create_file, renew_file
from picluster.inventory.files import read_document
from picluster.inventory.toml.editor import TomlEditor
from picluster.services.mark_storage import store_marks

NOTE = "app-marks"


def mark_apps(path: Path, agents: Agents, apps: Sequence[str], place: Place, host: str) -> None:
    """Mark the apps in the cluster of the inventory at `path`. Raises PiclusterError."""
    marks = store_marks(agents, apps, place, host, time.time())
    text = "".join(f"{mark.line}\n" for mark in find_latest_marks([*read_noted_marks(path), *marks]).values())
    if _locate_note(path).exists():
        renew_file(_locate_note(path), text.encode())
    else:
        create_file(_locate_note(path), text, 0o600)


def read_noted_marks(path: Path) -> list[AppMark]:
    note = _locate_note(path)
    return read_marks(note.read_text(encoding="utf-8").splitlines()) if note.exists() else []


def send_noted_marks(path: Path, cluster: Cluster) -> None:
    """Tell the marks to each agent that answers. It keeps those that are newer than its own. Raises ControlError."""
    marks = read_noted_marks(path)
    if not marks:
        return
    for name, status in cluster.statuses().items():
        if any(node.name == name and node.order_storage for node in status.cluster.nodes):
            for mark in marks:
                cluster.ask(name, MarkApps((mark.app,), mark.place.value, str(mark.number), mark.host))


def remove_origins(path: Path, apps: Collection[str]) -> None:
    """Delete the keys that ask for a move from the sections of these apps, which the Pis have now."""
    document = read_document(path)
    editor = TomlEditor(document.text)
    for app in apps:
        for key in ("from", "without"):
            editor.remove_named(("apps", app, key))
    if editor.text != document.text:
        renew_file(path, document.encode(editor.text))


def _locate_note(path: Path) -> Path:
    return path.with_suffix(".secrets") / NOTE
