"""Rehearses a staged update: a second copy runs the new version on a snapshot of the data, while the old one serves.

The copy of an app has its database, but no other network, which not every program can do without. So if the new version
fails, the old one is rehearsed too, and only a difference between them counts.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.core.model.services import Service
from picluster.errors import GaveWayError, PiclusterError
from picluster.inventory.groups import ServiceGroup, group_of
from picluster.inventory.stored import load_installed
from picluster.services.health.home_pages import WorkingPage
from picluster.services.logs.program_log import LINES
from picluster.services.rehearsals.copy_settings import find_new_need
from picluster.services.rehearsals.results import CopyResult, retry_on_setup_error
from picluster.services.rehearsals.system.installed_settings import find_installed_service
from picluster.services.rehearsals.system.rehearsal_slot import reserve_rehearsal_slot
from picluster.services.rehearsals.system.second_copy import SecondCopy, describe_memory_shortage
from picluster.services.rehearsals.system.snapshots import create_temporary_snapshots, find_rehearsal_obstacle
from picluster.services.updates.items import Item
from picluster.services.updates.record import TrialEnding, TrialResult, UpdateRecord
from picluster.volumes.space.system.image import measure_space
from picluster.volumes.system.btrfs import PLACE

WATCH_S = 5
REPEATS = 2
OnFailure = Callable[[str, tuple[str, ...]], None]
"""Gets the reason and the last lines as soon as the new version has failed."""


def rehearse_update(
    update: UpdateRecord,
    say: Callable[[str], None],
    working_pages: Sequence[WorkingPage],
    on_failure: OnFailure,
    *,
    is_awaited: bool,
) -> TrialResult:
    """Run the update's new version on a snapshot of the data, and return the verdict; `IDLE` if it cannot be rehearsed.

    A rehearsal that has given way or could not be set up is repeated. Raises PiclusterError or OSError. `say` receives
    progress messages.
    """
    attempt = partial(
        retry_on_setup_error,
        partial(_rehearse_once, update, say, working_pages, on_failure, is_awaited=is_awaited),
        say,
        time.sleep,
    )
    for _ in range(REPEATS):
        try:
            return attempt()
        except GaveWayError as error:
            say(f"{error}; rehearsing again")
    return attempt()


def _rehearse_once(
    update: UpdateRecord,
    say: Callable[[str], None],
    working_pages: Sequence[WorkingPage],
    on_failure: OnFailure,
    *,
    is_awaited: bool,
) -> TrialResult:
    """Rehearse the new version, and if it fails, the earlier one for comparison.

    The verdict is `PROVEN` if the new version works, and `REFUSED` if only the earlier one does. It is `IDLE`, with a note,
    if this node cannot rehearse the group, if both fail, or if the new one fails and has a new need that a copy does not
    get. `say` receives progress messages.
    """
    inventory = load_installed(update.inventory)
    changed = [service for service in inventory.services if service.name in update.changed]
    group = group_of(inventory.services, changed[0].name)
    skip_note = f"{' and '.join(dict.fromkeys(service.app_name for service in changed))} cannot be rehearsed"

    def run_copies(
        services: Sequence[Service], items: Sequence[Item], pages: Sequence[WorkingPage], *, is_brief: bool
    ) -> CopyResult:
        """Start copies of the services once on fresh snapshots, with the files and images in `items`, and return the
        result."""
        with reserve_rehearsal_slot() as slot, create_temporary_snapshots(group.volumes) as place:
            judged = [service for service in services if service.name not in update.excused]
            return SecondCopy(slot, inventory, judged, place, items).start_once(WATCH_S, say, pages, is_brief=is_brief)

    if obstacle := _find_update_obstacle(group):
        return TrialResult(TrialEnding.IDLE, notes=(f"{skip_note}, since {obstacle}",))
    ending = run_copies(group.services, update.new, working_pages, is_brief=is_awaited)
    if not ending.reason:
        return TrialResult(TrialEnding.PROVEN)
    on_failure(ending.reason, ending.lines[-LINES:])
    say("rehearsing the earlier version for comparison")
    earlier_by_name: dict[str, Service] = {}
    with suppress(PiclusterError):
        earlier_by_name = {service.name: service for service in load_installed(update.inventory_before).services}
    earlier = [replace(earlier_by_name.get(service.name, service), volumes=service.volumes) for service in group.services]
    if update.app:
        earlier = list(
            group_of(
                [*earlier_by_name.values()],
                next(service.name for service in earlier_by_name.values() if service.app == update.app),
            ).services
        )
    earlier = [find_installed_service(service) or service for service in earlier]
    if need := find_new_need(earlier, group.services):
        return TrialResult(TrialEnding.IDLE, notes=(f"{skip_note} because {need} now",))
    # A page that needs the network must not excuse a crash.
    if run_copies(earlier, (), working_pages if ending.code is None else (), is_brief=False).reason:
        return TrialResult(
            TrialEnding.IDLE, notes=(f"{skip_note} because an offline copy fails with the earlier version too",)
        )
    return TrialResult(
        TrialEnding.REFUSED,
        ending.reason,
        ending.lines[-LINES:],
        ("if it failed only because it had no network, add --no-rehearsal",),
    )


def _find_update_obstacle(group: ServiceGroup) -> str:
    """Return why this node cannot rehearse an update of the group, such as a lack of room or memory; empty if it can."""
    if obstacle := find_rehearsal_obstacle(group):
        return obstacle
    if not group.volumes or not all(Path(volume.path).is_mount() for volume in group.volumes):
        return "rehearsals need volumes with snapshot copies"
    for volume in group.volumes:
        space = measure_space(volume, PLACE / volume.name)
        if space.is_low or space.free_bytes < space.used_bytes:
            return f"the volume {volume.name} has no room for a second copy of its data"
    return describe_memory_shortage(group.services)
