"""Finds out whether a new volume is a removed one under another name."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.controller.edits.findings import RefusalCode
from picluster.controller.edits.holdings import DataLocation, EditSituation
from picluster.controller.edits.renames import map_mounted_folders
from picluster.core.model.containers import Volume
from picluster.core.model.services import Service
from picluster.inventory.apps import apps_of
from picluster.provision.plan import Refusal


def find_earlier_name(
    volume: Volume, removed: Mapping[str, DataLocation], successors: Mapping[Service, Service], new_volumes: list[Volume]
) -> str:
    """Return the name that a new volume had before the edit, or "" if the inventory proves none.

    The proof is `was`, the same path, or a service that stays and has the whole new volume in the place of a removed one.
    Any other `was` may be left from an earlier edit, and comes last.
    """
    if volume.was and volume.was in removed:
        return volume.was
    candidates = {name for name, home in removed.items() if home.volume.path == volume.path}
    for old, successor in successors.items() if not candidates else ():
        lost = {other.name for other in old.volumes if other.name in removed} - {other.was for other in new_volumes}
        lost -= {name for name in lost if removed[name].volume.path in {other.path for other in new_volumes}}
        if old.container and successor.container:
            before = map_mounted_folders(old)
            after = map_mounted_folders(successor)
            pairs = [(place.key, after[target].key) for target, place in before.items() if target in after]
            destinations = {
                name: {(to[0], to[1] == origin[1]) for origin, to in pairs if origin[0] == name} for name in lost
            }
            candidates |= {name for name in lost if destinations[name] == {(volume.name, True)}}
        elif [
            added
            for added in successor.volumes
            if added in new_volumes and added.path not in {earlier.path for earlier in old.volumes}
        ] == [volume]:
            candidates |= lost
    return candidates.pop() if len(candidates) == 1 else volume.was or ""


def refuse_unclear_rename(situation: EditSituation, volume: Volume, unclaimed: list[str]) -> Iterator[Refusal]:
    """Yield a refusal if a new volume without `was` may be one of the removed, `unclaimed` ones, or if its `was` names a
    volume that no node has."""
    app = next((app.name for app in apps_of(situation.asked).values() if app.volume == volume.name), "")
    section = f"[apps.{app}]" if app else f"[volumes.{volume.name}]"
    if volume.was is None and unclaimed:
        reason = f"{volume.name} is new, but it may be a new name for {' or '.join(unclaimed)}"
        advice = f'To keep that data, set was = "{unclaimed[0]}" in {section}. To start empty, set was = ""'
        yield Refusal(RefusalCode.UNCLEAR_RENAME, volume.name, reason, advice)
    elif volume.was and any(situation.list_inventories()):
        reason = f"{volume.name} would get the data of {volume.was}, which no node has"
        yield Refusal(
            RefusalCode.UNCLEAR_RENAME, volume.name, reason, f'Correct `was` in {section}. To start empty, set was = ""'
        )
