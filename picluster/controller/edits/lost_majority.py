"""What follows when voters lack the records of volumes, as after new cards. Pure.

A cluster is left to `recover` if most of its voters have new cards. Their records of the current replicas are gone. A Pi
that was off meanwhile still takes its own replica for the newest, and would start the app on it as soon as the new cards
give it a majority, even if a backup is newer.

If that Pi is silent, the others look like those of a new cluster. Only it can tell the difference, so both are refused,
unless the secrets show a first setup.

A volume that is added while a Pi is off waits, since voters without a record may have new cards
(`picluster.volumes.rules.record`). The voters that see it being added note that. When the silent Pi gets a new card, their
notes show that there is no earlier data to wait for.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.findings import RefusalCode, join_unique_names
from picluster.controller.edits.folder_needs import FolderNeeds, has_replicated_data
from picluster.controller.edits.holdings import EditSituation, collect_used_volumes
from picluster.core.majority import is_majority
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service
from picluster.provision.plan import Refusal


def is_known_as_unused(situation: EditSituation, name: str) -> bool:
    """Tell whether a majority of the voters has known the volume since it was added, and has no record of any data."""
    witnesses = [node for node, holdings in situation.seen.items() if name in holdings.new_volumes]
    return is_majority(witnesses, situation.asked.configuration.voters) and not situation.latest_record(name).had_data


def list_volumes_to_note(situation: EditSituation, node: str) -> tuple[str, ...]:
    """Return the volumes that the node has to remember as new."""
    holdings = situation.seen[node]
    is_complete = situation.seen.keys() >= {*situation.asked.node_names}
    return tuple(
        name
        for name, volume in sorted(collect_used_volumes(situation.asked).items())
        if volume.is_copied and not situation.latest_record(name).had_data
        if name in holdings.new_volumes or (holdings.inventory and not is_complete and not situation.locate_data(name))
    )


def describe_waiting_apps(situation: EditSituation) -> Iterator[str]:
    """Yield a notice for each app that cannot start because its new volume needs a node that does not respond."""
    for service in situation.asked.services:
        silent = [
            node
            for volume in service.volumes
            if volume.is_copied and _is_new(situation, volume.name)
            for node in _list_needed_nodes(situation, service, volume)
            if node not in situation.seen
        ]
        if silent and not service.is_held:
            names = join_unique_names(silent)
            notice = f"{service.app_name} waits for {names} to confirm that its volume is new, and then starts by itself"
            has_cluster = any(situation.list_inventories())
            yield notice + (f". If {silent[0]} is permanently lost: picluster node replace {silent[0]}" * has_cluster)


def _is_new(situation: EditSituation, name: str) -> bool:
    is_added = situation.locate_data(name) is None
    return not situation.latest_record(name).turn and (is_added or is_known_as_unused(situation, name))


def _list_needed_nodes(situation: EditSituation, service: Service, volume: Volume) -> tuple[str, ...]:
    """A volume that begins where its address is held asks all its nodes (`picluster.volumes.daemon.first_copy`)."""
    neighbours = {other.name for other in situation.asked.services if other.address == service.address}
    begins_elsewhere = any(
        node != volume.nodes[0] and neighbours & {*holdings.containers} for node, holdings in situation.seen.items()
    )
    nodes = volume.nodes if volume.mirrored or begins_elsewhere else volume.nodes[:1]
    return (*situation.asked.configuration.voters, *nodes)


def refuse_lost_majority(situation: EditSituation) -> Iterator[Refusal]:
    """Yield a refusal for each volume with backups that new cards would let begin on an outdated replica, or empty."""
    if situation.is_recovery or is_new_cluster(situation) or all(holdings.inventory for holdings in situation.seen.values()):
        return
    yield from list(_refuse_outdated_replicas(situation)) or _refuse_without_hold(situation)


def is_new_cluster(situation: EditSituation) -> bool:
    """An old copy of the secrets may show a first setup too, so the nodes' word counts more."""
    return situation.is_first_setup and not any(map(has_replicated_data, situation.seen.values()))


def list_lost_volumes(situation: EditSituation, service: Service) -> list[Volume]:
    """Return the service's existing copied volumes that may have had data of which only the backups know.

    The voters may have got their new cards one after the other, while it did not run.
    """
    if is_new_cluster(situation) or any(holdings.journal for holdings in situation.seen.values()):
        return []
    needs = FolderNeeds(situation.asked, situation.seen, situation.expects_data)
    return [
        volume
        for volume in service.volumes
        if volume.is_copied
        and not is_known_as_unused(situation, volume.name)
        and all(volume.name in collect_used_volumes(inventory) for _, inventory in situation.list_inventories())
        and not situation.latest_record(volume.name).had_data
        and needs.may_be_in_backups(volume)
    ]


def _refuse_without_hold(situation: EditSituation) -> Iterator[Refusal]:
    """A silent node cannot be told to hold an app back. If its card is new too, the vote of one more lets it begin empty."""
    services = (service for service in situation.asked.services if service.run is RunMode.ONCE)
    for volume in dict.fromkeys(volume for service in services for volume in list_lost_volumes(situation, service)):
        if silent := [node for node in volume.nodes if node not in situation.seen and node not in situation.lost]:
            names = join_unique_names(silent)
            reason = f"no Pi that answers has a record of {volume.name}, so {names} might start it empty after this run"
            yield Refusal(RefusalCode.MAJORITY_LOST, volume.name, reason, f"Turn on {names}, or run: picluster recover")


def _refuse_outdated_replicas(situation: EditSituation) -> Iterator[Refusal]:
    seen = situation.seen
    installed = (inventory for _, inventory in situation.list_inventories())
    inventory = max(installed, key=lambda one: one.configuration.epoch, default=situation.asked)
    voters = inventory.configuration.voters
    needs = FolderNeeds(inventory, seen, situation.expects_data)
    for name, volume in collect_used_volumes(inventory).items():
        blank = [node for node in seen if name not in seen[node].records and name not in seen[node].copies]
        survivors = [node for node in volume.nodes if node not in blank]
        blank_voters = [node for node in voters if node in blank]
        is_uncertain = volume.is_copied and {*blank} & {*volume.nodes} and is_majority(blank_voters, voters)
        if not (is_uncertain and needs.has_surviving_repository(volume)):
            continue
        reason = f"most voters ({join_unique_names(blank_voters)}) have no record of {name}"
        if needs.may_be_in_backups(volume):
            if survivors:  # otherwise the app waits for `recover`: see `node_notes`
                reason += f", so a backup may be newer than its replica on {join_unique_names(survivors)}"
                yield Refusal(RefusalCode.MAJORITY_LOST, name, reason, "To set up the new cards, run: picluster recover")
        elif silent := [node for node in (*voters, *volume.nodes) if node not in seen]:
            names = join_unique_names(silent)
            reason += f", and only {names}, which did not answer, can tell whether it has had data"
            way = f"If this cluster is new, turn on {names}. Otherwise, run: picluster recover"
            yield Refusal(RefusalCode.MAJORITY_LOST, name, reason, way)
