"""Rehearses a staged update: a second copy runs the new version on a snapshot of the data, while the old one serves.

The copy of an app has its database, but no other network, which not every program can do without. So if the new version
fails, the old one is rehearsed too, and only a difference between them counts.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.core.model.services import Service
from picluster.core.system.programs import run, space_of
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.groups import Group, group_of
from picluster.services.rehearsals.system.second_copy import SecondCopy, lack_of_memory
from picluster.services.updates.record import Result, Update, Verdict
from picluster.services.updates.system.files import RUN
from picluster.volumes.system.btrfs import PLACE

SCRATCH = Path(RUN, "rehearsal")
WATCH_S = 5


def rehearse(update: Update, say: Callable[[str], None]) -> Result:
    """The verdict is `IDLE` if it cannot be rehearsed. Raises PiclusterError or OSError."""
    inventory = load(update.inventory, "the inventory")
    first = next(service for service in inventory.services if service.name in update.changed)
    group, skipped = (
        group_of(inventory.services, first.name),
        f"{first.app or ' and '.join(update.changed)} cannot be rehearsed",
    )
    addresses = [str(floating.address) for floating in inventory.configuration.addresses]

    def outcome(services: Sequence[Service], steps: Sequence[str]) -> tuple[str, tuple[str, ...]]:
        with _snapshots(group.volumes) as place:
            judged = [service for service in services if service.name not in update.excused]
            return SecondCopy(judged, place, [*map(json.loads, steps)]).outcome(WATCH_S, say, addresses)

    if obstacle := _obstacle(group):
        return Result(Verdict.IDLE, notes=(f"{skipped}, since {obstacle}",))
    reason, lines = outcome(group.services, update.new)
    if not reason:
        return Result(Verdict.PROVEN)
    say(f"{reason}; rehearsing the earlier version for comparison")
    before: dict[str, Service] = {}
    with suppress(PiclusterError):
        before = {service.name: service for service in load(update.inventory_before, "the inventory").services}
    earlier = [replace(before.get(service.name, service), volumes=service.volumes) for service in group.services]
    if update.app:
        earlier = list(
            group_of([*before.values()], next(one.name for one in before.values() if one.app == update.app)).services
        )
    if outcome(earlier, ())[0]:
        return Result(Verdict.IDLE, notes=(f"{skipped}, since a copy without network fails with the earlier version too",))
    return Result(Verdict.REFUSED, reason, lines, ("if it only failed for lack of a network, add --no-rehearsal",))


def _obstacle(group: Group) -> str:
    names = {service.name for service in group.services}
    if not all(names.issuperset(service.after) for service in group.services):
        return "it needs services that do not move with it"
    if any(service.devices for service in group.services):
        return "it needs a device"
    if not group.volumes or not all(volume.copy_s and Path(volume.path).is_mount() for volume in group.volumes):
        return "that needs volumes that are copied by snapshots"
    for volume in group.volumes:
        space = space_of(PLACE / volume.name)
        if space.is_low or space.free_bytes < space.used_bytes:
            return f"the volume {volume.name} has no room for a second copy of its data"
    return lack_of_memory(group.services)


@contextmanager
def _snapshots(volumes: Sequence[Volume]) -> Iterator[str]:
    """A folder below which the paths of its volumes lead to writable snapshots. After a power cut the replicator deletes
    them."""
    snapshots = {volume.path: PLACE / volume.name / "kept" / "rehearsal" for volume in volumes}

    def clean_up() -> None:
        shutil.rmtree(SCRATCH, ignore_errors=True)
        for snapshot in snapshots.values():
            if snapshot.exists():
                run("btrfs", "subvolume", "delete", str(snapshot))

    clean_up()
    try:
        for path, snapshot in snapshots.items():
            run("btrfs", "subvolume", "snapshot", path, str(snapshot))
            link = Path(f"{SCRATCH}{path}")
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(snapshot)
        yield str(SCRATCH)
    finally:
        clean_up()
