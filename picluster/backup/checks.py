"""Checks for `picluster doctor`: whether services have recent backups, and whether a restore was rehearsed."""

from __future__ import annotations

from collections.abc import Iterator
from statistics import median_low

from picluster.backup.places import list_backed_up_services
from picluster.backup.versions import ALSO_SUFFIX, CLOCK_TOLERANCE_S, PlaceRecord, Record, merge_backup_records, read_records
from picluster.core.model.backup import BACKUP_RECORDS_PATH, LATE_S
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.inventory.apps import has_own_backup
from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, good, hint, warning

REHEARSAL_DUE_S = 90 * 86_400
"""A new rehearsal is suggested when the last one is older than this."""


def check_backups(evidence: Evidence) -> Iterator[Finding]:
    """Yield findings on whether each service's backup is good, missing, failed, old or unrehearsed, and on damaged or badly
    placed repositories. There are none if no service has volumes, and only a hint if backups are off."""
    inventory = evidence.inventory
    services = [service for service in inventory.services if has_own_backup(inventory, service)] if inventory else []
    if inventory is None or not services:
        return
    inventory_option = f" -i {evidence.place}" if evidence.place else ""
    if inventory.backup is None:
        names = join_with_and(dict.fromkeys(service.app_name for service in services))
        fix = f'Set to = "{inventory.nodes[-1].name}" in the section [backup] of the inventory'
        yield hint(f"the data of {names} is not backed up", fix)
        return
    records_by_node = {patient.node: _read_node_records(patient)[0] for patient in evidence.patients}
    place_records = [pair for patient in evidence.patients for pair in _read_node_records(patient)[1].items()]
    damages = {
        place: place_record.damage
        for place, place_record in place_records
        if place_record.damage and place in inventory.backup.places
    }
    for place, damage in damages.items():
        yield warning(f"the backups at {place} failed their check", damage)
    if inventory.backup.node and not inventory.backup.also:
        fix = 'A surge, fire or theft could destroy them all. Add also = "rest:https://nas.lan/home" or a disk to [backup]'
        yield hint("every copy of the data and every backup is on these Pis", fix)
    now_s = median_low([patient.asked_s or patient.facts.clock_s for patient in evidence.patients] or [0.0])
    views = [view for patient in evidence.patients if patient.snapshot for view in patient.snapshot.services]
    for service in services:
        if service.name in inventory.backup.without or not records_by_node:
            continue
        holders = {node for view in views if view.name == service.name for node in view.runs_on}
        first_records = {node: records[service.name] for node, records in records_by_node.items() if service.name in records}
        record = merge_backup_records(first_records, now_s, holders)
        yield from _judge_service_record(service.app_name, record, now_s, inventory_option)
        second_records = {
            node: records[service.name + ALSO_SUFFIX]
            for node, records in records_by_node.items()
            if service.name + ALSO_SUFFIX in records
        }
        if inventory.backup.also and (failure := merge_backup_records(second_records, now_s, holders).failure):
            text = f"the last backup of {service.app_name} to {inventory.backup.also} failed: {failure}"
            yield warning(text, "Then try again", f"picluster backup {service.app_name}{inventory_option}")
        if _has_data_only_on_backup_node(inventory, service) and not inventory.backup.also:
            text = f"the backup of {service.app_name} is on the same node as its data, {inventory.backup.node}"
            yield warning(text, "If that card fails, both are lost. Set another node, or a disk, in [backup]")


def _judge_service_record(name: str, record: Record, now_s: float, inventory_option: str) -> Iterator[Finding]:
    """Yield one finding about a service's last backup and rehearsal: the most urgent problem, or that all is well.

    `inventory_option` is appended to the commands that the finding suggests.
    """
    command = f"picluster backup {name}{inventory_option}"
    age_s = now_s - record.backed_up_s
    if record.failure:
        yield warning(f"the last backup of {name} failed: {record.failure}", "Then try again", command)
    elif not record.backed_up_s:
        yield warning(f"{name} has no backup yet", "The first one runs tonight. To back up now", command)
    elif age_s < -CLOCK_TOLERANCE_S:
        yield warning(f"the last backup of {name} is dated in the future", "Check the node's clock, then back up", command)
    elif age_s > LATE_S:
        yield warning(
            f"the last backup of {name} is {format_duration(age_s)} old", "See systemctl status picluster-backup", command
        )
    elif record.doubts:
        text = f"the last backup of {name} is marked: {', '.join(record.doubts)}"
        yield warning(
            text, "If data is missing, restore an earlier version", f"picluster backup {name} --list{inventory_option}"
        )
    elif not record.rehearsed_s or now_s - record.rehearsed_s > REHEARSAL_DUE_S:
        ago = f"{format_duration(now_s - record.rehearsed_s)} ago" if record.rehearsed_s else "never"
        text = f"{name}: last backup {format_duration(age_s)} ago, rehearsed {ago}"
        yield hint(text, "Test whether a restore works", f"picluster rehearse {name}{inventory_option}")
    elif not record.rehearsed_well:
        yield warning(
            f"{name} failed to run with its restored data: {record.rehearsal}",
            "",
            f"picluster rehearse {name}{inventory_option}",
        )
    else:
        yield good(
            f"{name}: last backup {format_duration(age_s)} ago, rehearsed {format_duration(now_s - record.rehearsed_s)} ago"
        )


def _has_data_only_on_backup_node(inventory: Inventory, service: Service) -> bool:
    """Return whether the service's data is nowhere but on the node that keeps the backups."""
    node = inventory.backup.node if inventory.backup else ""
    return bool(node) and [
        node.name for node in inventory.nodes if service in list_backed_up_services(inventory, node.name)
    ] == [node]


def _read_node_records(patient: ExaminedNode) -> tuple[dict[str, Record], dict[str, PlaceRecord]]:
    """Return the backup records of an examined node, by service and by repository. Both are empty if it has no such
    file."""
    file = patient.facts.files.get(BACKUP_RECORDS_PATH)
    return read_records((file and file.content) or b"")


PART = Checks((Check("backups", "services", "deleting a file here deletes it from every copy", check_backups),))
