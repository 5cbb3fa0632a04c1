"""The data of a service in a word or two: the age of its copy, the fill of its volume, and its last backup."""

from __future__ import annotations

from picluster.core.conditions.workloads import Workload
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import BackupState, DataView, ServiceView
from picluster.core.model.volume_space import WARN_PERCENT
from picluster.core.texts.amounts import format_duration

Cell = tuple[str, Severity]
EMPTY_CELL: Cell = ("", Severity.INFO)
FULL_PERCENT = 99


def describe_copy(workload: Workload) -> Cell:
    """Return text and severity of the table cell for the copy of a workload's data: its age, `live`, `off`, `none` or `?`.
    The cell is empty if the workload has no data or does not run."""
    data = _get_data_view(workload)
    if data is None or not workload.is_running:
        return EMPTY_CELL
    if data.copy_age_s is not None:
        return "live" if data.mirrored else format_duration(data.copy_age_s), Severity.INFO
    if not data.copied:
        return "off", Severity.INFO
    return ("?", Severity.INFO) if data.fill_percent is None else ("none", Severity.WARNING)


def describe_copy_age(service: ServiceView) -> str:
    """Say for `picluster ps` how old the copy of a running service's data is. Return "" if no copy is reported."""
    data = service.data
    if data is None or data.copy_age_s is None or not service.runs_on:
        return ""
    return "its copy has every write" if data.mirrored else f"its copy is {format_duration(data.copy_age_s)} old"


def describe_fill(workload: Workload) -> Cell:
    """Return text and severity of the table cell for how full a workload's fullest volume is."""
    data = _get_data_view(workload)
    if data is None or data.fill_percent is None:
        return EMPTY_CELL
    percent = data.fill_percent
    if percent >= FULL_PERCENT:
        return f"{percent} %", Severity.BAD
    return f"{percent} %", Severity.WARNING if percent >= WARN_PERCENT else Severity.INFO


def describe_backup(workload: Workload) -> Cell:
    """Return text and severity of the table cell for a workload's last backup: its age, `failed`, `off`, `none` or `?`."""
    data = _get_data_view(workload)
    if data is None:
        return EMPTY_CELL
    age = "?" if data.backup_age_s is None else format_duration(data.backup_age_s)
    return {
        BackupState.OFF: ("off", Severity.INFO),
        BackupState.UNKNOWN: ("?", Severity.INFO),
        BackupState.NEVER: ("none", Severity.WARNING),
        BackupState.FRESH: (age, Severity.INFO),
        BackupState.OLD: (age, Severity.WARNING),
        BackupState.FAILED: ("failed", Severity.BAD),
    }[data.backup]


def _get_data_view(workload: Workload) -> DataView | None:
    """Return the state of the workload's volumes, or None if it has none."""
    return workload.service.data if workload.service else None
