"""What a node keeps of the last rehearsal of each takeover."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port
from picluster.core.model.services import Rehearsal, RehearsalOutcome

PLACE = "/var/lib/picluster-rehearsals"
RECORDS = f"{PLACE}/records.json"
REQUEST = "/run/picluster/rehearse"
"""The companion writes the name of an app into this file, which starts the rehearser. The rehearser removes it at its
end."""
UNIT = "picluster-rehearser.service"
PAUSE_S = 600
"""The pause after a rehearsal that has never ended: it may have been too much for the power supply."""
SETUP_ERROR_PAUSE_S = 120
LASTING_SETUP_ERROR_S = 3_600
"""If no rehearsal can be set up for so long, the last verdict no longer counts."""
SETUP_ERROR_CAUSE = "picluster could not set its rehearsal up; see journalctl --unit=picluster-rehearser there"
WATCHED_PORTS = 64
"""The most ports that a record keeps, since an app may publish thousands."""
AMPLE_MB = 8_000
"""Changes of the free space above this amount do not make a rehearsal outdated."""
SHOWN_LINES = 3
LINE_BYTES = 300
"""A request to the agent has to hold a cause of this length."""
LIKELY_SECRET = re.compile(r"(?<=://)[^/\s]+(?=@)|(?<=\w\?)\S+=\S*|(?<![\w/.-])(?=[\w-]*\d)(?=[\w-]*[^\W\d])[\w+=-]{24,}")
"""A login in a URL, its query, and what looks like a token."""


@frozen_dataclass
class MachineState:
    """The properties of a node that may decide whether it can start an app."""

    digest: str = ""
    """A checksum of the node's processor, memory, kernel, packages and mounts."""
    free_mb: int = 0
    listeners: tuple[Port, ...] = ()
    """The ports at which the node's programs listen."""

    def find_conflicting_listeners(self, ports: Collection[Port]) -> set[Port]:
        numbers = {port.number for port in ports}
        return {listener for listener in self.listeners if listener.number in numbers and any(map(listener.collides, ports))}


@frozen_dataclass
class RehearsalRecord:
    """The last rehearsal of one app on this node, and the node's state then. Times are those of the node's clock."""

    rehearsal: Rehearsal
    machine: MachineState = MachineState()
    ended_s: float = 0.0
    first_s: float = 0.0
    """When the first of its `attempts` ended."""
    begun_s: float = 0.0
    """The start of a later rehearsal that has not ended."""
    hitch_s: float = 0.0
    """The time since which later rehearsals could not be set up; 0 if they could."""
    ports: tuple[Port, ...] = ()
    """The ports of the node that the app needs."""

    def build_report(self, now_s: float, machine: MachineState) -> Rehearsal:
        """Return the rehearsal as it is reported to the cluster: with its age, and whether the node has changed since. A
        clock that was set back makes it outdated too.

        The app's lines stay here: no filter finds every secret in them, and anybody can read the status page.
        """
        age_s = max(0, round(now_s - self.ended_s))
        since_s = max(0, round(now_s - self.first_s))
        is_outdated = self._has_machine_changed(machine) or now_s < self.ended_s - PAUSE_S
        return replace(self.rehearsal, age_s=age_s, since_s=since_s, is_outdated=is_outdated, lines=())

    def watch_ports(self, ports: Iterable[Port]) -> RehearsalRecord:
        """Return a record that becomes outdated when another program takes one of these ports, or leaves it."""
        watched = tuple(ports)[:WATCHED_PORTS]
        return replace(
            self,
            ports=watched,
            machine=replace(self.machine, listeners=tuple(self.machine.find_conflicting_listeners(watched))),
        )

    def is_paused(self, now_s: float) -> bool:
        """Return whether the next rehearsal has to wait, since a recent one has never ended or could not be set up."""
        return abs(now_s - self.begun_s) < (SETUP_ERROR_PAUSE_S if self.hitch_s else PAUSE_S)

    def _has_machine_changed(self, machine: MachineState) -> bool:
        """Return whether the node's system, free space or conflicting ports have changed enough to outdate the
        rehearsal."""
        before_mb = min(AMPLE_MB, self.machine.free_mb)
        now_mb = min(AMPLE_MB, machine.free_mb)
        has_other_room = (
            2 * now_mb < before_mb if self.rehearsal.outcome is RehearsalOutcome.PASSED else now_mb > 2 * before_mb
        )
        has_other_conflicts = machine.find_conflicting_listeners(self.ports) != self.machine.find_conflicting_listeners(
            self.ports
        )
        return machine.digest != self.machine.digest or has_other_room or has_other_conflicts


