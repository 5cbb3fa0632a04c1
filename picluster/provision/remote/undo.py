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

from picluster.core.node_stores import STORES, Fate
from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.manifest import Entry
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.apt import record_new_packages, remove_packages
from picluster.provision.remote.steps.environment import locate_build_directory
from picluster.provision.remote.steps.files import restore_path
from picluster.provision.remote.steps.images import remove_image
from picluster.provision.remote.steps.kernel import read_sysctl, write_sysctl
from picluster.provision.remote.steps.stores import DeleteStores
from picluster.provision.remote.steps.system import remove_group, remove_member, remove_user
from picluster.provision.remote.steps.units import reload_units, restore_unit

AGENT = "picluster.service"
RUNTIME_PROGRAMS = ("/usr/local/libexec/picluster-step", "/usr/local/libexec/picluster-runtime")
"""Units call it until they are restored. After an upgrade it is newer than they are, so it goes last, with its folders."""


def undo_manifest(node: Node, who: str) -> None:
    """Lock the node, undo every change in its manifest, and delete /var/lib/picluster. Raises Failure if an entry cannot be
    undone, and `ControllerGone` if the controller disconnects."""
    with lock_node(node, who):
        context = StepContext(node)
        record_new_packages(context)
        for index, (label, action) in enumerate(_plan_undo(context)):
            node.controller.begin_step(index, label)
            node.controller.end_step(action())


def _plan_undo(context: StepContext) -> list[tuple[str, Callable[[], bool]]]:
    """Return the steps that undo the manifest, in order, each as a label and a function. Raises Failure if a newer picluster
    has written entries of an unknown kind."""
    entries = context.manifest.entries
    if unknown := {str(entry["kind"]) for entry in entries} - {*UNDO_FUNCTIONS, "package"}:
        raise Failure(
            f"a newer picluster has changed this node, and this version cannot undo everything "
            f"({', '.join(sorted(unknown))}); reset the node with the newer version"
        )
    if not entries:
        return [("forget", lambda: _delete_state(context))] if context.node.locate(STATE).exists() else []
    services = [entry for entry in reversed(entries) if entry["kind"] == "unit" and not entry["there"]]
    services.sort(key=lambda entry: entry["name"] != AGENT)
    other_entries = [entry for entry in reversed(entries) if entry not in services]
    other_entries.sort(
        key=lambda entry: (
            entry["kind"] == "path" and any(f"{path}/".startswith(f"{entry['name']}/") for path in RUNTIME_PROGRAMS)
        )
    )
    steps = [_plan_entry_undo(context, entry) for entry in services]
    deletion = DeleteStores(tuple(store.pattern for store in STORES if store.fate in (Fate.COPY, Fate.LOG)))
    steps.append(("the source, variables and logs of apps", lambda: deletion.apply(context)))
    for kind, group in groupby(other_entries, lambda entry: str(entry["kind"])):
        if kind == "package":
            steps.append(_plan_package_removal(context, list(group)))
        else:
            steps += [_plan_entry_undo(context, entry) for entry in group]
    original_units = [entry["name"] for entry in entries if entry["kind"] == "unit" and entry["there"]]
    steps.append(("restart or reload services with restored files", lambda: reload_units(context, original_units)))
    steps.append(("forget", lambda: _delete_state(context)))
    return steps


def _plan_package_removal(context: StepContext, entries: Sequence[Entry]) -> tuple[str, Callable[[], bool]]:
    """Return the label and the function of one step that removes the packages of all these entries."""
    return f"{len(entries)} packages", lambda: remove_packages(context, entries)


def _plan_entry_undo(context: StepContext, entry: Entry) -> tuple[str, Callable[[], bool]]:
    undo_entry = UNDO_FUNCTIONS[entry["kind"]]
    return f"{entry['kind'].replace('_', ' ')} {entry['name']}", lambda: undo_entry(context, entry)


def _remove_environment(context: StepContext, entry: Entry) -> bool:
    """Delete an entry's virtual environment and any unfinished build of it, and return whether it existed. Raises Failure if
    it stays."""
    environment = context.node.locate(entry["name"])
    existed = environment.exists()
    for directory in (environment, locate_build_directory(environment)):
        shutil.rmtree(directory, ignore_errors=True)
    if environment.exists():
        raise Failure(f"{entry['name']} cannot be removed; check whether its file system is read-only")
    return existed


def _restore_sysctl(context: StepContext, entry: Entry) -> bool:
    """Give a kernel setting its recorded original value, and return whether it differed."""
    if read_sysctl(context.node, entry["name"]) in {None, entry["value"]}:
        return False
    write_sysctl(context.node, entry["name"], entry["value"])
    return True


def _restore_host_name(context: StepContext, entry: Entry) -> bool:
    """Give the running kernel its recorded original host name, and have avahi announce it. Returns whether the name
    differed."""
    if context.node.read_text(entry["name"]) == entry["value"]:
        return False
    context.node.commands.run("hostname", entry["value"], emit=context.emit)
    # avahi announces the name that it read at its start, even after a reload.
    context.node.commands.ask("systemctl", "--no-ask-password", "--quiet", "try-restart", "avahi-daemon.service")
    return True


def _delete_state(context: StepContext) -> bool:
    """Delete the manifest, and then all of /var/lib/picluster. Returns True, or raises Failure."""
    try:
        context.node.state_path("manifest.jsonl").unlink(missing_ok=True)
        sync_directory(context.node.locate(STATE))
        shutil.rmtree(context.node.locate(STATE))
    except OSError as error:
        raise Failure(f"{STATE} cannot be removed: {error.strerror}") from error
    return True


UNDO_FUNCTIONS: dict[str, Callable[[StepContext, Entry], bool]] = {
    "path": restore_path,
    "environment": _remove_environment,
    "image": remove_image,
    "unit": restore_unit,
    "sysctl": _restore_sysctl,
    "host_name": _restore_host_name,
    "user": remove_user,
    "group": remove_group,
    "member": remove_member,
}
