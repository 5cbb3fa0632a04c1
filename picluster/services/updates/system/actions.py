"""What the program for updates (`picluster.services.updates.system.program`) does with a node's records, files and data."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from picluster.core.model.serialization import Plain, to_plain
from picluster.errors import ProvisionError
from picluster.inventory.stored import StoredInventory
from picluster.provision.remote.node import Node
from picluster.provision.versions import Version
from picluster.services.layers.places import LAYER_FOLDERS
from picluster.services.updates.addresses import describe_new_address
from picluster.services.updates.items import ImageItem, is_owner_file
from picluster.services.updates.node_paths import FAILED, FOLLOWS, SKIPPED
from picluster.services.updates.record import (
    Conclusion,
    DataState,
    LastUpdate,
    Phase,
    Side,
    TrialOptions,
    TrialResult,
    UpdateRecord,
)
from picluster.services.updates.system.agent_calls import fetch_holder_versions
from picluster.services.updates.system.data import list_files_written_since, list_volume_data
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.system.trial_unit import refuse_second_trial, start_follower
from picluster.services.updates.system.units import is_making_progress, read_unit_state
from picluster.services.updates.system.updater import ERRORS, Updater

POLL_S = 0.1
ARRIVAL_S = 30.0
LONGEST_FOLLOWING_S = 7_200.0
"""A slow start may take an hour."""
SHOWN_FILES = 5


def run_action(action: str, name: str, arguments: tuple[str, ...]) -> int:
    """Run an action such as "stage" or "finish" for the group `name`, write its result as JSON, and return the exit
    code."""
    files = UpdateFiles(Node(), name)
    if action in ("prepare", "recover"):
        return _run_systemd_hook(files, action, arguments)
    update_id = next((argument.removeprefix("id=") for argument in arguments if argument.startswith("id=")), "")
    actions: dict[str, Callable[[], object]] = {
        "stage": lambda: _stage_update(files, files.take_offer(), follows="follow" in arguments),
        "follow": lambda: _follow_holder(files, update_id),
        "stage-rollback": lambda: _stage_update(
            files, build_rollback_update(files, arguments[0], arguments[-1], with_data="data" in arguments)
        ),
        "attempt": lambda: _run_trial(files, update_id, TrialOptions.from_arguments(arguments)),
        "finish": lambda: finish_update(files, Conclusion(arguments[0]), update_id),
        "previous": lambda: _summarize_last_update(files, arguments) or {},
        "sections": lambda: files.set_containers(arguments[0], StoredInventory.read(arguments[1])),
        "at-work": lambda: is_making_progress(name, arguments[1:], float(arguments[0])),
    }
    write = files.append_progress if action == "attempt" else _print_json
    try:
        write({"result": to_plain(actions[action]())})
    except ERRORS as error:
        write({"error": str(error)})
        return FAILED
    return 0


def _print_json(message: Plain) -> None:
    print(json.dumps(message), flush=True)


def _run_systemd_hook(files: UpdateFiles, action: str, arguments: tuple[str, ...]) -> int:
    """Run "prepare" before a unit starts, or "recover" after a trial's process has ended. Return the exit code for systemd.

    The code is `SKIPPED` if the unit is not to start, and `FAILED` after an error, which is printed.
    """
    try:
        if action == "prepare":
            return 0 if Updater(files).prepare(*arguments) else SKIPPED
        Updater(files).recover()
    except ERRORS as error:
        print(f"the update of {files.name}: {error}", file=sys.stderr)
        return FAILED
    return 0


def _run_trial(files: UpdateFiles, update_id: str, options: TrialOptions) -> TrialResult:
    """Try the update on this node, and return the result. The `options` may have the controller's offer staged first.

    Raises ProvisionError if the staged update is not the one with `update_id`.
    """
    if options.stage or options.gated:
        with files.hold_lock():
            _record_update(files, files.take_offer())
    return Updater(files).attempt(update_id, options)


def _stage_update(files: UpdateFiles, update: UpdateRecord, *, follows: bool = False) -> bool:
    """Record the update as staged, and return `follows`. Raises ProvisionError if a trial of the group is running."""
    refuse_second_trial(files.name)
    with files.hold_lock():
        _record_update(files, update)
    if follows:
        files.runtime_path(FOLLOWS.format(update.id)).touch()
        start_follower(files.name, update.id)
    return follows


def _follow_holder(files: UpdateFiles, update_id: str) -> None:
    """Conclude the staged update as soon as the holder reports its version, which it does after a passed trial.

    No node reports an undo. The update then stays staged, as it does after a takeover, and the data decides at each start.
    """
    permit = files.runtime_path(FOLLOWS.format(update_id))
    offered = files.read_offered_digest()
    began_s = time.monotonic()
    try:
        while permit.exists() and (waited_s := time.monotonic() - began_s) < LONGEST_FOLLOWING_S:
            update = files.read_open_update()
            if update is None or (update.id, update.phase) != (update_id, Phase.STAGED):
                return
            if offered and offered in fetch_holder_versions(update.units):
                with files.hold_lock():  # a start waits for it
                    is_idle = all(read_unit_state(unit).active in ("inactive", "failed") for unit in update.units)
                    if is_idle and permit.exists() and files.read_open_update() == update:
                        files.conclude(update, Side.NEW)
                return
            time.sleep(min(5.0, 0.5 + waited_s / 100))
    finally:
        permit.unlink(missing_ok=True)


def _record_update(files: UpdateFiles, update: UpdateRecord) -> None:
    """Record the update as staged, in place of any interrupted one, whose changes to plain folders are undone first."""
    files.adopt_interrupted_update(update.units)
    earlier = files.read_open_update()
    if earlier is not None and earlier.phase is not Phase.PROVEN and earlier.data is not DataState.UNTOUCHED:
        for volume, data in zip(earlier.volumes, list_volume_data(earlier), strict=True):
            if not volume.snapshots and not volume.mirrored:  # its service has not started since the interruption
                data.undo()
    files.stage(update)


def finish_update(files: UpdateFiles, conclusion: Conclusion, update_id: str) -> bool:
    """End a staged update with the old or the new version, as another node's trial has decided.

    Returns False if the new version's data had to arrive first and did not in time. The service's next start then concludes
    it. Nothing changes if no update is staged. Raises ProvisionError if the open update has another ID than `update_id`.
    """
    update = files.read_open_update()
    deadline_s = time.monotonic() + ARRIVAL_S
    while (
        conclusion is Conclusion.FOLLOW
        and update is not None
        and not all(data.has_arrived() for data in list_volume_data(update))
    ):
        if time.monotonic() > deadline_s:
            return False
        time.sleep(POLL_S)
    with files.hold_lock():
        update = files.read_open_update(update_id)
        if update is not None and update.phase is Phase.STAGED:
            files.conclude(update, Side.OLD if conclusion is Conclusion.OLD else Side.NEW)
    return True


def _summarize_last_update(files: UpdateFiles, services: Sequence[str]) -> LastUpdate | None:
    """Return what the controller needs to know to roll back the last update of these services, or None if there is none."""
    if (update := files.find_previous_update(services)) is None:
        return None
    saved = [(volume, data) for volume, data in zip(update.volumes, list_volume_data(update), strict=True) if volume.saved]
    new = update.version or Version()
    old = update.version_before or Version()
    since_s = update.proven_s or new.number
    written_files = [name for volume, _ in saved if since_s for name in list_files_written_since(volume.path, since_s)]
    written_files.sort(key=lambda name: f"/{LAYER_FOLDERS}/" in name)  # the owner knows the mounted files best
    return LastUpdate(
        id=update.id,
        name=update.name,
        versions=new.digest and f"{old.digest[:4]} {new.digest[:4]}",
        number=files.read_installed_version(update).number,
        changed=update.changed,
        units=update.units,
        running=update.running,
        app=update.app,
        sections=update.app
        and files.hide_values(StoredInventory.read(update.inventory_before).extract_app(update.app)).to_text(),
        unsaved=tuple(volume.path for volume in update.volumes if not volume.saved),
        tried_s=since_s,
        uses_data=bool(saved),
        has_data=all(data.find_saved_data(update.saved_name, update.version_before).exists() for _, data in saved),
        images={item.service: Path(item.target).name for item in update.old if isinstance(item, ImageItem)},
        has_files=any(map(is_owner_file, update.old)),
        written=len(written_files),
        newest=tuple(written_files[:SHOWN_FILES]),
        address_note=describe_new_address(update.changed, update.inventory_before, files.read_inventory_text()),
    )


def build_rollback_update(files: UpdateFiles, new_id: str, number: str, *, with_data: bool) -> UpdateRecord:
    """Return the update that takes the last one back; `with_data` also brings the earlier data back.

    Raises ProvisionError if the node knows no earlier version. `number` is the version number, in digits, that the restored
    version gets. A version that was never recorded has no known parts.
    """
    if (last := files.find_previous_update()) is None:
        raise ProvisionError(f"this node has no earlier version of {files.name}")
    volumes = tuple(volume for volume in last.volumes if volume.saved)
    present = files.read_installed_version(last)
    version = last.version_before if last.version_before and last.version_before.digest else Version(digest=new_id)
    copied_volumes = tuple(volume.name for volume in last.volumes if volume.snapshots or volume.mirrored)
    scope = present if present.digest else Version(services=last.changed, volumes=copied_volumes)
    scope = replace(scope, services=tuple(dict.fromkeys((*scope.services, *version.services))))
    earlier_parts = (*present.parts, *present.earlier)
    items = files.list_earlier_items(last)
    return replace(
        UpdateRecord(last.name, new_id, last.units, last.changed, volumes, items, reloads=last.reloads and not volumes),
        inventory=last.inventory_before or last.inventory,
        inventory_before=last.inventory,
        rolls_back=last.id,
        app=last.app,
        data_from=last.saved_name if with_data else "",
        running=() if with_data else last.running,
        version=Version(
            int(number),
            version.digest,
            new_id,
            scope.services,
            scope.volumes,
            version.parts,
            earlier_parts,
            ports=version.ports,
        ).record_predecessors(present),
        version_before=present,
    )
