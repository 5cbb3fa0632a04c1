"""The containers of an app as one service, for the dashboard, the status page and `picluster services`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from picluster.core.conditions.reasons import Code
from picluster.core.model.snapshot import BackupState, DataView, ServiceView
from picluster.core.texts.services import describe_place, is_well

LAYER_CODES = (Code.FRESH_LAYER, Code.LAYER_NOT_KEPT)
"""These concern one container, and ask for a decision although it runs well."""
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
    memory and sites of all."""
    return replace(
        decisive,
        data=_merge_data_views([part.data for part in parts if part.data]),
        memory_mb=sum(part.memory_mb or 0 for part in parts) or None,
        sites=tuple(site for part in parts for site in part.sites),
        down_sites=tuple(site for part in parts for site in part.down_sites),
        link=next((part.link for part in sorted(parts, key=lambda part: not part.sites) if part.link), ""),
    )


def list_app_rows(services: Sequence[ServiceView]) -> Iterator[tuple[str, ServiceView]]:
    """Yield the name and view of each row in a list of services. An app is one row while all its containers run on the same
    nodes, were stopped, or wait alike, and no node reports trouble. Otherwise each of several containers is a row
    `app/container`."""
    parts_by_app: dict[str, list[ServiceView]] = {}
    for view in services:
        parts_by_app.setdefault(view.app_name, []).append(view)
    for name, parts in parts_by_app.items():
        is_alike = len({(part.runs_on, part.stopped) for part in parts}) == 1 and (parts[0].runs_on or parts[0].stopped)
        is_alike = is_alike or (not parts[0].runs_on and len({describe_place(part) for part in parts}) == 1)
        is_alike = is_alike and not any(reason.code in LAYER_CODES for part in parts for reason in part.running_reasons)
        if len(parts) == 1:
            yield name, parts[0]
        elif is_alike and not any(report.state.is_trouble for part in parts for report in part.nodes):
            decisive = max(parts, key=lambda part: (not is_well(part), part.data is not None))
            yield name, merge_app_parts(decisive, parts)
        else:
            yield from ((f"{name}/{part.name.removeprefix(f'{name}-')}", part) for part in parts)


def name_container(app: str, service: str) -> str:
    """Return the name by which the owner means this service in a command, such as `immich/database`."""
    return f"{app}/{service.removeprefix(f'{app}-')}" if app and service != app else service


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
