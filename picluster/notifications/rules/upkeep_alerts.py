"""The alerts that need no takeover but the owner's care: space, power supplies, heat, backups, certificates.

The verdicts are those of the conditions and the sensor readings. This module only adds how long each has to last.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.judgements import pick_worst
from picluster.core.conditions.reasons import Code, describe_reasons
from picluster.core.conditions.services import choose_fix
from picluster.core.frozen import replace
from picluster.core.model.backup import LATE_S
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RehearsalOutcome
from picluster.core.model.snapshot import BackupState, ClusterSnapshot
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.core.timed_commands import RunEnding, TimedRun
from picluster.core.vitals import Rating, judge
from picluster.core.vitals.card_usage import CardUsage, describe_card_usage
from picluster.notifications.rules.alert import Alert, Topic, subject_of, topic_of
from picluster.notifications.rules.alert_timers import is_alive
from picluster.notifications.rules.outage_alerts import group_services_by_app
from picluster.notifications.settings import Expiry
from picluster.sites.acme.rules.notes import CERTIFICATE_LOGS_COMMAND, get_certificate_notes, lacks_certificate
from picluster.sites.certificates.renewal import ends_soon, format_utc_date

FULL_S = 10.0
LOW_S = 300.0
FREED_S = 20.0
READINGS = {
    # by the reading's name: the topic, the title, and the delays of a bad verdict, of a warning, and of the end
    "disk": (Topic.CARD, "The card in {node} is {value}", FULL_S, LOW_S, FREED_S),
    "file system": (Topic.FILE_SYSTEM, "File system on {node}: {value}", FULL_S, LOW_S, FREED_S),
    "voltage": (Topic.VOLTAGE, "Voltage on {node}: {value}", 10.0, 10.0, 600.0),
    "temperature": (Topic.HEAT, "{node} is at {value}", 60.0, 300.0, 600.0),
}
BACKUPS_S = 1_200.0
"""The delay of a message about backups. The nightly backups of all nodes begin within ten minutes, and failures with one
cause belong in one message."""
BAD_BACKUPS = {
    ConditionKind.BACKUP_FAILED: ("failed", BACKUPS_S),
    ConditionKind.BACKUP_OLD: ("is overdue", BACKUPS_S),
    ConditionKind.BACKUP_MISSING: ("is overdue", LATE_S),
}
COUNTING_S = 60.0
"""How long the message about a full card waits for its node to find what takes the most space."""
LOSSY_S = 60.0
TIMED_RUN_S = 5.0
URGENT_S = 7 * 86_400
RENEWAL_S = 1_200.0
"""The delay of a message about a failed renewal. It covers three attempts, so a short fault of the internet is not told."""
CLOCK_S = 600.0
"""The delay of a message about a certificate's end, since the clock may be wrong for a while after a boot."""


def judge_boards(snapshot: ClusterSnapshot) -> Iterator[Alert]:
    """Yield an alert, good or bad, for each node's disk space, file system, voltage and temperature."""
    for node in snapshot.nodes:
        for reading in judge(node.vitals):
            if reading.name not in READINGS or reading.verdict is Rating.UNKNOWN:
                continue
            topic, template, bad_s, warning_s, end_s = READINGS[reading.name]
            key = topic.key(node.name)
            title = template.format(node=node.name, value=reading.value)
            if reading.verdict is Rating.GOOD:
                yield Alert(key, f"Back to normal. {title}", end_s)
            else:
                is_bad = reading.verdict is Rating.BAD
                severity = Severity.BAD if is_bad else Severity.WARNING
                delay_s = bad_s if is_bad else warning_s
                yield Alert(key, title, delay_s, severity, _capitalise(reading.reason), _capitalise(reading.mend))


def add_card_users(alert: Alert, cards: Mapping[str, CardUsage]) -> Alert:
    """Return an alert about a full card with what takes the space added, and any other alert unchanged. `cards` are by
    node."""
    node = subject_of(alert.key)
    if topic_of(alert.key) is not Topic.CARD or not alert.is_problem or node not in cards:
        return alert
    if users := describe_card_usage(cards[node].users, node):
        alert = replace(alert, text=f"{alert.text}. {users}", advice="")
    return replace(alert, hold_s=COUNTING_S) if cards[node].is_counting else alert