@frozen_dataclass
class RehearsalRecords:
    records: tuple[RehearsalRecord, ...] = ()

    def find_record(self, subject: str) -> RehearsalRecord | None:
        return next((record for record in self.records if record.rehearsal.subject == subject), None)

    def replace_record(self, record: RehearsalRecord, subjects: Collection[str]) -> RehearsalRecords:
        """Return the records with `record` in place of its app's earlier one. Other apps stay only if they are in
        `subjects`."""
        other_records = (old for old in self.records if record.rehearsal.subject != old.rehearsal.subject in subjects)
        return RehearsalRecords((*other_records, record))


def record_rehearsal(
    last: RehearsalRecord | None, rehearsal: Rehearsal, machine: MachineState, now_s: float, *, is_asked: bool
) -> RehearsalRecord:
    """Return the record of a rehearsal that has just ended.

    If it has the same result as the `last`, it continues that series and counts one more attempt. A new version, a changed
    node or a request by the owner (`is_asked`) begins a new series.
    """
    if last is None or last.rehearsal.version != rehearsal.version:
        return RehearsalRecord(rehearsal, machine, now_s, now_s)
    is_alike = (last.rehearsal.outcome, last.rehearsal.part) == (rehearsal.outcome, rehearsal.part)
    is_alike = is_alike and last.rehearsal.blames_node == rehearsal.blames_node
    if not is_alike or is_asked or last.build_report(now_s, machine).is_outdated:
        return RehearsalRecord(rehearsal, machine, now_s, now_s)
    ran_here = rehearsal.ran_here or (last.rehearsal.ran_here and rehearsal.outcome is RehearsalOutcome.FAILED)
    return RehearsalRecord(
        replace(rehearsal, attempts=last.rehearsal.attempts + 1, ran_here=ran_here), machine, now_s, last.first_s
    )


def record_setup_error(
    last: RehearsalRecord | None, blank: Rehearsal, machine: MachineState, now_s: float, *, is_asked: bool
) -> RehearsalRecord:
    """Return the record after a rehearsal that picluster could not set up.

    That says nothing of the app, so the last verdict stays for up to an hour. Otherwise `blank` is recorded as skipped.
    `is_asked` says that the owner has requested the rehearsal; the skipped one then begins a new series of attempts.
    """
    if last and last.rehearsal.version == blank.version and last.rehearsal.cause not in (SETUP_ERROR_CAUSE, blank.cause):
        failing_since_s = last.hitch_s or now_s
        if abs(now_s - failing_since_s) < LASTING_SETUP_ERROR_S:
            return replace(last, begun_s=now_s, hitch_s=failing_since_s)
    return record_rehearsal(
        last, replace(blank, outcome=RehearsalOutcome.SKIPPED, cause=SETUP_ERROR_CAUSE), machine, now_s, is_asked=is_asked
    )


def redact_line(line: str, secrets: Iterable[str]) -> str:
    """Shorten a line for the record, and hide the secrets that can be recognised. `secrets` are the texts of the app's
    secret files."""
    for secret in sorted(set(_extract_secret_values(secrets)), key=len, reverse=True):
        line = line.replace(secret, "…")
    line = "".join(filter(str.isprintable, LIKELY_SECRET.sub("…", line)))[:LINE_BYTES]
    while len(json.dumps(json.dumps(line))) > LINE_BYTES:
        line = line[:-10]
    return line


def _extract_secret_values(secrets: Iterable[str]) -> Iterator[str]:
    """Yield the strings to hide from the texts of secret files: each line, its value, and any password within that.

    Files of variables also have whole URLs and arguments of commands, with the password as a part.
    """
    for line in (line.strip() for text in secrets for line in text.splitlines()):
        value = line.partition("=")[2].strip('"')
        logins = re.findall(r":([^:@/\s]+)@|(?:pass\w*|token|secret)=([^&;\s]+)", value, re.IGNORECASE)
        yield from (text for text in (line, value, *map("".join, logins)) if len(text) >= 4)
