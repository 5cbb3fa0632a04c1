"""Whether a node has proven that it could take an app over. Whatever shows that, or waits for it, asks here.

A rehearsal has no network and no devices, which not every program can do without. So a failure counts only if a later
rehearsal on another node gets further, and a second one on this node fails again. If the node itself lacks something,
such as a free port, the second one is enough.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass

from picluster.core.model.services import Outcome, Rehearsal
from picluster.core.model.snapshot import ServiceView
from picluster.core.texts.amounts import duration


class Proof(enum.Enum):
    """The values are public: they are in JSON and in metrics."""

    TRIED = "tried"
    PENDING = "pending"
    """The nodes will find out by themselves."""
    NOT_TRIED = "not-tried"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Verdict:
    proof: Proof
    text: str
    """Follows `pi2 takes over: `, unless it has failed."""
    rehearsal: Rehearsal | None = None


def rehearsal_on(service: ServiceView, node: str) -> Rehearsal | None:
    return next((found for found in service.rehearsals if found.node == node), None)


def verdict_on(service: ServiceView, node: str) -> Verdict | None:
    """None for a service that is not meant to be rehearsed."""
    if service.is_rehearsed is None:
        return None
    if not service.is_rehearsed:
        return Verdict(Proof.NOT_TRIED, "not tried, since it has rehearse = false")
    own = rehearsal_on(service, node)
    if own is None:
        return Verdict(Proof.PENDING, "it is being tried" if node in service.rehearsing_on else "not tried yet")
    if own.outcome is Outcome.PASSED:
        text = f"tried {duration(own.age_s)} ago, it answered after {duration(own.ready_ms / 1_000)}"
        return Verdict(Proof.TRIED, text, own)
    if own.outcome is Outcome.SKIPPED:
        return Verdict(Proof.NOT_TRIED, f"not tried, since {own.cause}", own)
    return _verdict_of_failure(service, own)


def is_confirmed(service: ServiceView, failure: Rehearsal) -> bool:
    """Whether the part that has failed has answered in a later rehearsal on another node, or needs no such proof."""
    later = (other for other in service.rehearsals if other.node != failure.node and other.age_s <= failure.since_s)
    return failure.blames_node or any(other.outcome is Outcome.PASSED or failure.part in other.answered for other in later)


def control_of(service: ServiceView, failure: Rehearsal) -> Rehearsal | None:
    """The rehearsal that has followed it on a node where the app runs well."""
    others = (other for other in service.rehearsals if other.node != failure.node and other.ran_here)
    return next((other for other in others if other.age_s <= failure.since_s), None)


def _verdict_of_failure(service: ServiceView, own: Rehearsal) -> Verdict:
    failed = Verdict(Proof.FAILED, f"{own.node} could not start it in a rehearsal: {own.cause}", own)
    pending = Verdict(Proof.PENDING, "not tried yet: a first rehearsal has failed, and is being checked", own)
    control = own if own.ran_here else control_of(service, own)
    if own.blames_room and control and control.blames_room:
        return failed  # its next start on the holder would fail too
    if is_confirmed(service, own) and not own.ran_here:
        return failed if own.attempts > 1 else pending
    if control is None:
        return pending
    if control.outcome is Outcome.FAILED:
        text = f"not tried, since a copy without network also fails on {control.node}, where it works: {control.cause}"
        return Verdict(Proof.NOT_TRIED, text, own)
    if own.blames_processor:
        return failed
    text = f"not tried: in a copy without network {own.cause}, and {control.node} cannot compare, since {control.cause}"
    return Verdict(Proof.NOT_TRIED, text, own)
