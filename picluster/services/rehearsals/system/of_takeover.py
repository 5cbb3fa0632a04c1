"""Rehearses one takeover: the installed version of an app, on a snapshot of this node's copy of its data."""

from __future__ import annotations

import re
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from picluster.agent.commands.agent_commands import RUN_DIR
from picluster.agent.configuration import read_place
from picluster.agent.requests import GetStatus
from picluster.agent.system.control import ask
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import rehearsal_on
from picluster.core.model.containers import place_of
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import size
from picluster.core.model.services import Outcome, Rehearsal, Service
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.model.status import read_status
from picluster.core.system.programs import space_of
from picluster.errors import BackupError, ControlError, GaveWayError, PiclusterError
from picluster.inventory.groups import Group, group_of
from picluster.services.containers.image import PAGE_SIZE_CURE, page_size_advice
from picluster.services.rehearsals.records import REQUEST, SHOWN_LINES, Record, after, screened
from picluster.services.rehearsals.schedule import holder_of, rehearsed
from picluster.services.rehearsals.system.record_file import read_records, this_machine, write_records
from picluster.services.rehearsals.system.second_copy import ILLEGAL_INSTRUCTION, SecondCopy, lack_of_memory
from picluster.services.rehearsals.system.snapshots import obstacle_of, snapshots_of
from picluster.services.rehearsals.system.stage import RESERVE_BYTES, Stage, stage
from picluster.services.system.reported_version import reported_version
from picluster.volumes.system.btrfs import PLACE

CONFIGURATION, INVENTORY = Path("/etc/picluster/agent.toml"), Path("/etc/picluster/cluster.toml")
WATCH_S = 3
MOST_PARTS = 20
OTHER_PROCESSOR = re.compile(r"illegal instruction|exec format error", re.IGNORECASE)
NO_ROOM = re.compile(r"no space left|(insufficient|not enough|too little)( \w+){0,2} space|disk (is )?full", re.IGNORECASE)


def main() -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with stage(is_awaited=False) as reserved:
        place, subject = read_place(CONFIGURATION), Path(REQUEST).read_text(encoding="utf-8")
        parts = rehearsed(_snapshot()).get(subject)
        if (
            parts
            and holder_of(parts)
            and any(one.app_name == subject and one.is_rehearsed for one in place.inventory.services)
        ):
            _rehearse_and_record(reserved, place.inventory, place.node.name, parts)
    return 0


def _rehearse_and_record(reserved: Stage, inventory: Inventory, node: str, parts: Sequence[ServiceView]) -> None:
    subject, records, machine = parts[0].app_name, read_records(), this_machine()
    subjects, last = {service.app_name for service in inventory.services}, records.of(subject)
    version, ran_here, now_s = reported_version(parts[0].name)[1], holder_of(parts) == node, time.time()
    result = Rehearsal(subject, Outcome.SKIPPED, version, cause="its rehearsal was interrupted", ran_here=ran_here)
    meanwhile = last if last and last.rehearsal.version == version else Record(result, machine, now_s, now_s)
    write_records(records.having(replace(meanwhile, begun_s=now_s), subjects))
    try:
        result = _rehearse(reserved, inventory, node, group_of(inventory.services, parts[0].name), result)
    except (GaveWayError, SystemExit) as error:
        write_records(records)
        print(f"{subject} is rehearsed later: {error if isinstance(error, GaveWayError) else 'this was stopped'}")
        return
    except (PiclusterError, OSError) as error:
        result = replace(result, cause=screened(str(error), ()))
    print(f"{subject}: {result.outcome.value}: {result.cause or f'it answered after {result.ready_ms} ms'}")
    is_asked = bool((known := rehearsal_on(parts[0], node)) and known.is_asked)
    write_records(records.having(after(last, result, machine, time.time(), is_asked=is_asked), subjects))


