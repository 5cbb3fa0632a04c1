"""Compares what the nodes have with what is asked, and decides what `up` does about it. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from picluster.controller.edits.external_volumes import refuse_external_volumes
from picluster.controller.edits.findings import (
    Finding,
    Notice,
    RefusalCode,
    RemovedVolume,
    RenamedContainer,
    RequiredNodes,
    RequiredStop,
    describe_stopped_services,
    join_unique_names,
)
from picluster.controller.edits.holdings import (
    DataMigration,
    EditSituation,
    FirstStart,
    Holdings,
    UnfinishedEdit,
    collect_used_volumes,
    runners,
    storage_kind_of,
)
from picluster.controller.edits.lost_majority import refuse_lost_majority
from picluster.controller.edits.missing_files import refuse_missing_files
from picluster.controller.edits.moved_apps import judge_absent_apps, judge_origins
from picluster.controller.edits.neighbours import describe_moved_neighbours
from picluster.controller.edits.old_addresses import judge_old_addresses
from picluster.controller.edits.outdated_copies import UPDATE_ADVICE
from picluster.controller.edits.renames import map_mounted_folders, match_edited_services
from picluster.controller.edits.service_rules import judge_services
from picluster.controller.edits.volume_rules import judge_volumes
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import LOCAL_DATA, Volume
from picluster.core.model.inventory import Inventory
from picluster.provision.plan import Refusal
from picluster.services.layers.places import LAYER_FOLDERS
from picluster.volumes.install.volume_space import COPIES


@frozen_dataclass
class EditVerdict:
    """What `up` has to do about an edit of the inventory."""

    refusals: tuple[Refusal, ...] = ()
    """The reasons to refuse the edit. If there is any, no node is changed."""
    notices: tuple[str, ...] = ()
    stops: tuple[str, ...] = ()
    """Services that must not run until all of `nodes` have the new inventory."""
    nodes: tuple[str, ...] = ()
    carries: tuple[DataMigration, ...] = ()
    removed: tuple[Volume, ...] = ()
    returned: tuple[str, ...] = ()
    """Installed volumes that some node still remembers as removed."""
    first_starts: tuple[FirstStart, ...] = ()
    resumes: bool = False
    """Whether an earlier run has copied the data, and some nodes have given up the old files already."""
    renames: tuple[RenamedContainer, ...] = ()


def judge_edit(situation: EditSituation) -> EditVerdict:
    """Decide whether the edit is refused and, if not, which services stop, which data moves, and what the user is told."""
    if outdated := _refuse_outdated_copy(situation):
        return EditVerdict((outdated,))  # other refusals would advise on edits that nobody has made
    journals = [holdings.journal for holdings in situation.seen.values() if holdings.journal]
    half_done = next((journal for journal in journals if _is_half_switched(situation, journal)), None)
    findings = [
        *refuse_lost_majority(situation),
        *refuse_missing_files(situation.asked, situation.seen.values()),
        *judge_origins(situation),
        *judge_old_addresses(situation),
        *(_resume_migrations(situation, half_done) if half_done else _apply_rules(situation)),
    ]
    findings += list(describe_moved_neighbours(situation, findings))
    for journal in journals:
        findings += [
            RequiredNodes("", "finishing the interrupted edit", journal.nodes),
            *map(RequiredStop, journal.stopped),
            *journal.first_starts,
        ]
    needs = [finding for finding in findings if isinstance(finding, RequiredNodes)]
    begins_migration = half_done is None and any(isinstance(finding, DataMigration) for finding in findings)
    missing = _refuse_missing_nodes(
        situation,
        needs,
        situation.changeable if begins_migration else situation.changeable | situation.lost,
        is_begun=bool(journals),
    )
    refusals = [finding for finding in findings if isinstance(finding, Refusal)] or list(missing)
    if refusals:
        return EditVerdict(tuple(dict.fromkeys(refusals)))
    stops = tuple(dict.fromkeys(finding.service for finding in findings if isinstance(finding, RequiredStop)))
    notices = [finding.text for finding in findings if isinstance(finding, Notice)]
    if running := [service.name for service in situation.installed_services if service.name in stops]:
        notices.insert(0, f"{describe_stopped_services(running)} until all nodes have this edit, which gets no trial run")
    nodes = {node for need in needs for node in need.nodes}
    nodes |= {
        node for service in situation.asked.services if service.name in stops for node in runners(situation.asked, service)
    }
    carries = tuple(dict.fromkeys(finding for finding in findings if isinstance(finding, DataMigration)))
    return EditVerdict(
        notices=tuple(dict.fromkeys(notices)),
        stops=stops,
        nodes=tuple(
            node for node in situation.asked.node_names if node in nodes & situation.changeable and (stops or journals)
        ),
        carries=carries,
        removed=tuple(finding.volume for finding in findings if isinstance(finding, RemovedVolume)),
        returned=tuple(
            {
                name: None
                for holdings in situation.seen.values()
                for name in holdings.left
                if situation.list_volume_versions(name)
            }
        ),
        first_starts=tuple(dict.fromkeys(finding for finding in findings if isinstance(finding, FirstStart))),
        resumes=half_done is not None,
        renames=tuple(dict.fromkeys(finding for finding in findings if isinstance(finding, RenamedContainer))),
    )


def _refuse_outdated_copy(situation: EditSituation) -> Refusal | None:
    epoch = situation.asked.configuration.epoch
    if all(holdings.inventory and holdings.inventory.configuration.epoch > epoch for holdings in situation.seen.values()):
        return None  # each node refuses an older epoch by itself, even with --overwrite
    copy = situation.copy
    if copy is None:
        return None
    newest = copy.choose_newest(holdings.applied for holdings in situation.seen.values())
    if commands := copy.list_missed_removals(newest):
        problem = "this copy of the secrets would bring back a VPN device or a site's user that was removed"
        fix = f"Bring it up to date, or run here: {'; '.join(commands)}"
        return Refusal(RefusalCode.OUTDATED_COPY, situation.asked.cluster, problem, fix)
    reason = copy.describe_undoing(newest)
    return Refusal(RefusalCode.OUTDATED_COPY, situation.asked.cluster, reason, UPDATE_ADVICE) if reason else None


def _apply_rules(situation: EditSituation) -> Iterator[Finding]:
    """Yield the findings of the rules for apps that Docker has, volumes and services."""
    successors = match_edited_services(situation)
    yield from judge_absent_apps(situation, successors)
    yield from refuse_external_volumes(situation, successors)
    yield from judge_volumes(situation, successors)
    yield from judge_services(situation, successors)


def _is_half_switched(situation: EditSituation, journal: UnfinishedEdit) -> bool:
    """Return whether the journal's edit was interrupted while the nodes switched to the new volumes.

    Only nodes with this journal count, since others may still have that of an earlier edit.
    """
    stages = {holdings.stage for holdings in situation.seen.values() if holdings.journal == journal}
    return "switching" in stages or stages >= {"held", "switched"}


def _resume_migrations(situation: EditSituation, journal: UnfinishedEdit) -> Iterator[Finding]:
    """Yield the data migrations of an interrupted edit, and a refusal for each whose volume was edited since.

    The data is where the interrupted run has put it, so there is no way back.
    """
    for carry in journal.carries:
        yield carry
        if collect_used_volumes(situation.asked).get(carry.to.name) != carry.to:
            reason = f"an interrupted run has moved the data of {carry.to.name}, and the volume has been edited since then"
            advice = f"Change [volumes.{carry.to.name}] back to what it was, then finish that run: picluster up"
            yield Refusal(RefusalCode.UNFINISHED, carry.to.name, reason, advice)


def _refuse_missing_nodes(
    situation: EditSituation, needs: Iterable[RequiredNodes], available: frozenset[str], *, is_begun: bool
) -> Iterator[Refusal]:
    """Yield a refusal for each change that needs nodes which are not `available` in this run.

    Nodes that have left the inventory do not count. `is_begun` means that an interrupted run has begun the edit, and only
    changes the advice.
    """
    for need in needs:
        missing = [node for node in need.nodes if node in situation.asked.node_names and node not in available]
        if missing:
            advice = "Run picluster up without --limit and --only"
            if silent := [node for node in missing if node not in situation.seen]:
                command = "picluster recover" if is_begun else f"picluster node replace {silent[0]}"
                advice += f" when all nodes are reachable. If {silent[0]} is permanently lost, first run: {command}"
                advice += "" if is_begun else ". To continue without it, undo this edit and remove that Pi first"
            yield Refusal(
                RefusalCode.NODES_MISSING,
                need.subject,
                f"{need.change} needs {join_unique_names(missing)} in the same run",
                advice,
            )


def is_edited(requested: Inventory, holdings: Holdings) -> bool:
    """Return whether the requested services, volumes or backups differ from the node's, or the node has an unfinished
    edit."""
    if holdings.inventory is None:
        return bool(requested.services)
    return holdings.journal is not None or _summarize_layout(holdings.inventory) != _summarize_layout(requested)


def find_service_needing_up(installed: Inventory, requested: Inventory) -> str:
    """Return the name of a service whose edit is only safe with `up`, or "" if there is none. Commands that send nothing but
    the inventory check this.

    Such edits remove a service with volumes; change its unit, `run`, address or whether it is held; remove a volume or
    change its path or kind; take nodes or disks from it; or put a new node first.
    """
    services = {service.name: service for service in requested.services}
    volumes = collect_used_volumes(requested)
    for old in installed.services:
        new = services.get(old.name)
        if new is None and old.volumes:
            return old.name
        if new and (new.unit, new.run, new.address, new.is_held) != (old.unit, old.run, old.address, old.is_held):
            return old.name
        for old_volume in old.volumes:
            volume = volumes.get(old_volume.name)
            if volume is None or (volume.path, storage_kind_of(volume)) != (old_volume.path, storage_kind_of(old_volume)):
                return old.name
            if volume.nodes[0] not in old_volume.nodes or not (
                {*old_volume.nodes} <= {*volume.nodes} and {*old_volume.disks} <= {*volume.disks}
            ):
                return old.name
    return ""


def _summarize_layout(inventory: Inventory) -> object:
    """Return a comparable value of the settings that the rules judge: placement, volumes, ports, mounts and backups."""
    services = {
        (
            service.name,
            service.unit,
            service.run,
            service.address,
            service.devices,
            service.memory_mb,
            service.volumes,
            service.ports,
            service.layer and service.layer.path,
            runners(inventory, service),
        )
        for service in inventory.services
    }
    return services, {service.container.mounts for service in inventory.services if service.container}, inventory.backup


def list_paths_to_measure(requested: Inventory, holdings_by_node: Mapping[str, Holdings]) -> tuple[str, ...]:
    """Return the directories whose content matters to `judge_edit`. Nodes measure them, so those of unchanged volumes are
    left out.

    `holdings_by_node` has each node's installed inventory and left-over volumes, with which `requested` is compared.
    """
    inventories = [requested, *(holdings.inventory for holdings in holdings_by_node.values() if holdings.inventory)]
    volumes = [set(collect_used_volumes(inventory).values()) for inventory in inventories]
    edited = set.union(*volumes) - set.intersection(*volumes)
    edited |= {
        volume
        for holdings in holdings_by_node.values()
        for volume in holdings.left.values()
        if volume.name in {other.name for other in edited}
    }
    paths = {path for volume in edited for path in (volume.path, f"{COPIES}/{volume.name}/live")}
    names = [{service.name for service in inventory.services} for inventory in inventories]
    paths |= {f"{LOCAL_DATA}/{name}" for name in set.union(*names) - names[0]}
    sources = [
        {mount.source for service in inventory.services if service.container for mount in service.container.mounts}
        for inventory in inventories
    ]
    installed_volumes = {volume.name: volume for volume_set in volumes[1:] for volume in volume_set}
    for source in sources[0] - set.intersection(*sources):
        for volume in (
            volume
            for volume in volumes[0]
            if volume.name in installed_volumes and f"{source}/".startswith(f"{volume.path}/")
        ):
            paths.add(installed_volumes[volume.name].path + source.removeprefix(volume.path))
    places = [
        [pair for service in inventory.services for pair in map_mounted_folders(service).items()]
        for inventory in inventories
    ]
    unchanged = set.intersection(*({(target, place.key[0]) for target, place in pairs} for pairs in places))
    mounted = [
        {(service.name, target) for service in inventory.services for target in map_mounted_folders(service)}
        for inventory in inventories
    ]
    paths |= {f"{LOCAL_DATA}/{name}{target}" for name, target in mounted[0] - set.intersection(*mounted)}
    for target, place in (pair for pairs in places for pair in pairs):
        if place.volume and (target, place.key[0]) not in unchanged:  # it may go into another volume, or come from one
            paths |= {
                root + suffix
                for root in (place.volume.path, f"{COPIES}/{place.key[0]}/live")
                for suffix in ("", place.folder)
            }
    return tuple(sorted({*paths, *_list_moving_layers(inventories)}))


def _list_moving_layers(inventories: Iterable[Inventory]) -> Iterator[str]:
    layers = [
        {(service.locate_layer_files()[0], service.name) for service in inventory.services if service.layer}
        for inventory in inventories
    ]
    for volume, name in set.union(*layers) - set.intersection(*layers):
        yield from (f"{root}/{LAYER_FOLDERS}/{name}" for root in (volume.path, f"{COPIES}/{volume.name}/live"))
        yield volume.path
