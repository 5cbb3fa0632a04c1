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
from picluster.inventory.groups import Group, group_of
from picluster.inventory.stored import load_installed
from picluster.services.program_log import LINES
from picluster.services.rehearsals.copy_settings import find_new_need
from picluster.services.rehearsals.hitches import retry_hitches
from picluster.services.rehearsals.results import Ending
from picluster.services.rehearsals.system.installed import find_installed
from picluster.services.rehearsals.system.second_copy import SecondCopy, lack_of_memory
from picluster.services.rehearsals.system.snapshots import obstacle_of, snapshots_of
from picluster.services.rehearsals.system.stage import stage
from picluster.services.updates.items import Item
from picluster.services.updates.record import Result, UpdateRecord, Verdict
from picluster.volumes.space.system.image import measure_space
from picluster.volumes.system.btrfs import PLACE

WATCH_S = 5
REPEATS = 2


def rehearse(update: UpdateRecord, say: Callable[[str], None]) -> Result:
    """The verdict is `IDLE` if it cannot be rehearsed. Raises PiclusterError or OSError."""
    attempt = partial(retry_hitches, partial(_rehearse, update, say), say, time.sleep)
    for _ in range(REPEATS):
        try:
            return attempt()
        except GaveWayError as error:
            say(f"{error}; rehearsing again")
    return attempt()


def _rehearse(update: UpdateRecord, say: Callable[[str], None]) -> Result:
    inventory = load_installed(update.inventory)
    changed = [service for service in inventory.services if service.name in update.changed]
    group = group_of(inventory.services, changed[0].name)
    skipped = f"{' and '.join(dict.fromkeys(service.app_name for service in changed))} cannot be rehearsed"

    def outcome(services: Sequence[Service], items: Sequence[Item]) -> Ending:
        with stage() as reserved, snapshots_of(group.volumes) as place:
            judged = [service for service in services if service.name not in update.excused]
            return SecondCopy(reserved, inventory, judged, place, items).start_once(WATCH_S, say)

    if obstacle := _obstacle(group):
        return Result(Verdict.IDLE, notes=(f"{skipped}, since {obstacle}",))
    ending = outcome(group.services, update.new)
    if not ending.reason:
        return Result(Verdict.PROVEN)
    say(f"{ending.reason}; rehearsing the earlier version for comparison")
    before: dict[str, Service] = {}
    with suppress(PiclusterError):
        before = {service.name: service for service in load_installed(update.inventory_before).services}
    earlier = [replace(before.get(service.name, service), volumes=service.volumes) for service in group.services]
    if update.app:
        earlier = list(
            group_of([*before.values()], next(one.name for one in before.values() if one.app == update.app)).services
        )
    earlier = [find_installed(service) or service for service in earlier]
    if need := find_new_need(earlier, group.services):
        return Result(Verdict.IDLE, notes=(f"{skipped}, since {need} now",))
    if outcome(earlier, ()).reason:
        return Result(Verdict.IDLE, notes=(f"{skipped}, since a copy without network fails with the earlier version too",))
    return Result(
        Verdict.REFUSED,
        ending.reason,
        ending.lines[-LINES:],
        ("if it only failed for lack of a network, add --no-rehearsal",),
    )


def _obstacle(group: Group) -> str:
    if obstacle := obstacle_of(group):
        return obstacle
    if not group.volumes or not all(Path(volume.path).is_mount() for volume in group.volumes):
        return "that needs volumes that are copied by snapshots"
    for volume in group.volumes:
        space = measure_space(volume, PLACE / volume.name)
        if space.is_low or space.free_bytes < space.used_bytes:
            return f"the volume {volume.name} has no room for a second copy of its data"
    return lack_of_memory(group.services)
