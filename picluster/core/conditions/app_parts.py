"""The state of an app as a whole, from those of its containers."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from picluster.core.model.services import pick_last_exit
from picluster.core.model.snapshot import BackupState, DataView, ServiceView

WORST_FIRST = (
    BackupState.FAILED,
    BackupState.OLD,
    BackupState.NEVER,
    BackupState.UNKNOWN,
    BackupState.FRESH,
    BackupState.OFF,
)


def merge_app_parts(decisive: ServiceView, parts: Sequence[ServiceView]) -> ServiceView:
    """Merge an app's services into one view, with the state of the `decisive` part, the worst state of their data, and the
    usage, restarts and sites of all."""
    cpu_percents = [part.cpu_percent for part in parts if part.cpu_percent is not None]
    return replace(
        decisive,
        data=_merge_data_views([part.data for part in parts if part.data]),
        memory_mb=sum(part.memory_mb or 0 for part in parts) or None,
        cpu_percent=round(sum(cpu_percents), 1) if cpu_percents else None,
        restarts=sum(part.restarts for part in parts),
        last_exit=pick_last_exit(part.last_exit for part in parts),
        sites=tuple(site for part in parts for site in part.sites),
        down_sites=tuple(site for part in parts for site in part.down_sites),
        link=next((part.link for part in sorted(parts, key=lambda part: not part.sites) if part.link), ""),
    )


def _merge_data_views(views: Sequence[DataView]) -> DataView | None:
    """Merge the data states of an app's parts, taking the worst of backup, copy, fill and writes. Return None if there are
    none."""
    if not views:
        return None
    ages_s = [view.copy_age_s for view in views if view.copy_age_s is not None]
    return replace(
        min(views, key=lambda view: (WORST_FIRST.index(view.backup), -(view.backup_age_s or 0))),
        written_mb_a_day=max(view.written_mb_a_day or 0 for view in views) or None,
        copied=all(view.copied for view in views),
        mirrored=all(view.mirrored for view in views),
        copy_age_s=max(ages_s) if len(ages_s) == len(views) else None,
        fill_percent=max((view.fill_percent for view in views if view.fill_percent is not None), default=None),
    )
