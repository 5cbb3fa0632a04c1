"""Decides from a history whether picluster kept its promises. It reads no clock, file or daemon."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby

from tests.household.growth import ALLOWED, growth_of
from tests.household.history import Fault, History, Write

LEASE_S = 4.0
"""A service may run this long after its node was cut off, or its agent has ended."""
MEASURING_S = 2.0
"""Allowed on top of every promised time: a confirmation reaches its client late, and processes are seen at intervals."""
HUNG_REPLICATOR_S = 35.0
"""The longest that a hung replicator makes no copies: until its watchdog has ended it, and it has started again."""
REPORT_LAG_S = 15.0
"""A report may be this old: nodes learn of each other by heartbeats."""
OVERHEAD_MB = 30
"""What a file system may use beyond the size of its files."""


@dataclass(frozen=True, order=True)
class Violation:
    at_s: float
    rule: str
    text: str


def judge(history: History) -> list[Violation]:
    """All broken promises, the earliest first."""
    rules = (_two_copies, _lost_writes, _outages, _recoveries, _reports, _handovers, _backups, _updates, _leaks, _damage)
    found = (violation for rule in (*rules, _growth) for violation in rule(history))
    return sorted([*found, *(Violation(*failure) for failure in history.failures)])


def _two_copies(history: History) -> Iterator[Violation]:
    """A Pi that resumes after a freeze has its programs until the executor kills them; the kernel drops what they send."""
    freezes = [fault for fault in history.faults if fault.kind == "freeze"]
    last_s: dict[str, float] = {}
    for overlap in history.overlaps:
        resuming = {node for fault in freezes for node in fault.nodes if 0 <= overlap.at_s - fault.end_s <= LEASE_S}
        if len(set(overlap.nodes) - resuming) < 2:
            continue
        if overlap.service not in last_s or overlap.at_s - last_s[overlap.service] > MEASURING_S:
            yield Violation(overlap.at_s, "two copies", f"{overlap.service} ran on {' and '.join(overlap.nodes)} at once")
        last_s[overlap.service] = overlap.at_s


def _outages(history: History) -> Iterator[Violation]:
    for outage in history.outages:
        yield Violation(outage.at_s, "outage", f"{outage.service} did not answer during {outage.step}")


def _lost_writes(history: History) -> Iterator[Violation]:
    for service, may_lose_s in history.may_lose_s.items():
        writes = [write for write in history.writes if write.service == service]
        if not writes or service not in history.stored:
            reason = "could not be read at the end" if writes else "confirmed no write"
            yield Violation(_end_s(history), "no evidence", f"{service} {reason}")
            continue
        cuts = [fault for fault in history.faults if _may_have_ended(history, fault, service)]
        wrong = {write for write in writes if write.number not in history.stored[service]}
        wrong -= {write for write in wrong for cut in cuts if _may_be_lost(history, write, cut, may_lose_s)}
        for is_wrong, group in groupby(writes, wrong.__contains__):
            if is_wrong:
                lost = list(group)
                yield Violation(lost[0].confirmed_s, "lost write", _describe_loss(lost, may_lose_s))


def _may_have_ended(history: History, fault: Fault, service: str) -> bool:
    """Whether the fault was abrupt, and hit a node while the service ran there."""
    start_s, end_s = fault.start_s - MEASURING_S, fault.end_s + LEASE_S
    return fault.abrupt and fault.service in ("", service) and _ran(history, service, fault.nodes, start_s, end_s)


def _may_be_lost(history: History, write: Write, cut: Fault, may_lose_s: float) -> bool:
    return (
        _copied_until_s(history, cut, write.service) - may_lose_s - MEASURING_S <= write.confirmed_s <= cut.end_s + LEASE_S
    )


def _copied_until_s(history: History, cut: Fault, service: str) -> float:
    """Until the cut, unless the replicator of the service's node hung then (docs/guides/volumes.md). One that was killed
    has to be back before a copy is too old."""
    starts_s = (
        max(fault.start_s, cut.start_s - HUNG_REPLICATOR_S)
        for fault in history.faults
        if fault.kind == "stop-volumes"
        and cut.start_s <= fault.end_s + MEASURING_S
        and _ran(history, service, tuple({*fault.nodes} & {*cut.nodes}), fault.start_s, fault.end_s)
    )
    return min([cut.start_s, *starts_s])


def _describe_loss(lost: list[Write], may_lose_s: float) -> str:
    first, last = lost[0], lost[-1]
    return (
        f"{first.service} lost records {first.number} to {last.number}, confirmed from {first.confirmed_s:.1f} s to "
        f"{last.confirmed_s:.1f} s, and nothing ended it abruptly within {may_lose_s:g} s after that"
    )


def _recoveries(history: History) -> Iterator[Violation]:
    for recovery in history.recoveries:
        for service in recovery.silent:
            yield Violation(recovery.at_s, "no recovery", f"{service} does not answer, although all faults have ended")
        for service in recovery.without_successor:
            if service not in recovery.silent:
                yield Violation(recovery.at_s, "no successor", f"no Pi could take {service} over, although all are healthy")


def _reports(history: History) -> Iterator[Violation]:
    told = set()
    for report in history.reports:
        for node in report.runs_on:
            if _ran(history, report.service, (node,), report.start_s - REPORT_LAG_S, report.end_s + MEASURING_S):
                told.discard((report.service, node))
            elif (report.service, node) not in told:
                told.add((report.service, node))
                text = f"picluster said that {report.service} runs on {node}, where it had not run for {REPORT_LAG_S:g} s"
                yield Violation(report.end_s, "false status", text)


def _handovers(history: History) -> Iterator[Violation]:
    for handover in history.handovers:
        if not _ran(history, handover.service, (handover.to,), handover.at_s, handover.waited_s):
            waited_s = handover.waited_s - handover.at_s
            text = f"{handover.promise}, but {handover.service} did not start on {handover.to} in {waited_s:.0f} s"
            yield Violation(handover.at_s, "no handover", text)


def _backups(history: History) -> Iterator[Violation]:
    """A record that the service has lost may be missing in the backup, too."""
    for backup in history.backups:
        if backup.restored is None:
            yield Violation(backup.start_s, "bad backup", f"a successful backup of {backup.service} cannot be restored")
            continue
        before = {
            write.number
            for write in history.writes
            if write.service == backup.service and write.confirmed_s < backup.start_s
        }
        if missing := (before & history.stored.get(backup.service, frozenset())) - backup.restored:
            text = f"a successful backup of {backup.service} lacks {len(missing)} earlier records, such as {min(missing)}"
            yield Violation(backup.start_s, "bad backup", text)


def _updates(history: History) -> Iterator[Violation]:
    for update in history.broken_updates:
        if update.exit_code != 1 or not update.showed_error:
            text = f"`up` ended with {update.exit_code} for a broken {update.service}"
            yield Violation(update.end_s, "bad update", text + ", without its error" * (not update.showed_error))
        runs = (run for run in history.runs if run.service == update.service)
        if update.was_rehearsed and not any(run.start_s <= update.start_s and update.end_s <= run.end_s for run in runs):
            yield Violation(update.end_s, "bad update", f"{update.service} was stopped, although its rehearsal had failed")


def _damage(history: History) -> Iterator[Violation]:
    for at_s, service, node in history.damaged_copies:
        yield Violation(at_s, "damage stays", f"the copy of {service} on {node} is damaged, although the other was sound")


def _leaks(history: History) -> Iterator[Violation]:
    for space in history.spaces:
        if has_leaked(space.used_mb, space.data_mb):
            text = f"the volume of {space.service} uses {space.used_mb} MB on {space.node} for {space.data_mb} MB of files"
            yield Violation(_end_s(history), "leaked space", text)


def _growth(history: History) -> Iterator[Violation]:
    for (node, holder, unit), amounts in history.amounts.items():
        if growth_of(amounts) > ALLOWED[unit]:
            yield Violation(_end_s(history), "growth", f"{holder} on {node} had these {unit} after the rounds: {amounts}")


def has_leaked(used_mb: int, data_mb: int) -> bool:
    return used_mb > data_mb + OVERHEAD_MB


def _ran(history: History, service: str, nodes: tuple[str, ...], start_s: float, end_s: float) -> bool:
    runs = (run for run in history.runs if run.service == service and run.node in nodes)
    return any(run.start_s <= end_s and start_s <= run.end_s for run in runs)


def _end_s(history: History) -> float:
    return max((run.end_s for run in history.runs), default=0.0)
