"""The result of a check: a verdict, its evidence, and the fix."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace

from picluster.core.conditions.condition import Condition
from picluster.core.conditions.services import UP
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.vitals import Verdict
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode


@dataclass(frozen=True, slots=True)
class Finding:
    verdict: Verdict
    seen: str
    """The evidence, in words."""
    mend: str = ""
    """What to do about it, in words; may be empty where the command is enough."""
    command: str = ""
    """The command for that, on this machine; empty where the fix needs hands."""
    about: str = ""
    """The node; empty where it is about the cluster or the network."""


Look = Callable[[Evidence], Iterable[Finding]]
"""Yields nothing where the check does not apply: no Wi-Fi, no floating address."""


def good(seen: str) -> Finding:
    return Finding(Verdict.GOOD, seen)


def hint(seen: str, fix: str, command: str = "") -> Finding:
    """Nothing is wrong, but something is still to be done soon."""
    return Finding(Verdict.GOOD, seen, fix, command)


def warning(seen: str, fix: str = "", command: str = "", about: str = "") -> Finding:
    return Finding(Verdict.WARNING, seen, fix, command, about)


def bad(seen: str, fix: str = "", command: str = "", about: str = "") -> Finding:
    return Finding(Verdict.BAD, seen, fix, command, about)


def unknown(seen: str, fix: str = "", command: str = "") -> Finding:
    """It could not be checked; `seen` has the reason."""
    return Finding(Verdict.UNKNOWN, seen, fix, command)


def finding_of(condition: Condition, evidence: Evidence, seen: str = "") -> Finding:
    """With its cure, as a command for this inventory."""
    verdict = {Severity.INFO: Verdict.GOOD, Severity.WARNING: Verdict.WARNING, Severity.BAD: Verdict.BAD}[condition.severity]
    command = condition.command
    if command == "picluster doctor":  # another check has the cure
        return Finding(verdict, seen or condition.text)
    if command and evidence.place:
        command += f" {evidence.place}" if command == UP else f" -i {evidence.place}"
    return Finding(verdict, seen or condition.text, condition.advice, command)


def latest_snapshot(evidence: Evidence) -> ClusterSnapshot | None:
    """That of the agent with the most living voters."""
    snapshots = [patient.snapshot for patient in evidence.patients if patient.snapshot is not None]
    return max(snapshots, key=lambda snapshot: len(snapshot.quorum.alive), default=None)


def each(look: Callable[[ExaminedNode, Evidence], Iterable[Finding]]) -> Look:
    """Apply the check to each node."""

    def look_at_all(evidence: Evidence) -> Iterator[Finding]:
        for patient in evidence.patients:
            yield from (replace(finding, about=patient.node) for finding in look(patient, evidence))

    return look_at_all
