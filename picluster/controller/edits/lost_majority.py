"""Leaves a cluster to `recover` if most of its voters have new cards. Pure.

Their records of the current replicas are gone. A Pi that was off meanwhile still takes its own replica for the newest, and
would start the app on it as soon as the new cards give it a majority, even if a backup is newer.

If that Pi is silent, the others look like those of a new cluster. Only it can tell the difference, so both are refused.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.findings import RefusalCode, join_unique_names
from picluster.controller.edits.folder_needs import FolderNeeds
from picluster.controller.edits.holdings import EditSituation, collect_used_volumes
from picluster.core.majority import is_majority
from picluster.provision.plan import Refusal


def refuse_lost_majority(situation: EditSituation) -> Iterator[Refusal]:
    """Yield a refusal for each volume that may have an outdated replica, and a newer backup."""
    seen = situation.seen
    if situation.is_recovery or all(holdings.inventory for holdings in seen.values()):
        return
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
            way = f"If this cluster is new, turn on {names}, or add [backup] later. Otherwise, run: picluster recover"
            yield Refusal(RefusalCode.MAJORITY_LOST, name, reason, way)
