"""The data of a service in a word or two: the age of its copy, the fill of its volume, and its last backup."""

from __future__ import annotations

from picluster.core.model.events import Severity
from picluster.core.model.snapshot import BackupState, DataView, ServiceView
from picluster.core.model.volume_space import WARN_PERCENT
from picluster.core.texts.amounts import duration
from picluster.core.texts.workloads import Workload

Cell = tuple[str, Severity]
NOTHING: Cell = ("", Severity.INFO)
FULL_PERCENT = 99


def describe_copy(workload: Workload) -> Cell:
    data = _data(workload)
    if data is None or not workload.runs:
        return NOTHING
    if data.copy_age_s is not None:
        return "live" if data.mirrored else duration(data.copy_age_s), Severity.INFO
    if not data.copied:
        return "off", Severity.INFO
    return ("?", Severity.INFO) if data.fill_percent is None else ("none", Severity.WARNING)


def describe_copy_age(service: ServiceView) -> str:
    """Return a line for `picluster ps`, or nothing if no copy of a running service is reported."""
    data = service.data
    if data is None or data.copy_age_s is None or not service.runs_on:
        return ""
    return "its copy has every write" if data.mirrored else f"its copy is {duration(data.copy_age_s)} old"


def describe_fill(workload: Workload) -> Cell:
    data = _data(workload)
    if data is None or data.fill_percent is None:
        return NOTHING
    percent = data.fill_percent
    level = Severity.BAD if percent >= FULL_PERCENT else Severity.WARNING if percent >= WARN_PERCENT else Severity.INFO
    return f"{percent} %", level


def describe_backup(workload: Workload) -> Cell:
    data = _data(workload)
    if data is None:
        return NOTHING
    age = "?" if data.backup_age_s is None else duration(data.backup_age_s)
    return {
        BackupState.OFF: ("off", Severity.INFO),
        BackupState.UNKNOWN: ("?", Severity.INFO),
        BackupState.NEVER: ("none", Severity.WARNING),
        BackupState.FRESH: (age, Severity.INFO),
        BackupState.OLD: (age, Severity.WARNING),
        BackupState.FAILED: ("failed", Severity.BAD),
    }[data.backup]


def _data(workload: Workload) -> DataView | None:
    return workload.service.data if workload.service else None
