"""The conditions that need no takeover but the owner's care: space, power supplies, heat, backups, certificates.

The verdicts are those of `picluster doctor`. This module only adds how long each has to last.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from picluster.core.model.backup import LATE_S
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Inventory
from picluster.core.model.messages import LOSSY_LINK
from picluster.core.model.snapshot import BackupState, ClusterSnapshot
from picluster.core.texts.amounts import duration
from picluster.core.texts.copies import LOW_SPACE
from picluster.core.texts.services import running_notes
from picluster.core.vitals import Verdict, judge
from picluster.notifications.rules.absences import is_alive
from picluster.notifications.rules.condition import Condition, Topic
from picluster.notifications.settings import Expiry
from picluster.sites.acme.rules.notes import ADVICE, lacks_certificate, notes_in
from picluster.sites.certificates.renewal import date, ends_soon

__all__ = ["backups", "boards", "certificates", "links", "renewals", "volumes"]

FULL_S, LOW_S, FREED_S = 10.0, 300.0, 20.0
READINGS = {
    # by the reading's name: the topic, the title, and the delays of a bad verdict, of a warning, and of the end
    "disk": (Topic.CARD, "The card of {node} is {value}", FULL_S, LOW_S, FREED_S),
    "file system": (Topic.FILE_SYSTEM, "The file system of {node}: {value}", FULL_S, LOW_S, FREED_S),
    "voltage": (Topic.VOLTAGE, "The voltage of {node}: {value}", 10.0, 10.0, 600.0),
    "temperature": (Topic.HEAT, "{node} is at {value}", 60.0, 300.0, 600.0),
}
BAD_BACKUPS = {BackupState.FAILED: "failed", BackupState.OLD: "is overdue", BackupState.NEVER: "is overdue"}
BACKUPS_S = 1_200.0
"""The nightly backups of all nodes begin within ten minutes, and failures with one cause belong in one message."""
LOSSY_S = 60.0
URGENT_S = 7 * 86_400
RENEWAL_S = 1_200.0
"""Three attempts fall into this time, so a short fault of the internet is not told."""
CLOCK_S = 600.0
"""After a boot the clock may be wrong for a while."""


def boards(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    for node in snapshot.nodes:
        for reading in judge(node.vitals):
            if reading.name not in READINGS or reading.verdict is Verdict.UNKNOWN:
                continue
            topic, template, bad_s, warning_s, end_s = READINGS[reading.name]
            key, title = topic.key(node.name), template.format(node=node.name, value=reading.value)
            if reading.verdict is Verdict.GOOD:
                yield Condition(key, f"Back to normal. {title}", end_s)
            else:
                severity, delay_s = (
                    (Severity.BAD, bad_s) if reading.verdict is Verdict.BAD else (Severity.WARNING, warning_s)
                )
                yield Condition(key, title, delay_s, severity, _capital(reading.reason), _capital(reading.mend))


def links(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    for node in filter(is_alive, snapshot.nodes):
        key = Topic.LINK.key(node.name)
        if LOSSY_LINK in node.note:
            text, advice = f"On {node.name}, {node.note}", "Try another cable, then another port of the switch"
            yield Condition(key, f"The link of {node.name} loses packets", LOSSY_S, Severity.WARNING, text, advice)
        else:
            yield Condition(key, f"The link of {node.name} works again", LOSSY_S)


def volumes(snapshot: ClusterSnapshot, inventory: Inventory) -> Iterator[Condition]:
    """Only running services report their volumes."""
    running = {service.name: service for service in snapshot.services if service.runs_on}
    notes = (note for service in running.values() for note in running_notes(service))
    low = {found[1]: found for note in notes for found in re.finditer(LOW_SPACE, note)}
    users = {volume.name: service.name for service in inventory.services for volume in service.volumes}
    for name, service in users.items():
        key = Topic.VOLUME.key(name)
        if found := low.get(name):
            severity, delay_s = (Severity.WARNING, LOW_S) if found[2] else (Severity.BAD, FULL_S)
            text = f"{service} {'will soon be unable to' if found[2] else 'cannot'} save its data"
            advice = f"Delete files, or write a larger size in [volumes.{name}] and run: picluster up"
            yield Condition(key, _capital(found[0]), delay_s, severity, text, advice)
        elif service in running:
            yield Condition(key, f"Volume {name} has space again", FREED_S)


def backups(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    for service in snapshot.services:
        if service.data is None or service.stopped:
            continue
        key, state, age_s = Topic.BACKUP.key(service.name), service.data.backup, service.data.backup_age_s
        if state is BackupState.FRESH:
            yield Condition(key, f"{service.name} is backed up again", FREED_S)
        elif state in BAD_BACKUPS:
            text = "It has no backup yet" if age_s is None else f"Its last backup is {duration(age_s)} old"
            if state is BackupState.FAILED:
                text += ". The last attempt failed, or the repository is damaged or gone"
            title, delay_s = (
                f"The backup of {service.name} {BAD_BACKUPS[state]}",
                LATE_S if state is BackupState.NEVER else BACKUPS_S,
            )
            yield Condition(key, title, delay_s, Severity.WARNING, text, "Try again, and see why: picluster backup")


def certificates(expiries: Iterable[Expiry], wall_s: float) -> Iterator[Condition]:
    for expiry in expiries:
        key, left_s = Topic.CERTIFICATE.key(expiry.site), expiry.ends_s - wall_s
        if ends_soon(expiry.begins_s, expiry.ends_s, wall_s):
            title = f"The certificate of {expiry.site} {'ends' if left_s > 0 else 'ended'} on {date(expiry.ends_s)}"
            severity = Severity.BAD if left_s < URGENT_S else Severity.WARNING
            advice = "If it is your own, put a new one among the secrets first. Renew it: picluster up"
            yield Condition(key, title, CLOCK_S, severity, "Browsers refuse a site whose certificate has ended", advice)
        else:
            yield Condition(key, f"The certificate of {expiry.site} is valid until {date(expiry.ends_s)}", CLOCK_S)


def renewals(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Of public certificates, which the nodes get themselves."""
    key, notes = Topic.CERTIFICATE.key(), [note for _, note in notes_in(snapshot)]
    if problem := max(filter(None, notes), key=lacks_certificate, default=""):
        severity = Severity.BAD if lacks_certificate(problem) else Severity.WARNING
        title = f"A public certificate {'is missing' if lacks_certificate(problem) else 'was not renewed'}"
        yield Condition(key, title, RENEWAL_S, severity, f"The Pis keep trying, and report: {problem}", f"See why: {ADVICE}")
    elif notes:
        yield Condition(key, "All public certificates are up to date", FREED_S)


def _capital(text: str) -> str:
    return text[:1].upper() + text[1:]
