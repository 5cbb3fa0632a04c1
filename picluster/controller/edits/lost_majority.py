"""Leaves a cluster to `recover` if most of its voters have new cards. Pure.

Their records of the current replicas are gone. A Pi that was off meanwhile still takes its own replica for the newest, and
would start the app on it as soon as the new cards give it a majority, even if a backup is newer.

If that Pi is silent, the others look like those of a new cluster. Only it can tell the difference, so both are refused,
unless the secrets show a first setup.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.findings import RefusalCode, join_unique_names
from picluster.controller.edits.folder_needs import FolderNeeds, has_replicated_data
from picluster.controller.edits.holdings import EditSituation, collect_used_volumes
from picluster.controller.edits.new_volumes import is_known_as_unused
from picluster.core.majority import is_majority
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service
from picluster.provision.plan import Refusal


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