def judge_links(snapshot: ClusterSnapshot) -> Iterator[Alert]:
    """Yield an alert for each living node that says whether its network link loses packets."""
    for node in filter(is_alive, snapshot.nodes):
        key = Topic.LINK.key(node.name)
        if node.has_reason(Code.LINK_LOSSY):
            text = f"On {node.name}, {node.note}"
            advice = "Try another cable, then another switch port"
            yield Alert(key, f"The link to {node.name} is losing packets", LOSSY_S, Severity.WARNING, text, advice)
        else:
            yield Alert(key, f"The link to {node.name} has recovered", LOSSY_S)


def judge_volume_space(snapshot: ClusterSnapshot, inventory: Inventory) -> Iterator[Alert]:
    """Yield an alert for each volume that is short of space or has space again. Only running services report their
    volumes."""
    running = {service.name for service in snapshot.services if service.runs_on}
    low_space = {condition.subject: condition for condition in list_conditions_of_kind(snapshot, ConditionKind.VOLUME_SPACE)}
    service_by_volume = {volume.name: service for service in inventory.services for volume in service.volumes}
    for name, service in service_by_volume.items():
        key = Topic.VOLUME.key(name)
        if condition := low_space.get(name):
            is_full = condition.severity is Severity.BAD
            delay_s = FULL_S if is_full else LOW_S
            verb = "cannot" if is_full else "will soon be unable to"
            text = f"{service.app_name} {verb} save its data"
            if condition.reasons[0].code is Code.LAYER_LARGE:
                text = "If that goes on, apps or their replicas will have no room for their data"
            yield Alert(
                key, _capitalise(describe_reasons(condition.reasons)), delay_s, condition.severity, text, condition.fix
            )
        elif service.name in running:
            yield Alert(key, f"Volume {name} has space again", FREED_S)


def judge_backups(snapshot: ClusterSnapshot) -> Iterator[Alert]:
    """Yield an alert for each app whose backup has failed, is overdue, or is fresh again."""
    conditions_by_app = {
        condition.subject: condition for condition in reversed(list_conditions_of_kind(snapshot, *BAD_BACKUPS))
    }
    for name, parts in group_services_by_app(snapshot).items():
        key = Topic.BACKUP.key(name)
        views = [part.data for part in parts if part.data and not part.stopped]
        if views and (condition := conditions_by_app.get(name)):
            age_s = min((view.backup_age_s for view in views if view.backup_age_s is not None), default=None)
            text = "It has no backup yet" if age_s is None else f"Its last backup is {format_duration(age_s)} old"
            if condition.kind is ConditionKind.BACKUP_FAILED:
                text += ". The last attempt failed, or the repository is damaged or gone"
            verb, delay_s = BAD_BACKUPS[condition.kind]
            advice = "To retry and see the error: picluster backup"
            severity = pick_worst(condition.severity, Severity.WARNING)  # by then, a first backup is overdue too
            yield Alert(key, f"The backup of {name} {verb}", delay_s, severity, text, advice)
        elif any(view.backup is BackupState.FRESH for view in views):
            yield Alert(key, f"{name} is backed up again", FREED_S)


def judge_rehearsals(snapshot: ClusterSnapshot) -> Iterator[Alert]:
    """Yield an alert for each app whose takeover rehearsal has failed, has passed, or is switched off."""
    failed = {
        condition.subject: condition for condition in list_conditions_of_kind(snapshot, ConditionKind.REHEARSAL_FAILED)
    }
    for name, parts in group_services_by_app(snapshot).items():
        key = Topic.REHEARSAL.key(name)
        successor_rehearsals = (rehearsal for rehearsal in parts[0].rehearsals if rehearsal.node not in parts[0].active_on)
        outcomes = {rehearsal.outcome for rehearsal in successor_rehearsals}
        if condition := failed.get(name):
            title = f"{join_with_and(condition.nodes)} could not take over {name}"
            yield Alert(key, title, FULL_S, condition.severity, condition.text, condition.fix)
        elif outcomes == {RehearsalOutcome.PASSED}:
            yield Alert(key, f"The takeover of {name} was rehearsed, and works", FULL_S)
        elif parts[0].is_rehearsed is False:
            yield Alert(key, f"The takeover of {name} is no longer rehearsed", FULL_S)