def _rehearse(reserved: Stage, inventory: Inventory, node: str, group: Group, skipped: Rehearsal) -> Rehearsal:
    """Side parts are started if they run on the holder and need no device."""
    snapshot = _snapshot()
    views = {view.name: view for view in snapshot.services}
    sides = {name for name, view in views.items() if view.is_side_part}
    able = [one for one in group.services if one.name not in sides or (views[one.name].runs_on and not one.devices)]
    names = {service.name for service in able} | (sides & {service.name for service in group.services})
    left_out = names - {service.name for service in able}
    able = [replace(one, after=tuple(name for name in one.after if name not in left_out)) for one in able]
    group = replace(group, services=tuple(replace(one, memory_mb=views[one.name].memory_mb or 0) for one in able))
    if obstacle := obstacle_of(group) or lack_of_memory(group.services, RESERVE_BYTES):
        return replace(skipped, cause=obstacle)
    silent = {name for name, view in views.items() if any(one.code is Code.PORT_SILENT for one in view.running_reasons)}
    with snapshots_of(group.volumes) as place:
        copy = SecondCopy(reserved, inventory, group.services, place)
        ending = copy.take_over(WATCH_S, sides, silent, _guard(reserved, group, snapshot))
    if not ending.reason:
        return replace(skipped, outcome=Outcome.PASSED, cause="", ready_ms=round(ending.ready_s * 1_000))
    secrets = list(_secrets(group.services))
    blames_processor = ending.code == ILLEGAL_INSTRUCTION or any(map(OTHER_PROCESSOR.search, ending.lines))
    blames_room = any(map(NO_ROOM.search, ending.lines)) and not copy.has_covered_shares  # their covers are small
    telling = [line for line in ending.lines if OTHER_PROCESSOR.search(line) or NO_ROOM.search(line)]
    other_processor = f"The processor of {node} cannot run that image. Choose another tag, or other nodes for it"
    other_pages = PAGE_SIZE_CURE if page_size_advice(ending.lines) else ""
    return replace(
        skipped,
        outcome=Outcome.FAILED,
        part=ending.part,
        cause=screened(ending.reason, secrets),
        lines=tuple(screened(line, secrets) for line in (telling or ending.lines)[-SHOWN_LINES:]),
        cure=other_processor if blames_processor else _cure_of_room(node, group) if blames_room else other_pages,
        blames_processor=blames_processor,
        blames_room=blames_room,
        answered=ending.answered[:MOST_PARTS],
    )


def _cure_of_room(node: str, group: Group) -> str:
    places = {"on its card": Path("/var/lib")} | {f"in {one.name}": PLACE / one.name for one in group.volumes[:3]}
    free = ", ".join(f"{size(space_of(path).free_bytes)} free {name}" for name, path in places.items())
    return f"Make room on {node}, or delete the size of its volume: it has {free}"


def _guard(reserved: Stage, group: Group, first: ClusterSnapshot) -> Callable[[], None]:
    """Ends the copies when a takeover is near, when their version is no longer the present one, and before they fill a
    disk."""
    # A volume that grows has the room of the card, though for moments it shows less.
    fixed = (volume for volume in group.volumes if volume.disks or not volume.grows)
    places = (Path("/var/lib"), *(PLACE / volume.name for volume in fixed))
    least = {place: space_of(place).free_bytes // 2 for place in places}

    def installed() -> object:
        return INVENTORY.stat().st_mtime_ns, reported_version(group.services[0].name)

    before = installed()

    def guard() -> None:
        with suppress(ControlError):  # the agent restarts
            now = _snapshot()
            if any(one.holder and not getattr(now.floating(one.name), "holder", "") for one in first.addresses):
                reserved.give_way("an address has lost its node")
        if installed() != before:
            reserved.give_way("the node was changed")
        if any(space_of(place).free_bytes < least[place] for place in places):
            reserved.end(BackupError("a second copy would take too much of the free space"))

    return guard


def _snapshot() -> ClusterSnapshot:
    return read_status(ask(RUN_DIR, GetStatus()).get("status")).cluster


def _secrets(services: Sequence[Service]) -> Iterator[str]:
    for service in services:
        for path, _ in service.secrets:
            file = Path(place_of(service.name, path) if service.container else path)
            yield file.read_text(encoding="utf-8", errors="replace")


if __name__ == "__main__":
    sys.exit(main())
