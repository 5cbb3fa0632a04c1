"""Whether a node has proven that it could take an app over. Whatever shows that, or waits for it, asks here.

A rehearsal has no network and no devices, which not every program can do without. So a failure counts only if a later
rehearsal on another node gets further, and a second one on this node fails again. If the node itself lacks something,
such as a free port, the second one is enough.
"""

from __future__ import annotations

import enum

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Rehearsal, RehearsalOutcome
from picluster.core.model.snapshot import ServiceView
from picluster.core.texts.amounts import format_duration


class Proof(enum.Enum):
    """Whether a rehearsal has shown that a takeover works. The values are public: they are in JSON and in metrics."""

    TRIED = "tried"
    PENDING = "pending"
    """The nodes will find out by themselves."""
    NOT_TRIED = "not-tried"
    FAILED = "failed"


@frozen_dataclass
class RehearsalVerdict:
    """What rehearsals say about one node's ability to take a service over."""

    proof: Proof
    text: str
    """The words that follow `pi2 takes over: `, or a whole sentence if the rehearsal has failed."""
    rehearsal: Rehearsal | None = None


def find_node_rehearsal(service: ServiceView, node: str) -> Rehearsal | None:
    """Return the node's last rehearsal of the service, or None."""
    return next((rehearsal for rehearsal in service.rehearsals if rehearsal.node == node), None)


def judge_takeover_rehearsal(service: ServiceView, node: str) -> RehearsalVerdict | None:
    """Judge whether rehearsals prove that the node can take the service over. Return None for a service that is not meant to
    be rehearsed."""
    if service.is_rehearsed is None:
        return None
    if not service.is_rehearsed:
        return RehearsalVerdict(Proof.NOT_TRIED, "not tried because rehearse = false is set")
    rehearsal = find_node_rehearsal(service, node)
    if rehearsal is None:
        return RehearsalVerdict(Proof.PENDING, "it is being tried" if node in service.rehearsing_on else "not tried yet")
    if rehearsal.outcome is RehearsalOutcome.PASSED:
        text = (
            f"rehearsed {format_duration(rehearsal.age_s)} ago, took {format_duration(rehearsal.ready_ms / 1_000)} to start"
        )
        return RehearsalVerdict(Proof.TRIED, text, rehearsal)
    if rehearsal.outcome is RehearsalOutcome.SKIPPED:
        return RehearsalVerdict(Proof.NOT_TRIED, f"not tried because {rehearsal.cause}", rehearsal)
    return _judge_failure(service, rehearsal)


def is_failure_confirmed(service: ServiceView, failure: Rehearsal) -> bool:
    """Tell whether a failed rehearsal is the node's fault: the failed part has answered in a later rehearsal on another
    node, or the node itself lacks something."""
    retries = (other for other in service.rehearsals if other.node != failure.node and other.age_s <= failure.since_s)
    return failure.blames_node or any(
        other.outcome is RehearsalOutcome.PASSED or failure.part in other.answered for other in retries
    )


def find_control_rehearsal(service: ServiceView, failure: Rehearsal) -> Rehearsal | None:
    """Return the rehearsal that followed the failed one on another node where the app runs well, or None."""
    others = (other for other in service.rehearsals if other.node != failure.node and other.ran_here)
    return next((other for other in others if other.age_s <= failure.since_s), None)


def _judge_failure(service: ServiceView, failure: Rehearsal) -> RehearsalVerdict:
    """Decide whether a failed rehearsal counts against its node, awaits confirmation, or proves nothing."""
    failed_verdict = RehearsalVerdict(
        Proof.FAILED, f"{failure.node} could not start it in a rehearsal: {failure.cause}", failure
    )
    pending_verdict = RehearsalVerdict(
        Proof.PENDING, "not tried yet: the first rehearsal failed and is being rechecked", failure
    )
    control = failure if failure.ran_here else find_control_rehearsal(service, failure)
    if failure.blames_room and control and control.blames_room:
        return failed_verdict  # its next start on the holder would fail too
    if is_failure_confirmed(service, failure) and not failure.ran_here:
        return failed_verdict if failure.attempts > 1 else pending_verdict
    if control is None:
        return pending_verdict
    if control.outcome is RehearsalOutcome.FAILED:
        text = f"not tried because an offline copy also fails on {control.node}, where the app itself works: {control.cause}"
        return RehearsalVerdict(Proof.NOT_TRIED, text, failure)
    if failure.blames_processor:
        return failed_verdict
    text = f"not tried: in an offline copy {failure.cause}, and {control.node} cannot cross-check because {control.cause}"
    return RehearsalVerdict(Proof.NOT_TRIED, text, failure)
