"""Removes what picluster added, and restores what it replaced: the manifest, read backwards. Nothing else is changed.

Our services stop first: after an upgrade their software can be newer than their units, and a service cannot stop cleanly
without its software. The agent is the very first, since it hands its addresses over and stops the services that follow them.

Each entry can be undone twice, so an interrupted run starts again. At the end the manifest is deleted first, since the kept
files are useless without it.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Any

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import alone
from picluster.provision.remote.manifest import Entry, synced
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.protocol import Gone, Talk
from picluster.provision.remote.step_context import Work
from picluster.provision.remote.steps.accounts import remove_group, remove_member, remove_user
from picluster.provision.remote.steps.apt import collect, remove_packages
from picluster.provision.remote.steps.environment import part_of
from picluster.provision.remote.steps.images import forget_image
from picluster.provision.remote.steps.kernel import set_setting, setting
from picluster.provision.remote.steps.restore import restore_path
from picluster.provision.remote.steps.units import reload_units, restore_unit

AGENT = "picluster.service"
STEP_SCRIPT = "/usr/local/libexec/picluster-step"
"""Units call it until they are restored. After an upgrade it is newer than they are, so it goes last, with its folders."""


def serve(talk: Talk, node: Node, request: dict[str, Any]) -> None:
    """The request `undo`."""
    with alone(node, request):
        undo(Work(node, talk.output, talk.wait, talk.gone), talk)


def undo(work: Work, talk: Talk) -> None:
    """Undo everything. Raises Failure where an entry cannot be undone, and Gone."""
    collect(work)
    steps = _steps(work)
    for index, (text, deed) in enumerate(steps):
        if talk.gone():
            raise Gone
        talk.begin(index, text)
        talk.done(deed())


def _steps(work: Work) -> list[tuple[str, Callable[[], bool]]]:
    """The steps in order, each with its name."""
    entries = work.manifest.entries
    if unknown := {str(entry["kind"]) for entry in entries} - {*UNDOES, "package"}:
        raise Failure(
            f"a newer picluster has changed this node, and this one cannot undo everything ({', '.join(sorted(unknown))}); "
            "reset it with the newer one"
        )
    if not entries:
        return [("forget", lambda: _forget(work))] if work.node.at(STATE).exists() else []
    services = [entry for entry in reversed(entries) if entry["kind"] == "unit" and not entry["there"]]
    services.sort(key=lambda entry: entry["name"] != AGENT)
    others = [entry for entry in reversed(entries) if entry not in services]
    others.sort(key=lambda entry: entry["kind"] == "path" and f"{STEP_SCRIPT}/".startswith(f"{entry['name']}/"))
    steps = [_one(work, entry) for entry in services]
    for kind, group in groupby(others, lambda entry: str(entry["kind"])):
        if kind == "package":
            steps.append(_packages(work, list(group)))
        else:
            steps += [_one(work, entry) for entry in group]
    running = [entry["name"] for entry in entries if entry["kind"] == "unit" and entry["there"]]
    steps.append(("restart or reload services with restored files", lambda: reload_units(work, running)))
    steps.append(("forget", lambda: _forget(work)))
    return steps


def _packages(work: Work, entries: Sequence[Entry]) -> tuple[str, Callable[[], bool]]:
    return f"{len(entries)} packages", lambda: remove_packages(work, entries)


def _one(work: Work, entry: Entry) -> tuple[str, Callable[[], bool]]:
    deed = UNDOES[entry["kind"]]
    return f"{entry['kind'].replace('_', ' ')} {entry['name']}", lambda: deed(work, entry)


def _remove_environment(work: Work, entry: Entry) -> bool:
    place = work.node.at(entry["name"])
    there = place.exists()
    for directory in (place, part_of(place)):
        shutil.rmtree(directory, ignore_errors=True)
    if place.exists():
        raise Failure(f"{entry['name']} cannot be removed; check whether its file system is read-only")
    return there


def _restore_setting(work: Work, entry: Entry) -> bool:
    if setting(work.node, entry["name"]) in {None, entry["value"]}:
        return False
    set_setting(work.node, entry["name"], entry["value"])
    return True


def _restore_host_name(work: Work, entry: Entry) -> bool:
    if work.node.text(entry["name"]) == entry["value"]:
        return False
    work.node.commands.run("hostname", entry["value"], emit=work.emit)
    # avahi announces the name that it read at its start, even after a reload.
    work.node.commands.ask("systemctl", "--no-ask-password", "--quiet", "try-restart", "avahi-daemon.service")
    return True


def _forget(work: Work) -> bool:
    try:
        work.node.state("manifest.jsonl").unlink(missing_ok=True)
        synced(work.node.at(STATE))
        shutil.rmtree(work.node.at(STATE))
    except OSError as error:
        raise Failure(f"{STATE} cannot be removed: {error.strerror}") from error
    return True


UNDOES: dict[str, Callable[[Work, Entry], bool]] = {
    "path": restore_path,
    "environment": _remove_environment,
    "image": forget_image,
    "unit": restore_unit,
    "sysctl": _restore_setting,
    "host_name": _restore_host_name,
    "user": remove_user,
    "group": remove_group,
    "member": remove_member,
}
