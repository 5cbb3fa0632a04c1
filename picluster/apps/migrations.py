"""What the moves of earlier releases have left on machines with Docker, and in the cluster."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping

from picluster.apps.moves.crontabs import HostFile
from picluster.apps.moves.projects import MOVED_NETWORK
from picluster.core.model.snapshot import ClusterSnapshot

STAND_INS = ": |false "
"""The commands that 0.7.0 has put before the lines of scripts that it commented out, as a regular expression."""
_FAILING_STAND_IN = re.compile(rf"(?m)^[ \t]*false # {MOVED_NETWORK} [\w.,-]+: ")
_STOPS_AT_ERRORS = re.compile(r"(?m)^(?:#!\S+|\s*set)(?: +[-\w]+)* +(?:-[a-zA-Z]*e[a-zA-Z]*|errexit)\b")


def list_silent_stops(files: Iterable[HostFile]) -> Iterator[str]:
    """Yield the places at which a script ends without a message, since 0.7.0 has put `false` in place of a dump."""
    for file in files:
        for comment in _FAILING_STAND_IN.finditer(file.text):
            before = file.text[: comment.start()]
            if _STOPS_AT_ERRORS.search(before):
                number = before.count("\n") + 1
                yield f"{file.name}, line {number},"


def convert_stop_note(note: str, parts_by_id: Mapping[str, str]) -> list[str]:
    """Return the lines of a stop note in today's form. Those of 0.5.0 are Docker commands with container IDs.

    Containers that are not in `parts_by_id` are left out.
    """
    lines = []
    policies: dict[str, str] = {}
    running: set[str] = set()
    for line in note.splitlines():
        match line.split():
            case ["docker", "update", option, container_id]:
                policies[container_id] = option.removeprefix("--restart=")
            case ["docker", "start", container_id]:
                running.add(container_id)
            case _:
                lines.append(line)
    for container_id in (one for one in parts_by_id if one in policies or one in running):
        state = "running" if container_id in running else "stopped"
        lines.append(f"{parts_by_id[container_id]} {policies.get(container_id, 'no')} {state}")
    return lines


def may_be_exported_without_mark(snapshot: ClusterSnapshot, apps: Collection[str], marked_apps: Collection[str]) -> bool:
    """Return whether the apps are as 0.5.0 left those that it exported: with an ordinary stop, and without a mark."""
    is_stopped = all(view.stopped for view in snapshot.services if view.app in apps)
    return is_stopped and not any(app in marked_apps for app in apps)
