"""Keeps new cards from starting an app empty whose data only the backups know of. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Protocol

from picluster.controller.edits.findings import join_unique_names
from picluster.controller.edits.folder_needs import FolderNeeds
from picluster.controller.edits.holdings import EditSituation
from picluster.controller.edits.lost_majority import is_known_as_unused, is_new_cluster
from picluster.errors import BackupError, ProvisionError, WrongPasswordError


class BackupHistory(Protocol):
    """What the controller can find out about earlier data without the nodes' records."""

    @property
    def is_first_setup(self) -> bool:
        """Whether the secrets show that the cluster is still being set up for the first time."""

    def has_versions(self, place: str, nodes: Sequence[str]) -> bool:
        """Have these nodes ask the repository whether it has a backup of the cluster. Raises BackupError."""

    def record_data(self) -> None:
        """Remember for later runs that the cluster has had data."""


def refuse_empty_start(situation: EditSituation, planned: Collection[str], history: BackupHistory) -> None:
    """Ask the repositories if no node can tell whether the apps have had data. Raises ProvisionError if one has backups, or
    does not answer.

    The repository of a new cluster is often not ready: its server gets the key only after the first `up`.
    """
    apps = _list_doubtful_apps(situation, planned)
    if not apps:
        return
    doubt = f"the new cards have no data of {join_unique_names(apps)}"
    failures = []
    for place, nodes in _list_surviving_places(situation):
        try:
            has_versions = history.has_versions(place, nodes)
        except BackupError as error:
            if isinstance(error, WrongPasswordError) or not is_new_cluster(situation):
                failures.append(str(error))
            continue
        if has_versions:
            history.record_data()
            raise ProvisionError(f"{doubt}, but {place} has backups. Nothing was started. Run: picluster recover")
    if failures:
        way = "Then run picluster up again. To choose the data yourself, or to start empty: picluster recover"
        raise ProvisionError("\n".join([f"{doubt}, and the backups cannot be read. Nothing was started.", *failures, way]))


def _list_doubtful_apps(situation: EditSituation, planned: Collection[str]) -> list[str]:
    """Where anything shows earlier data, `picluster.controller.edits.node_notes` holds the apps back instead."""
    needs = FolderNeeds(situation.asked, situation.seen, situation.expects_data)
    has_new_card = any(situation.seen[node].inventory is None for node in planned if node in situation.seen)
    return [
        service.app_name
        for service in situation.asked.services
        for volume in service.volumes
        if has_new_card and needs.has_surviving_repository(volume) and not is_known_as_unused(situation, volume.name)
        if is_new_cluster(situation) or not needs.may_be_in_backups(volume)
    ]


def _list_surviving_places(situation: EditSituation) -> list[tuple[str, list[str]]]:
    """Return each repository with the nodes that can ask it, those with data first.

    A silent node has its repository, but also its record, without which no volume begins.
    """
    inventory = situation.asked
    backup = inventory.backup
    assert backup is not None
    homes = {node for service in inventory.services for volume in service.volumes for node in volume.nodes}
    nodes = [node for node in situation.seen if node in homes]
    places = [(place, nodes or list(situation.seen)) for place in backup.places if place != backup.node]
    places = [(place, askers) for place, askers in places if nodes or not place.startswith("/")]
    keeper = situation.seen.get(backup.node)
    return [(backup.node, [backup.node]), *places] if keeper and keeper.inventory else places
