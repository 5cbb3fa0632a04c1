"""The lines of a bug report, made of codes, names and numbers.

Sentences about services quote the owner's commands and the output of programs, so none is taken. Neither is a line that a
daemon has logged: of a log, only the places of a crash and systemd's verdicts remain. The few sentences that a report has
are screened for the cluster's secrets.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from urllib.parse import quote, unquote

from picluster.core.conditions.condition import Condition
from picluster.core.model.inventory import Inventory
from picluster.core.secret_files import unquote_secret_value
from picluster.core.vitals import Rating
from picluster.inventory.apps import apps_of
from picluster.monitoring.doctor.checks import Diagnosis
from picluster.monitoring.doctor.output import SIGNS
from picluster.monitoring.history.events import EventRecord, format_local_time

HIDDEN = "[omitted: contains a secret]"
SETTING = re.compile(r"""([\w.-]+)["']?\s*[=:]\s*(.+?),?$""")
SECRET_NAME = re.compile(r"pass|pwd|secret|token|key|auth|cred|salt", re.IGNORECASE)
LOGIN_IN_URL = re.compile(r"(?<=://)[^\s/@]+(?=@)")
WORD = re.compile(r"[\w+-]{12,}")
"""A part of a longer secret that is one by itself, such as the topic in a URL."""
SHORTEST_VALUE = 8
SHORTEST_PASSWORD = 3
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


def redact_if_secret(text: str, inventory: Inventory, secret_files: Iterable[str]) -> str:
    """Return the text unchanged, or a placeholder instead of the whole text if it contains a secret.

    Cutting out only the secret would reveal a password that equals a common word. `secret_files` are the contents of the
    files in the folder of secrets. The inventory's names do not count as secrets, since the report has them anyway.
    """
    files = [*secret_files, *(content for app in apps_of(inventory).values() for content in app.secrets.values())]
    secrets = {secret for content in files for secret in _find_secrets_in_file(content)} | set(
        _find_secrets_in_inventory(inventory)
    )
    secrets -= {
        inventory.cluster,
        *inventory.node_names,
        *(name for service in inventory.services for name in (service.name, service.app)),
    }
    spellings = {
        form
        for secret in secrets
        for form in (secret, quote(secret, "", errors="replace"), unquote(secret), json.dumps(secret)[1:-1])
    }
    has_secret = any(secret.strip() in text for secret in spellings if len(secret.strip()) >= SHORTEST_PASSWORD)
    return HIDDEN if has_secret or LOGIN_IN_URL.search(text) else text


def _find_secrets_in_file(content: str) -> Iterator[str]:
    """Yield each part of a secret file's content that may be a secret by itself.

    A file may be one password, have lines with names and values, or be JSON or a key.
    """
    lines = [line.strip() for line in content.splitlines() if line.strip()]
    for line in lines:
        if len(lines) == 1 or len(line) >= SHORTEST_VALUE:
            yield line
        if line.startswith("#"):
            continue
        yield from WORD.findall(line)
        yield from (
            word for word in re.split(r"[\s:]+", line)[1:][-1:] if "=" not in line and len(word) > SHORTEST_PASSWORD + 1
        )
        yield from (login.rpartition(":")[2] for login in LOGIN_IN_URL.findall(line))
        if setting := SETTING.search(line):
            value = unquote_secret_value(setting[2])
            if len(value) >= SHORTEST_VALUE or SECRET_NAME.search(setting[1]):
                yield value


def _find_secrets_in_inventory(inventory: Inventory) -> Iterator[str]:
    """Yield the values of containers' variables, and the passwords in their labels and commands.

    A short value, such as `1000`, counts only by its name.
    """
    for container in (service.container for service in inventory.services if service.container):
        options = (*container.podman_health, *container.unknown_options)
        arguments = (*(container.entrypoint or ()), *container.command, *map(str, options), *container.spelling.options)
        pairs = (
            *container.environment,
            *container.labels,
            *container.annotations,
            *(argument.rpartition("=")[::2] for argument in arguments),
            *pairwise(arguments),
        )
        yield from (value for _, value in container.environment if len(value) >= SHORTEST_VALUE)
        if container.private_settings:
            yield from (word for _, value in pairs for word in WORD.findall(value))
        for name, value in pairs:
            if SECRET_NAME.search(name):
                yield value
            yield from (login.rpartition(":")[2] for login in LOGIN_IN_URL.findall(value))
