"""The containers of an app as one service, for the dashboard, the status page and `picluster services`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.conditions.app_parts import merge_app_parts
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.service_health import is_well
from picluster.core.model.snapshot import ServiceView
from picluster.core.texts.services import describe_place

LAYER_CODES = (Code.FRESH_LAYER, Code.LAYER_NOT_KEPT, Code.LAYER_SKIPPED)
"""These concern one container, and ask for a decision although it runs well."""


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
