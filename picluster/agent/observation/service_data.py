"""Combines the reports of all nodes on a service's data into one view. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.model.backup import LATE_S
from picluster.core.model.inventory import Inventory
from picluster.core.model.messages import DataReport
from picluster.core.model.services import Service
from picluster.core.model.snapshot import BackupState, DataView


def build_data_view(
    inventory: Inventory,
    service: Service,
    reports: Mapping[str, DataReport],
    runs_on: Collection[str],
    absent: Collection[str] = (),
) -> DataView | None:
    """Combine the nodes' reports into one view of a service's copies, fill and backups; None if it has no volumes.

    `reports` are by node, and include the last ones of silent nodes. Fill and copy age are those of the first node in
    `runs_on` that has reported. A fresh backup counts as unknown if its only repository is on one of the `absent` nodes.
    Copies that are all on such nodes have no age, although the replicator counts them as current for up to `keep`.
    """
    if not service.volumes:
        return None
    in_use = next((reports[node] for node in runs_on if node in reports), DataReport(service.name))
    backup_age_s = min((report.backup_age_s for report in reports.values() if report.backup_age_s is not None), default=None)
    copied = [volume for volume in service.volumes if volume.name in service.moving_volumes]
    state = _judge_backup_state(inventory, service, reports, runs_on, backup_age_s)
    backup = inventory.backup
    absent_repository = (
        backup.node if backup and state is not BackupState.OFF and backup.node in absent and not backup.also else ""
    )
    if absent_repository and state is BackupState.FRESH:  # it may have died with that card
        state = BackupState.UNKNOWN
        backup_age_s = None
    lacks_copy = any(set(volume.nodes) <= {*runs_on, *absent} for volume in copied)
    return DataView(
        copied=bool(copied),
        mirrored=bool(copied) and all(volume.mirrored for volume in copied),
        copy_age_s=None if lacks_copy else in_use.copy_age_s,
        fill_percent=in_use.fill_percent,
        backup=state,
        backup_age_s=backup_age_s,
        absent_repository=absent_repository,
    )


def _judge_backup_state(
    inventory: Inventory, service: Service, reports: Mapping[str, DataReport], runs_on: Collection[str], age_s: int | None
) -> BackupState:
    """Return whether the service's backup is off, failed, fresh, old, unknown or never made. `age_s` is that of the newest.

    `reports` has each node's report on the service. A failure counts if no backup is newer, or if its node is in `runs_on`,
    where the service runs now.
    """
    if inventory.backup is None or service.name in inventory.backup.without:
        return BackupState.OFF
    for node, report in reports.items():
        if report.failure_age_s is not None and (node in runs_on or age_s is None or report.failure_age_s < age_s):
            return BackupState.FAILED
    if age_s is not None and age_s <= LATE_S:
        return BackupState.FRESH
    floating = inventory.configuration.find_address(service.address or "")
    nodes = [
        node
        for node in (floating.candidate_names if floating else inventory.node_names)
        if not service.describe_missing_data(node)
    ]
    if not all(node in reports and reports[node].knows_backups for node in nodes):
        return BackupState.UNKNOWN  # a node that has not reported may have made a newer one
    return BackupState.NEVER if age_s is None else BackupState.OLD
