"""Judges what an edit does to the data of volumes."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping

from picluster.controller.edits.findings import (
    Finding,
    Notice,
    RefusalCode,
    RemovedVolume,
    RequiredNodes,
    RequiredStop,
    join_unique_names,
)
from picluster.controller.edits.holdings import (
    DataLocation,
    DataMigration,
    EditSituation,
    Holdings,
    collect_used_volumes,
    runners,
    storage_kind_of,
)
from picluster.controller.edits.layer_rules import judge_layers
from picluster.controller.edits.renames import find_moved_folders, map_mounted_folders
from picluster.controller.edits.volume_migrations import (
    judge_incoming_folder,
    judge_migration,
    list_installed_users,
    list_requested_users,
    refuse_missing_data,
    refuse_unfit_first_node,
    require_stop,
)
from picluster.controller.edits.volume_room import refuse_oversized_data
from picluster.core.majority import is_majority
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Service
from picluster.core.node_stores import SET_ASIDE_IN_REPLICA
from picluster.inventory.apps import apps_of
from picluster.provision.plan import EMPTY_VOLUME_NOTICE, Refusal
from picluster.services.layers.places import LAYER_VOLUMES
from picluster.volumes.install.volume_sizes import explain_resize_refusal
from picluster.volumes.install.volume_space import COPIES
from picluster.volumes.rules.kept_names import classify_only_copy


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


START_EMPTY_ADVICE = "To discard that data, remove the service, run picluster up, and add it again with another volume name"


def judge_volumes(situation: EditSituation, successors: Mapping[Service, Service]) -> Iterator[Finding]:
    """Yield the notices, stops, data migrations and refusals for the volumes that the edit adds, changes or removes.

    `successors` maps each installed service to its form after the edit.
    """
    removed = {name: home for name in _list_removed_volumes(situation) if (home := situation.locate_data(name))}
    moves = find_moved_folders(successors)
    homes = {name: situation.locate_data(name) for name in collect_used_volumes(situation.asked)}
    new_volumes = [volume for volume in collect_used_volumes(situation.asked).values() if homes[volume.name] is None]
    for volume in new_volumes:
        if earlier := find_earlier_name(volume, removed, successors, new_volumes):
            homes[volume.name] = removed.pop(earlier, None) or situation.locate_data(earlier)
            moves = {
                target: origin
                for target, origin in moves.items()
                if (target.key[0], origin.key[0]) != (volume.name, earlier)
            }
    in_use = {place.key for service in situation.installed_services for place in map_mounted_folders(service).values()}
    moves = {target: origin for target, origin in moves.items() if target.key not in in_use}
    unclaimed = [name for name in removed if name not in {origin.key[0] for origin in moves.values()}]
    unclaimed = [name for name in unclaimed if not is_within(removed[name].volume.path, LAYER_VOLUMES)]
    for volume in collect_used_volumes(situation.asked).values():
        home = homes[volume.name]
        arriving = {target: origin for target, origin in moves.items() if target.volume == volume}
        refusals = [*_refuse_foreign_mounts(situation, volume, home), *_refuse_duplicate_data(situation, volume, home)]
        may_be_renamed = not arriving and not is_within(volume.path, LAYER_VOLUMES)
        refusals += refuse_unclear_rename(situation, volume, unclaimed if may_be_renamed else []) if home is None else ()
        if refusals:
            yield from refusals
        elif home is None:
            if not arriving:
                yield from _judge_new_volume(situation, volume)
        elif home.kind:
            yield from _judge_copied_volume_edit(situation, home, volume, begins_anew=bool(arriving))
        else:
            yield from _judge_directory_edit(situation, home, volume)
        for target, origin in () if refusals else arriving.items():
            yield from judge_incoming_folder(situation, origin, volume, target.folder)
    yield from judge_layers(situation, successors, homes, {target.key[0] for target in moves})
    yield from _judge_removed_volumes(removed, successors)


def _judge_removed_volumes(removed: Mapping[str, DataLocation], successors: Mapping[Service, Service]) -> Iterator[Finding]:
    for name, home in removed.items():
        yield RemovedVolume(home.volume)
        for old, successor in successors.items():  # only the replicator with the old inventory can close it
            if any(volume.name == name and volume.is_copied for volume in old.volumes):
                yield from (RequiredStop(old.name), RequiredStop(successor.name))
        if home.nodes:
            yield Notice(
                f"the volume {name} is no longer used or backed up. Its data stays in {_describe_data_location(home)}"
            )


def _list_removed_volumes(situation: EditSituation) -> list[str]:
    """Return the names of the installed volumes that the requested inventory lacks."""
    names = {
        name for _, inventory in situation.list_inventories() for name in collect_used_volumes(inventory)
    } - collect_used_volumes(situation.asked).keys()
    return [name for name in sorted(names) if situation.list_volume_versions(name)]


def _refuse_foreign_mounts(situation: EditSituation, volume: Volume, home: DataLocation | None) -> Iterator[Refusal]:
    """Yield a refusal if a node mounts a disk of its own at or below the path of a copied volume."""
    is_running = home is not None and bool(home.kind) and home.volume.path == volume.path
    for node in volume.nodes if volume.is_copied else ():
        mounts = situation.seen[node].mounts if node in situation.seen else ()
        if conflicts := [
            path for path in mounts if path == volume.path or (is_within(path, volume.path) and not is_running)
        ]:
            reason = (
                f"{volume.name} cannot be replicated at {volume.path} because {node} has a disk mounted at {conflicts[0]}"
            )
            advice = f"To use that disk, remove `keep` and list only {node} in `nodes`. To replicate it, choose another path"
            if home is None:
                advice += f", and first copy the files there on {node}: sudo cp -a {volume.path}/. NEW-PATH"
            yield Refusal(
                RefusalCode.MOUNT_POINT,
                volume.name,
                reason,
                advice + (": the data moves with it" if home is not None else ""),
            )
            return


def _refuse_duplicate_data(situation: EditSituation, volume: Volume, home: DataLocation | None) -> Iterator[Refusal]:
    """Yield a refusal for each node that has data of the volume in two forms, such as a btrfs file and a directory.

    Earlier versions applied a change of `keep` without the data, so only the user knows which data is right.
    """
    name = volume.name
    for node in (node for node in volume.nodes if node in situation.seen):
        kinds = situation.seen[node].list_storage_kinds(name)
        old = dict(situation.list_volume_versions(name)).get(node)
        files = [f"{COPIES}/{name}.{kind}" for kind in kinds]
        if len(kinds) > 1:
            advice = f"Move the one that you do not need out of {COPIES} on each node, and restart picluster-volumes there"
            yield Refusal(
                RefusalCode.TWO_VERSIONS, name, f"{node} has data for {name} in both {join_unique_names(files)}", advice
            )
        elif kinds and home and old and not old.is_copied and kinds[0] != storage_kind_of(volume):
            keep = "every write" if kinds[0] == "drbd" else "10 s"
            advice = f'To use the file, set keep = "{keep}" again. To use the directory, move the file out of {COPIES}'
            yield Refusal(
                RefusalCode.TWO_VERSIONS, name, f"{node} has data for {name} in both {old.path} and {files[0]}", advice
            )


def _judge_new_volume(situation: EditSituation, volume: Volume) -> Iterator[Finding]:
    """Yield a notice of whether a new volume starts empty or with the files at its path, and a refusal if these do not fit.

    Nothing is yielded if its first node is silent or not set up, or if the volume has been used before.
    """
    first = volume.nodes[0]
    if is_within(volume.path, LAYER_VOLUMES):
        yield from _judge_new_layer_volume(situation, volume)
    elif first in situation.seen and situation.seen[first].inventory and not situation.latest_record(volume.name).turn:
        has_data = situation.seen[first].has_data(volume.path)
        with_data = f"the new volume {volume.name} starts with the contents of {volume.path} on {first}"
        yield Notice(with_data if has_data else EMPTY_VOLUME_NOTICE.format(volume.name))
        yield from refuse_oversized_data(situation, volume, first, situation.seen[first].filled.get(volume.path, 0))


def _judge_new_layer_volume(situation: EditSituation, volume: Volume) -> Iterator[Finding]:
    """A new volume waits for all voters and all of its nodes, so an app that runs would stop while one is off."""
    installed = {service.name for service in situation.installed_services}
    apps = [user.app for user in list_requested_users(situation, volume) if user.name in installed]
    if apps and not situation.latest_record(volume.name).turn:
        nodes = tuple(dict.fromkeys((*volume.nodes, *situation.asked.configuration.voters)))
        yield RequiredNodes(apps[0], f"giving {apps[0]} a volume for its files", nodes)
        yield Notice(f"{apps[0]} gets a volume for the files that it writes outside its mounts")


# ── the data is in a plain directory ────────────────────────────────────────────────────────────────────────────────────


def _judge_directory_edit(situation: EditSituation, home: DataLocation, volume: Volume) -> Iterator[Finding]:
    """Yield the findings for the edit of a volume whose data is in a plain directory so far."""
    old = home.volume
    if old == volume and situation.list_volume_versions(volume.name):
        return
    if missing := list(refuse_missing_data(situation, old, volume)):
        yield from missing
        return
    kinds = {kind for holdings in situation.seen.values() for kind in holdings.list_storage_kinds(old.name)}
    if (
        not old.is_copied
        and old.name == volume.name
        and situation.latest_record(old.name).turn
        and kinds == {storage_kind_of(volume)}
    ):
        yield Notice(f"{volume.name} reverts to the data from when it was last replicated, not the data in {old.path}")
        return
    keepers = tuple(node for node in home.nodes if node in (volume.nodes[:1] if volume.is_copied else volume.nodes))
    if home.nodes and not keepers:
        node = home.nodes[0]
        advice = f"List {node} first in `nodes`"
        if node not in volume.nodes:
            advice += " and set `keep`; after picluster up, move the service, then remove that node from `nodes`"
        reason = f"the data of {old.name} is in {old.path} on {join_unique_names(home.nodes)} and would be left behind"
        yield Refusal(
            RefusalCode.DATA_ELSEWHERE,
            volume.name,
            reason,
            advice + (f". {START_EMPTY_ADVICE}" if node not in situation.seen else ""),
        )
        return
    if others := [node for node in home.nodes if node not in keepers]:
        yield Notice(f"the data of {old.name} in {old.path} on {join_unique_names(others)} is kept but no longer used")
    is_stale = bool(situation.latest_record(old.name).turn) or (
        bool(kinds) and (kinds, old.name) != ({storage_kind_of(volume)}, volume.name)
    )
    copiers = keepers if old.path != volume.path else ()
    if copiers or is_stale:
        yield from judge_migration(situation, DataMigration(home, volume, copiers))
        return
    becomes_copied = volume.is_copied and not old.is_copied
    if becomes_copied:
        yield from refuse_unfit_first_node(situation, volume)
        nodes = (*situation.asked.configuration.voters, *old.nodes, *volume.nodes[: 2 if volume.mirrored else 1])
        yield RequiredNodes(volume.name, f"the first copy of {volume.name}", nodes)
        for node in (node for node in keepers if node in situation.seen):
            yield Notice(
                f"{volume.name} starts with a copy of {old.path} on {node}; "
                "the original files stay there, hidden by the volume"
            )
            yield from refuse_oversized_data(situation, volume, node, situation.seen[node].filled[old.path])
    # The first service that restarts would take the copy, while the others still write to the directory.
    if old.path != volume.path or (
        becomes_copied and len({service.name for service in list_installed_users(situation, old.name)}) > 1
    ):
        yield from require_stop(situation, old.name, f"the new location of {volume.name}", old.nodes)


# ── the data is in a copied volume ──────────────────────────────────────────────────────────────────────────────────────


def _judge_copied_volume_edit(
    situation: EditSituation, home: DataLocation, volume: Volume, *, begins_anew: bool
) -> Iterator[Finding]:
    """Yield the findings for the edit of a copied or mirrored volume: its data stays, is migrated, or the edit is refused.

    `begins_anew` means that a folder of another volume comes into it.
    """
    old = home.volume
    [source] = home.nodes
    present_mb = situation.seen[source].files.get(f"{old.name}.{home.kind}", 0) if source in situation.seen else 0
    resize_obstacle = (
        explain_resize_refusal(volume, present_mb) if volume.is_copied and present_mb not in (0, volume.size_mb) else ""
    )
    is_resized = (old.size_mb, old.grows) != (volume.size_mb, volume.grows)
    is_same = (old.name, home.kind) == (volume.name, storage_kind_of(volume)) and not (resize_obstacle and is_resized)
    leaves_disk = _is_on_disk(situation, home, source) and volume.disk_on(source) != old.disk_on(source)
    if begins_anew or not is_same or (leaves_disk and len(old.nodes) == 1):
        if source not in (volume.nodes[:1] if volume.is_copied else volume.nodes):
            yield _refuse_leaving_data_behind(situation, home, volume, volume.nodes[:1], f"List {source} first in `nodes`")
        elif source in situation.seen and not present_mb and not old.disk_on(source):
            reason = f"the data of {old.name} was last on {source}, which no longer has it"
            advice = f"Recover the data first: picluster recover. {START_EMPTY_ADVICE}"
            yield Refusal(RefusalCode.DATA_MISSING, volume.name, reason, advice)
        else:
            yield from judge_migration(situation, DataMigration(home, volume, (source,)))
        return
    eligible = [
        node
        for node in volume.nodes
        if all(node in runners(situation.asked, user) for user in list_requested_users(situation, volume))
    ]
    was_eligible = all(source in nodes for service, nodes in situation.installed_services.items() if old in service.volumes)
    if leaves_disk:
        others = tuple(node for node in eligible if node != source and volume.disk_on(node) == old.disk_on(node))
        yield _refuse_leaving_data_behind(
            situation, home, volume, others, f"Keep the disk {old.disk_on(source)} of {source}"
        )
    elif source not in eligible and was_eligible and (source not in volume.nodes or eligible):
        yield _refuse_leaving_data_behind(
            situation, home, volume, tuple(eligible), f"Keep {source} in `nodes` and among the address's candidates"
        )
    else:
        yield from _judge_in_place_edit(situation, home, volume)
        if resize_obstacle:
            advice = f"Set size_mb = {present_mb} and run picluster up; after that, you can change the size again"
            yield Notice(f"{volume.name} stays at {format_size(present_mb * MEGABYTE)} because {resize_obstacle}. {advice}")


def _judge_in_place_edit(situation: EditSituation, home: DataLocation, volume: Volume) -> Iterator[Finding]:
    """Yield the findings for a copied volume that keeps its files while it returns, or while its path, nodes or disks
    change."""
    old = home.volume
    name = volume.name
    voters = situation.asked.configuration.voters
    staying = (*home.nodes, *(node for node in old.nodes if node in volume.nodes))
    versions = [
        version for node, version in situation.list_volume_versions(name) if node in volume.nodes or node in home.nodes
    ]
    if not situation.list_volume_versions(name):
        yield Notice(f"{name} resumes with its earlier data from {home.nodes[0]}")
        yield RequiredNodes(name, f"re-adding {name}", staying)
        return
    if any(version.path != volume.path for version in versions):
        yield from require_stop(situation, name, f"the new path of {name}", staying)
    if volume.mirrored and set(old.nodes) != set(volume.nodes):
        yield from require_stop(situation, name, f"the new mirror of {name}", staying)
    if dropped := [node for node in old.nodes if node not in volume.nodes]:
        # Fewer voters may not know whose copy is current.
        is_known = is_majority(situation.seen, voters)
        yield RequiredNodes(
            name, f"removing {name} from {join_unique_names(dropped)}", (*staying, *(() if is_known else voters))
        )
        yield Notice(
            f"{join_unique_names(dropped)} will no longer receive copies of {name}. "
            f"The last one stays in {_describe_data_location(home, dropped)}"
        )
        for node in (node for node in dropped if node in situation.seen and _has_set_aside(situation.seen[node], name)):
            yield Notice(
                f"{node} has set-aside data of {name} that exists nowhere else, and stays in that copy. "
                "To restore or delete it, do so before this edit: picluster services kept"
            )
    for node in (node for node in old.nodes if node in volume.nodes and old.disk_on(node) != volume.disk_on(node)):
        if _is_on_disk(situation, home, node):
            yield RequiredNodes(name, f"the new disk of {name}", (node, *home.nodes))
            yield Notice(f"{node} gets a new copy of {name}. The old one stays on the disk {old.disk_on(node)}")
        elif volume.disk_on(node):
            move = "" if volume.mirrored else f" until you run this on that node: sudo picluster volumes move {name}"
            yield Notice(f"{name} stays on the card of {node}{move}")


def _has_set_aside(holdings: Holdings, volume: str) -> bool:
    entries = (entry for entry in holdings.stores if (entry.store, entry.volume) == (SET_ASIDE_IN_REPLICA, volume))
    return any(classify_only_copy(posixpath.basename(entry.path)) for entry in entries)


def _refuse_leaving_data_behind(
    situation: EditSituation, home: DataLocation, volume: Volume, successors: tuple[str, ...], first_advice: str
) -> Refusal:
    """Return the refusal of an edit that would leave the volume's newest data behind, with advice on how to move the service
    to one of the nodes in `successors` first."""
    old = home.volume
    [source] = home.nodes
    successor = next((node for node in successors if node in old.nodes), "")
    address = next((service.address for service in list_installed_users(situation, old.name)), None)
    if not address:
        advice = f"{first_advice}, run picluster up, move the service, and then repeat this edit"
    elif not successor:
        advice = f"{first_advice}. First add the new node to `nodes`, run picluster up, and move the service there"
    elif source in situation.seen:
        advice = f"{first_advice}, or first move the service: picluster move {address} --to {successor}"
    else:
        move = f"picluster move {address} --to {successor} --force"
        accept = f"sudo picluster volumes accept {old.name}"
        advice = f"Turn on {source}. If it is permanently lost, first run {move}, then on {successor}: {accept}"
    reason = f"the newest data of {old.name} is on {source} and would be left behind"
    return Refusal(
        RefusalCode.DATA_ELSEWHERE,
        volume.name,
        reason,
        advice + (f". {START_EMPTY_ADVICE}" if source not in situation.seen and not successor else ""),
    )


def _is_on_disk(situation: EditSituation, home: DataLocation, node: str) -> bool:
    """Return whether the node has the volume on a separate disk. One that began on the card stays there, whatever `disks`
    says."""
    return bool(home.volume.disk_on(node)) and not (
        node in situation.seen and situation.seen[node].list_storage_kinds(home.volume.name)
    )


def _describe_data_location(home: DataLocation, nodes: list[str] | None = None) -> str:
    """Return a phrase that names the directory, files or disks with the volume's data, and their nodes."""
    volume = home.volume
    if not home.kind:
        return f"{volume.path} on {join_unique_names(home.nodes)}"
    chosen = nodes or volume.nodes
    cards = [node for node in chosen if not volume.disk_on(node)]
    places = [f"{COPIES}/{volume.name}.{home.kind} on {join_unique_names(cards)}"] if cards else []
    return join_unique_names(
        (*places, *(f"the disk {volume.disk_on(node)} of {node}" for node in chosen if node not in cards))
    )
