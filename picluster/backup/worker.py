"""The part of the companion that tells the agent when this node last backed up each service, for dashboards."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import Part, Worker
from picluster.agent.configuration import Place
from picluster.agent.requests import BackupMade
from picluster.backup.places import backed_up
from picluster.core.model.backup import SHARED_RECORDS
from picluster.errors import ControlError

PERIOD_S = 10.0


def report_backups(
    services: Sequence[str], watch: AgentClient, path: Path = Path(SHARED_RECORDS), places: Sequence[str] = ()
) -> None:
    """Report until the companion stops. `places` are those of the inventory."""
    while not watch.ended:
        with suppress(ControlError):
            for request in _requests(services, path, time.time(), places):
                watch.ask(request)
        watch.rest(PERIOD_S)


def _requests(services: Sequence[str], path: Path, now_s: float, places: Sequence[str] = ()) -> Iterator[BackupMade]:
    """A record that is dated in the future is left out: the clock is wrong now, or was wrong then. A damaged or vanished
    repository counts as a failure that no later backup makes up for."""
    from picluster.backup.system.node_files import Records  # noqa: PLC0415  only nodes that make backups need it
    from picluster.backup.versions import AHEAD_S, ALSO, Record  # noqa: PLC0415

    def age(time_s: float) -> int:
        return max(0, round(now_s - time_s))

    records = Records(path).all()
    is_damaged = any(noted.damage for place, noted in Records(path).places().items() if place in places)
    for service in services:
        record = records.get(service, Record())
        second = records.get(service + ALSO, Record()) if len(places) > 1 else Record()
        failed_s = [now_s] if is_damaged else [noted.failed_s for noted in (record, second) if noted.failure]
        if failed_s or record.backed_up_s <= now_s + AHEAD_S:
            made = age(record.backed_up_s) if 0 < record.backed_up_s <= now_s + AHEAD_S else None
            failed = age(max(failed_s)) if failed_s else None
            yield BackupMade(service, made, failed)


def threads(place: Place, watch: AgentClient) -> Iterator[Part]:
    if services := [service.name for service in backed_up(place.inventory, place.node.name)]:
        places = place.inventory.backup.places if place.inventory.backup else ()
        yield Part("backups", partial(report_backups, services, watch, places=places))


PART = Worker(threads)
