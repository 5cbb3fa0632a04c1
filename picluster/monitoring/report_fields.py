"""The lines of a bug report, made of codes, names and numbers.

Sentences about services quote the owner's commands and the output of programs, so none is taken. Neither is a line that a
daemon has logged: of a log, only the places of a crash and systemd's verdicts remain.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence

from picluster.core.conditions.condition import Condition
from picluster.core.vitals import Rating
from picluster.monitoring.doctor.checks import Diagnosis
from picluster.monitoring.doctor.output import SIGNS
from picluster.monitoring.history.events import EventRecord, format_local_time

DAEMONS = ("", "-companion", "-executor", "-volumes", "-notifier", "-certificates", "-backup", "-rehearser", "-card")
UNITS = tuple(f"picluster{daemon}.service" for daemon in DAEMONS)
"""The units of picluster's daemons. A pattern would also match rehearsals, and the slices in which services run."""
ABOUT_MACHINES = ("boards", "time", "network")
"""The groups of checks whose sentences have only readings and settings of the system."""
FRAME = re.compile(r'\s*File "[^"]*/(?P<file>picluster/[\w/]+\.py)", line (?P<line>\d+), in (?P<function>[\w<>]+)')
EXCEPTION = re.compile(r"(?P<name>[\w.]+(Error|Exception|Interrupt))(: .*)?")
CODE = re.compile(r"[a-z]+(-[a-z]+)*")
SYSTEMD_FIELDS = ("JOB_TYPE", "JOB_RESULT", "UNIT_RESULT", "EXIT_CODE", "EXIT_STATUS", "N_RESTARTS")
"""The journal fields in which systemd reports the result of a unit (man 7 systemd.journal-fields)."""


def format_report_condition(condition: Condition) -> str:
    """Format a condition for the bug report, with only its kind, subject, nodes, reason codes and age."""
    codes = ",".join(dict.fromkeys(reason.code.value for reason in condition.reasons))
    since_s = None if condition.since_s is None else round(condition.since_s)
    return _format_fields(
        f"{condition.kind.name}: {condition.subject}", nodes=",".join(condition.nodes), why=codes, since_s=since_s
    )


def format_report_findings(diagnoses: Sequence[Diagnosis], redact: Callable[[str], str]) -> Iterator[str]:
    """Yield a line of the bug report for each finding that is not good.

    Only checks of machines include their observation, which is passed through `redact`.
    """
    for diagnosis in diagnoses:
        for finding in (finding for finding in diagnosis.findings if finding.verdict is not Rating.GOOD):
            observation = f": {redact(finding.seen)}" if diagnosis.check.group in ABOUT_MACHINES else ""
            yield _format_fields(f"{SIGNS[finding.verdict]} {diagnosis.check.name}", node=finding.about) + observation


def format_report_event(record: EventRecord) -> str:
    """Format an event for the bug report, with its time, codes and names but without its text."""
    event = record.event
    return _format_fields(
        f"{format_local_time(record.at_us)}.{record.at_us // 1_000 % 1_000:03} {event.severity.value} {event.kind.value}",
        address=event.address,
        service=event.service,
        node=event.node,
        previous=event.previous,
        reason=event.reason if CODE.fullmatch(event.reason) else "",
        took_ms=event.took_ms,
    )


def build_daemon_log_command(lines: int) -> str:
    units = " ".join(f"--unit={unit}" for unit in UNITS)
    return f"journalctl {units} --no-pager --quiet --output=json --lines={lines}"


def extract_crash_lines(entries: Iterable[str]) -> Iterator[str]:
    """Yield only the traceback frames, exception names and systemd results from the output of `build_daemon_log_command`.
    `entries` are its lines of JSON; malformed ones and those of other units are skipped. Each result begins with the time
    and the unit."""
    for entry in entries:
        try:
            fields = json.loads(entry)
            unit = fields.get("UNIT") or fields["_SYSTEMD_UNIT"]
            at_us = int(fields["__REALTIME_TIMESTAMP"])
        except (ValueError, TypeError, LookupError, AttributeError):
            continue
        message = str(fields.get("MESSAGE"))
        head = f"{format_local_time(at_us)} {unit}"
        if unit not in UNITS:
            continue
        if frame := FRAME.fullmatch(message):
            yield f"{head} {frame['file']}:{frame['line']} in {frame['function']}"
        elif exception := EXCEPTION.fullmatch(message):
            yield f"{head} {exception['name']}"
        elif verdicts := {name.lower(): fields[name] for name in SYSTEMD_FIELDS if name in fields}:
            yield _format_fields(head, **verdicts)


def _format_fields(head: str, **fields: object) -> str:
    """Return `head` followed by `name=value` for each field that is neither empty nor None."""
    return " ".join([head, *(f"{name}={value}" for name, value in fields.items() if value not in ("", None))])
