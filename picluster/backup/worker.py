"""The part of the companion that tells the agent when this node last backed up each service, for dashboards."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import CompanionPart, Worker
from picluster.agent.configuration import NodeSettings
from picluster.agent.requests import BackupMade
from picluster.backup.places import list_backed_up_services
from picluster.core.model.backup import SHARED_BACKUP_RECORDS_PATH
from picluster.errors import ControlError

PERIOD_S = 10.0


def report_backups(
    services: Sequence[str], agent: AgentClient, path: Path = Path(SHARED_BACKUP_RECORDS_PATH), places: Sequence[str] = ()
) -> None:
    """Tell the agent every few seconds when each service's backup last succeeded and failed, until the companion stops.

    `places` are the repositories of the inventory.
    """
    while not agent.ended:
        with suppress(ControlError):
            for request in build_reports(services, path, time.time(), places):
                agent.ask(request)
        agent.rest(PERIOD_S)


def build_reports(services: Sequence[str], path: Path, now_s: float, places: Sequence[str] = ()) -> Iterator[BackupMade]:
    """Read the records file, and yield a report for the agent with the age of each service's last backup and failure.

    A record that is dated in the future is left out: the clock is wrong now, or was wrong then. A damaged or vanished
    repository counts as a failure that no later backup makes up for. `places` are the configured repositories. A failure in
    the second one counts too, and a failure is reported even if the record is dated in the future.
    """
    from picluster.backup.system.node_files import Records  # noqa: PLC0415  only nodes that make backups need it
    from picluster.backup.versions import ALSO_SUFFIX, CLOCK_TOLERANCE_S, Record  # noqa: PLC0415

    def seconds_since(time_s: float) -> int:
        return max(0, round(now_s - time_s))

    records = Records(path).read_all()
    is_damaged = any(place_record.damage for place, place_record in Records(path).read_places().items() if place in places)
    for service in services:
        record = records.get(service, Record())
        second_record = records.get(service + ALSO_SUFFIX, Record()) if len(places) > 1 else Record()
        failure_times_s = (
            [now_s] if is_damaged else [attempt.failed_s for attempt in (record, second_record) if attempt.failure]
        )
        if failure_times_s or record.backed_up_s <= now_s + CLOCK_TOLERANCE_S:
            backup_age_s = seconds_since(record.backed_up_s) if 0 < record.backed_up_s <= now_s + CLOCK_TOLERANCE_S else None
            failure_age_s = seconds_since(max(failure_times_s)) if failure_times_s else None
            yield BackupMade(service, backup_age_s, failure_age_s)


def list_threads(place: NodeSettings, agent: AgentClient) -> Iterator[CompanionPart]:
    """Yield the companion's thread that reports backups to the agent, if this node may have data to back up."""
    if services := [service.name for service in list_backed_up_services(place.inventory, place.node.name)]:
        places = place.inventory.backup.places if place.inventory.backup else ()
        yield CompanionPart("backups", partial(report_backups, services, agent, places=places))


PART = Worker(list_threads)
