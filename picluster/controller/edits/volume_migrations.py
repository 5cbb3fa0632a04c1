"""Judges an edit by which a volume begins anew with a copy of existing data, and what that requires of its services."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.findings import Finding, Notice, RefusalCode, RequiredNodes, RequiredStop, join_unique_names
from picluster.controller.edits.folder_needs import FolderNeeds
from picluster.controller.edits.holdings import DataMigration, EditSituation, runners
from picluster.controller.edits.renames import MountedFolder
from picluster.controller.edits.volume_room import estimate_card_bytes, refuse_oversized_data
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Service
from picluster.provision.plan import Refusal
from picluster.volumes.install.volume_space import COPIES
from picluster.volumes.rules.admission import StartVerdict


def list_installed_users(situation: EditSituation, name: str) -> list[Service]:
    return [service for service in situation.installed_services if any(volume.name == name for volume in service.volumes)]


def list_requested_users(situation: EditSituation, volume: Volume) -> list[Service]:
    return [service for service in situation.asked.services if volume in service.volumes]


def require_stop(situation: EditSituation, name: str, change: str, nodes: tuple[str, ...]) -> Iterator[Finding]:
    """Yield findings that require `nodes` for the change, and stop the installed services that use the named volume."""
    yield RequiredNodes(name, change, nodes)
    yield from (RequiredStop(service.name) for service in list_installed_users(situation, name))


def refuse_unfit_first_node(situation: EditSituation, volume: Volume) -> Iterator[Refusal]:
    """Yield a refusal if the first node of a copied volume cannot run its service. The volume begins when a service opens it
    there."""
    first = volume.nodes[0]
    for service in list_requested_users(situation, volume) if volume.is_copied else ():
        is_runner = first in runners(situation.asked, service)
        if why := situation.unable.get((first, service.name), "") if is_runner else "it is not one of the service's nodes":
            reason = f"{volume.name} would start on {first}, which cannot run {service.name}: {why}"
            advice = f"Allow {first} to run the service, run picluster up, then change it back"
            yield Refusal(RefusalCode.NO_NODE, volume.name, reason, advice)


SET_ASIDE = f"{COPIES}/_set-aside"
SPARE_BYTES = 100 * MEGABYTE


def judge_incoming_folder(situation: EditSituation, place: MountedFolder, volume: Volume, folder: str) -> Iterator[Finding]:
    """Yield the findings that copy the files of `place`, in another volume, to `folder` of this volume, or that refuse
    to."""
    home = situation.locate_data(place.key[0])
    if home is None:
        return
    old = home.volume
    eligible = volume.nodes[:1] if volume.is_copied else volume.nodes
    copiers = tuple(node for node in home.nodes if node in eligible)
    if missing := [] if home.kind else list(refuse_missing_data(situation, old, volume)):
        yield from missing
    elif home.nodes and not copiers:
        reason = f"the files of {old.path}{place.folder} are on {join_unique_names(home.nodes)} and would be left behind"
        advice = f"List {home.nodes[0]} first in the nodes of {volume.name}"
        address = next((service.address for service in list_installed_users(situation, old.name)), None)
        advice += (
            f", or first run: picluster move {address} --to {eligible[0]}" if home.kind and eligible[0] in old.nodes else ""
        )
        yield Refusal(RefusalCode.DATA_ELSEWHERE, volume.name, reason, advice)
    elif copiers:
        yield from require_stop(situation, volume.name, f"moving files into {volume.name}", ())
        yield from judge_migration(situation, DataMigration(home, volume, copiers, (place.folder, folder)))


def judge_migration(situation: EditSituation, carry: DataMigration) -> Iterator[Finding]:
    """Yield the data migration with its stops and its notice, and refusals if space is short or the target is unusable.

    All nodes have to take part: none may keep an old copy or record under the name.
    """
    home = carry.home
    volume = carry.to
    old = carry.home.volume
    yield from require_stop(situation, old.name, f"moving the data of {old.name}", situation.asked.node_names)
    yield from (RequiredStop(service.name) for service in list_requested_users(situation, volume))
    yield from refuse_unfit_first_node(situation, volume)
    for node, holdings in situation.seen.items():
        source = f"{COPIES}/{old.name}/live" if home.kind == "btrfs" else old.path
        data_bytes = holdings.filled.get(source + "".join(carry.folders[:1]), 0) * (node in carry.copiers)
        if node in carry.copiers:
            yield from refuse_oversized_data(situation, volume, node, data_bytes)
            yield from _refuse_occupied_path(situation, carry, node)
        file_bytes = estimate_card_bytes(volume, node, data_bytes)
        free_bytes = min(
            holdings.free.get(path, 0)
            for path in ((COPIES,) if file_bytes else ()) + ((volume.path,) if data_bytes else ()) or (COPIES,)
        )
        if data_bytes + file_bytes and data_bytes + file_bytes + SPARE_BYTES > free_bytes:
            needed_bytes = data_bytes + file_bytes + SPARE_BYTES
            free_size = format_size(free_bytes)
            reason = f"moving the data of {old.name} needs {format_size(needed_bytes)} on {node}, which has {free_size}"
            yield Refusal(RefusalCode.NO_ROOM, volume.name, reason, "Free up space there, or undo this edit")
    yield carry
    if carry.folders:
        old_place = old.path + carry.folders[0]
        new_place = volume.path + carry.folders[1]
        yield Notice(
            f"the files of {old_place} are copied to {new_place}. "
            f"The old ones stay in the volume {old.name} until you delete them"
        )
    elif carry.copiers:
        old_place = (
            f"{SET_ASIDE} on {join_unique_names(old.nodes)}"
            if home.kind
            else f"{old.path} on {join_unique_names(carry.copiers)}"
        )
        old_place += ", or _set-aside on their disks" if old.disks else ""
        listing = ": picluster services kept" if home.kind else ""
        new_place = f"the new volume {volume.name}" if volume.is_copied else volume.path
        yield Notice(
            f"the data of {old.name} is copied to {new_place}. "
            f"The old files stay in {old_place} until you delete them{listing}"
        )


def refuse_missing_data(situation: EditSituation, old: Volume, volume: Volume) -> Iterator[Refusal]:
    """Yield a refusal if a folder that lacks its data is to get another path, or copies.

    In another place, nothing would show any more that its data is missing.
    """
    needs = FolderNeeds(situation.asked, situation.seen)
    for node in (node for node in old.nodes if node in situation.seen and (old.path != volume.path or volume.is_copied)):
        if needs.judge_start(node, old).verdict is not StartVerdict.START:
            reason = f"{old.path} on {node} does not contain {old.name}'s data"
            yield Refusal(RefusalCode.DATA_MISSING, volume.name, reason, "Recover the data first: picluster recover")


def _refuse_occupied_path(situation: EditSituation, carry: DataMigration, node: str) -> Iterator[Refusal]:
    """Yield a refusal if the migration's target is not empty on the node, or if one of the two paths is inside the other.

    Nothing is refused if the path stays the same, or if a single folder goes into a subfolder or a copied volume.
    """
    old = carry.home.volume
    volume = carry.to
    if (old.path == volume.path) or (carry.folders and (carry.folders[1] or volume.is_copied)):
        return  # what is there is set aside
    if not carry.home.kind and (is_within(volume.path, old.path) or is_within(old.path, volume.path)):
        reason = f"{volume.name} cannot move from {old.path} to {volume.path} because one is inside the other"
        yield Refusal(RefusalCode.PATH_IN_USE, volume.name, reason, "First set a path outside both and run picluster up")
    elif situation.seen[node].has_data(volume.path):
        reason = f"the data of {old.name} cannot move to {volume.path}, which is not empty on {node}"
        advice = f"Move those files out of {volume.path}, or choose another path"
        yield Refusal(RefusalCode.PATH_IN_USE, volume.name, reason, advice)