def list_fresh_layers(snapshot: ClusterSnapshot) -> Iterator[tuple[Alert, str]]:
    """Yield an alert for each container that has got a fresh layer without its owner's asking, and the old layer's ID."""
    for service in snapshot.services:
        for reason in (reason for reason in service.running_reasons if reason.code is Code.FRESH_LAYER):
            title = f"{service.name} has started on a fresh layer"
            text = f"{_capitalise(str(reason))}. Its mounts are unchanged"
            advice = ": ".join(choose_fix([reason], service))
            yield Alert(Topic.LAYER.key(service.name), title, 0.0, Severity.WARNING, text, advice), reason.value(1)


def judge_timed_runs(runs: Iterable[TimedRun], timers: Collection[str]) -> Iterator[Alert]:
    """Yield an alert for each scheduled command that says whether its latest run, on any node, succeeded.

    `timers` has the full names of the scheduled commands that the inventory still has.
    """
    # A node may take a run for missed that another one has made.
    ordered = sorted(runs, key=lambda run: (run.due_s, run.ending is not RunEnding.MISSED))
    latest = {run.full_name: run for run in ordered if run.full_name in timers}
    for full_name, run in latest.items():
        app, _, name = full_name.partition(".")
        key = Topic.TIMER.key(full_name)
        subject = f"The scheduled command {name} of {app}"
        if run.has_succeeded:
            yield Alert(key, f"{subject} works again", TIMED_RUN_S)
        else:
            advice = f"See its output: picluster logs {app}"
            yield Alert(key, f"{subject} failed", TIMED_RUN_S, Severity.WARNING, f"It {run.describe_ending()}", advice)


def judge_certificate_expiries(expiries: Iterable[Expiry], wall_s: float) -> Iterator[Alert]:
    """Yield an alert for each site's certificate that says whether it expires soon, has expired or is still valid. `wall_s`
    is now, in seconds since 1970."""
    for expiry in expiries:
        key = Topic.CERTIFICATE.key(expiry.site)
        left_s = expiry.ends_s - wall_s
        if ends_soon(expiry.begins_s, expiry.ends_s, wall_s):
            verb = "expires" if left_s > 0 else "expired"
            title = f"The certificate for {expiry.site} {verb} on {format_utc_date(expiry.ends_s)}"
            severity = Severity.BAD if left_s < URGENT_S else Severity.WARNING
            advice = "If you supplied it yourself, first replace it in the secrets folder. To renew it: picluster up"
            yield Alert(key, title, CLOCK_S, severity, "Browsers reject a site whose certificate has expired", advice)
        else:
            yield Alert(key, f"The certificate for {expiry.site} is valid until {format_utc_date(expiry.ends_s)}", CLOCK_S)


def judge_certificate_renewals(snapshot: ClusterSnapshot) -> Iterator[Alert]:
    """Yield at most one alert about the public certificates, which the nodes get themselves: missing, not renewed, or
    current."""
    key = Topic.CERTIFICATE.key()
    notes = get_certificate_notes(snapshot)
    if problem := max(notes or (), key=lacks_certificate, default=None):
        severity = Severity.BAD if lacks_certificate(problem) else Severity.WARNING
        title = f"A public certificate {'is missing' if lacks_certificate(problem) else 'was not renewed'}"
        yield Alert(
            key,
            title,
            RENEWAL_S,
            severity,
            f"The Pis keep retrying. Last error: {problem}",
            f"See why: {CERTIFICATE_LOGS_COMMAND}",
        )
    elif notes is not None:
        yield Alert(key, "All public certificates are up to date", FREED_S)


def _capitalise(text: str) -> str:
    """Return the text with its first letter in upper case, and the rest unchanged."""
    return text[:1].upper() + text[1:]
