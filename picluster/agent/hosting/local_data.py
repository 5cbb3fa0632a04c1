"""What this node knows of its services' data, for dashboards: the replicator reports volumes, the companion backups,
and the executor usage."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.messages import DataReport, DataReports, OnlyCopy
from picluster.core.model.services import Service
from picluster.core.model.vitals import CompanionStatus

VOLUME_KEPT_NS = 15 * NS_PER_S
"""The replicator reports every few seconds while a volume is in use."""
BACKUP_KEPT_NS = 120 * NS_PER_S
MEMORY_KEPT_NS = 90 * NS_PER_S
USAGE_KEPT_NS = 15 * NS_PER_S
CARD_KEPT_NS = 180 * NS_PER_S
COMPANION_KEPT_NS = 30 * NS_PER_S
ONLY_COPIES_KEPT_NS = 45 * NS_PER_S
LARGEST_NUMBER = 1 << 31
NO_USAGE = (0, None, None)


class LocalData:
    """The latest reports on this node's volumes, backups, memory, card and companion, each of which expires."""

    def __init__(self) -> None:
        self._volumes: dict[str, tuple[int, int | None, int | None]] = {}
        """The time of the report, the fill in percent, and the age of the oldest current copy, by volume."""
        self._written_mb: dict[str, int] = {}
        """The megabytes that are written in a day, by volume."""
        self._backups: dict[str, tuple[int, int | None, int | None]] = {}
        """The time of the report, and the ages of the last backup and of a failure since then, by service."""
        self._free_memory: tuple[int, int | None] = 0, None
        """The time of the report, and the free MB."""
        self._usage: dict[str, tuple[int, int | None, float | None]] = {}
        """The time of the report, the MB, and the percent of a core, by service."""
        self._only_copies: dict[str, tuple[int, str, tuple[str, ...]]] = {}
        """The time of the report, the volume, and the kinds of data, by the folder in which it is set aside."""
        self._card_mb_a_day = 0
        self._card_until_ns = 0
        self._companion = CompanionStatus()
        self._companion_until_ns = 0

    def receive_companion_status(self, now_ns: int, status: CompanionStatus) -> None:
        self._companion = status
        self._companion_until_ns = now_ns + COMPANION_KEPT_NS

    def get_companion_status(self, now_ns: int) -> CompanionStatus | None:
        return self._companion if now_ns < self._companion_until_ns else None

    def receive_card_writes(self, now_ns: int, mb_a_day: int) -> None:
        """Store a report of how many megabytes a day are written to this node's card.

        It replaces the previous report, and expires after `CARD_KEPT_NS`.
        """
        self._card_mb_a_day = mb_a_day
        self._card_until_ns = now_ns + CARD_KEPT_NS

    def receive_only_copies(self, now_ns: int, volume: str, folder: str, kinds: tuple[str, ...]) -> None:
        self._only_copies[folder] = now_ns, volume, kinds

    def receive_memory(self, now_ns: int, free_mb: int, used_mb: Iterable[str], cpu_permille: Iterable[str] = ()) -> None:
        """Store the node's free memory, and the usage of the named services. Entries have the form `immich-db=120`; an
        invalid one raises ValueError."""
        mb_by_service = dict(entry.partition("=")[::2] for entry in used_mb)
        permille_by_service = dict(entry.partition("=")[::2] for entry in cpu_permille)
        for service in mb_by_service:
            permille = _parse_number(permille_by_service, service)
            self._usage[service] = now_ns, _parse_number(mb_by_service, service), None if permille is None else permille / 10
        self._free_memory = now_ns, free_mb

    def receive_volume(self, now_ns: int, request: Mapping[str, str]) -> None:
        """Store a report on a volume's fill, copy age and daily writes. Raises ValueError for an invalid number.

        `request` has the name in `volume`, and optionally `fill_percent`, `copy_age_s` and `written_mb_a_day`. It replaces
        that volume's previous report.
        """
        fill = _parse_number(request, "fill_percent", 100)
        age_s = _parse_number(request, "copy_age_s")
        self._volumes[request.get("volume", "")] = now_ns, fill, age_s
        self._written_mb[request.get("volume", "")] = _parse_number(request, "written_mb_a_day") or 0

    def receive_backup(self, now_ns: int, request: Mapping[str, str]) -> None:
        """Store the ages of a service's last backup and last failed backup. Raises ValueError for an invalid number.

        `request` has the name in `service`, and optionally `age_s` and `failure_age_s`. It replaces that service's previous
        report.
        """
        self._backups[request.get("service", "")] = (
            now_ns,
            _parse_number(request, "age_s"),
            _parse_number(request, "failure_age_s"),
        )

    def build_reports(self, now_ns: int, services: Sequence[Service]) -> DataReports:
        """Drop what has expired, and return the reports for peers on these services' data, the free memory and the card.

        Expired reports on volumes and backups are deleted for good. Services with nothing to report are left out.
        """
        self._volumes = {name: entry for name, entry in self._volumes.items() if now_ns - entry[0] < VOLUME_KEPT_NS}
        self._backups = {name: entry for name, entry in self._backups.items() if now_ns - entry[0] < BACKUP_KEPT_NS}
        self._usage = {name: entry for name, entry in self._usage.items() if now_ns - entry[0] < USAGE_KEPT_NS}
        free_mb = self._free_memory[1] if now_ns - self._free_memory[0] < MEMORY_KEPT_NS else None
        reports = (
            replace(
                self._build_service_report(now_ns, service),
                memory_mb=self._usage.get(service.name, NO_USAGE)[1],
                cpu_percent=self._usage.get(service.name, NO_USAGE)[2],
                written_mb_a_day=self._sum_daily_writes_mb(service) or None,
            )
            for service in services
        )
        nonempty_reports = tuple(report for report in reports if report != DataReport(report.service))
        card_mb_a_day = self._card_mb_a_day if now_ns < self._card_until_ns else None
        failed_parts = companion.failures if (companion := self.get_companion_status(now_ns)) else ()
        return DataReports(
            nonempty_reports,
            free_memory_mb=free_mb,
            card_mb_a_day=card_mb_a_day,
            failed_parts=failed_parts,
            only_copies=self._list_only_copies(now_ns, services),
        )

    def _list_only_copies(self, now_ns: int, services: Sequence[Service]) -> tuple[OnlyCopy, ...]:
        """A volume that several apps share is named once, under the first of them."""
        only_copies = []
        for reported_ns, name, kinds in self._only_copies.values():
            apps = (service.app_name for service in services for volume in service.volumes if volume.name == name)
            if kinds and now_ns - reported_ns < ONLY_COPIES_KEPT_NS and (app := next(apps, "")):
                only_copies += [OnlyCopy(app, kind) for kind in kinds]
        return tuple(dict.fromkeys(only_copies))

    def _sum_daily_writes_mb(self, service: Service) -> int:
        """Return how many megabytes a day are written to the service's volumes together."""
        return sum(self._written_mb[volume.name] for volume in service.volumes if volume.name in self._volumes)

    def _build_service_report(self, now_ns: int, service: Service) -> DataReport:
        """Return the fill, copy age and backup ages of a service. Of several volumes, the fullest and the oldest copy
        count."""
        fills = (self._volumes.get(volume.name, (0, None, None))[1] for volume in service.volumes)
        fill = max((percent for percent in fills if percent is not None), default=None)
        copies = [self._volumes.get(name, (0, None, None))[2] for name in service.moving_volumes]
        copy_age_s = None if None in copies else max((age_s or 0 for age_s in copies), default=None)
        if service.name not in self._backups:
            return DataReport(service.name, fill, copy_age_s)
        reported_ns, *ages_s = self._backups[service.name]
        backup_s, failure_s = (None if age_s is None else age_s + (now_ns - reported_ns) // NS_PER_S for age_s in ages_s)
        return DataReport(service.name, fill, copy_age_s, True, backup_s, failure_s)


def _parse_number(request: Mapping[str, str], key: str, maximum: int = LARGEST_NUMBER) -> int | None:
    """Return the integer under `key`; None if it is missing or empty. Raises ValueError unless it is from 0 to
    `maximum`."""
    text = request.get(key, "")
    if not text:
        return None
    with suppress(ValueError):
        if 0 <= int(text) <= maximum:
            return int(text)
    raise ValueError(f"{key} must be a whole number from 0 to {maximum}, not {text!r}")
