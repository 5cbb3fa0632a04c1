"""Which node would take over an address or a service if its node died, or why none would."""

from __future__ import annotations

from picluster.core.conditions.fitness import judge_fitness, list_doubts
from picluster.core.conditions.reasons import Code, Reason, describe_reasons
from picluster.core.conditions.rehearsals import Proof, RehearsalVerdict, judge_takeover_rehearsal
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeState, ServiceNodeView, ServiceView

LAST_MAJORITY = Reason(Code.LAST_MAJORITY)


@frozen_dataclass
class Succession:
    """The node that would take over, or the hindrance why none would. Both are empty if there is nothing to take over."""

    successor: str = ""
    hindrance: str = ""
    reasons: tuple[Reason, ...] = ()
    """The codes of the hindrance, as far as nodes report them."""
    verdict: RehearsalVerdict | None = None
    """What rehearsals say of the node that would get the address, if the service is rehearsed."""
    doubts: tuple[Reason, ...] = ()
    """Why the service may fail on the successor."""


def predict_address_succession(snapshot: ClusterSnapshot, floating: FloatingView) -> Succession:
    """Return which node would take the floating address over if its holder died, or why none would. An address without a
    holder gets neither a successor nor a hindrance."""
    holder = floating.holder
    if holder is None:
        return Succession()
    if holder in snapshot.quorum.alive and not snapshot.quorum.spare_votes:
        return Succession("", str(LAST_MAJORITY), (LAST_MAJORITY,))
    if not floating.successors:
        return Succession("", "no other candidate is ready" if floating.candidates[1:] else f"only {holder} may hold it")
    successor = floating.successors[0]
    if not keeps_majority(snapshot, successor, holder):
        return Succession("", f"{successor} would not reach a majority")
    return Succession(successor)


def predict_service_succession(snapshot: ClusterSnapshot, service: ServiceView) -> Succession:
    """Return which node would take the service over if its node died, or why none would. The result is empty if the service
    is stopped or runs nowhere, or its address has no holder.

    Single-instance services at one address move together, so an app has no successor if its database has none.
    """
    if service.stopped or not service.runs_on:
        return Succession()
    floating = snapshot.find_address(service.address)
    if floating is None:
        return Succession(service.runs_on[1]) if service.runs_on[1:] else Succession("", "it runs on no other node")
    address_takeover = predict_address_succession(snapshot, floating)
    if floating.holder is None or LAST_MAJORITY in address_takeover.reasons:
        return address_takeover
    if blocked := _find_hindrance(snapshot, floating, service):
        return blocked
    for other in snapshot.services if service.run is RunMode.ONCE else ():
        moves_along = other.run is RunMode.ONCE and other.address == service.address and not other.stopped
        if moves_along and (blocked := _find_hindrance(snapshot, floating, other)):
            is_one_app = bool(service.app) and other.app == service.app
            return blocked if is_one_app else replace(blocked, hindrance=f"{other.name} cannot follow: {blocked.hindrance}")
    verdict = judge_takeover_rehearsal(service, address_takeover.successor) if address_takeover.successor else None
    if verdict and verdict.proof is Proof.FAILED:
        return Succession("", verdict.text, (Reason(Code.REHEARSAL_FAILED),), verdict)
    parts = (part for part in snapshot.services if part.app == service.app) if service.app else (service,)
    doubts = dict.fromkeys(doubt for part in parts for doubt in list_doubts(part, address_takeover.successor))
    return replace(address_takeover, verdict=verdict, doubts=tuple(doubts))


def keeps_majority(snapshot: ClusterSnapshot, node: str, dead: str) -> bool:
    """Tell whether `node` would still reach a majority of the voters after the node `dead` died."""
    indexes = {view.name: index for index, view in enumerate(snapshot.nodes)}

    def can_hear(receiver: str, sender: str) -> bool:
        """Tell whether `receiver` gets the heartbeats of `sender`, and assume so if that is unknown.

        Heartbeats always name the voters that they hear, but not all other nodes.
        """
        losses = snapshot.nodes[indexes[receiver]].hears if receiver in indexes and sender in indexes else ()
        return len(losses) != len(indexes) or sender not in snapshot.quorum.voters or losses[indexes[sender]] is not None

    quorum = snapshot.quorum
    reachable_voters = [
        voter for voter in quorum.alive if voter == node or (can_hear(node, voter) and can_hear(voter, node))
    ]
    return quorum.is_held_by(set(reachable_voters) - {dead})


def _find_hindrance(snapshot: ClusterSnapshot, floating: FloatingView, service: ServiceView) -> Succession | None:
    """Return why the next holder of the address would not run this service, or None if it would."""
    reports = {report.node: report for report in service.nodes}
    successor = next(iter(floating.successors), "")
    if service.run is RunMode.ONCE and any(
        node.name == successor and node.maintenance_s is not None for node in snapshot.nodes
    ):
        return Succession("", f"{successor} is in maintenance")
    if _would_answer(service, successor):
        copy_reasons = [reason for reason in service.running_reasons if reason.code in (Code.ONE_COPY, Code.COPY_UNDER_WAY)]
        return Succession("", describe_reasons(copy_reasons), tuple(copy_reasons)) if copy_reasons else None
    ready = [name for name in floating.successors if _would_answer(service, name)]
    other_candidates = [name for name in floating.candidates if name not in (floating.holder, *ready)]
    texts = dict.fromkeys(_describe_unready_node(snapshot, floating, name, reports.get(name)) for name in other_candidates)
    reasons = dict.fromkeys(reason for name in other_candidates if name in reports for reason in reports[name].reasons)
    return Succession("", "; ".join(texts) or f"{floating.name} has no other candidate", tuple(reasons))


def _would_answer(service: ServiceView, node: str) -> bool:
    """A service that runs everywhere answers with an older version too. That is reported as a condition of its own."""
    report = service.report_of(node)
    is_running = service.run is RunMode.EVERYWHERE and report is not None and report.state is ServiceState.RUNNING
    return is_running or judge_fitness(service, node).allows_takeover


def _describe_unready_node(
    snapshot: ClusterSnapshot, floating: FloatingView, name: str, report: ServiceNodeView | None
) -> str:
    """Say why the node `name` would not take over the address or its service."""
    if name in floating.successors:
        return f"{name} has not reported whether it can take over" if report is None else str(report)
    state = next((node.state for node in snapshot.nodes if node.name == name), NodeState.SILENT)
    if state in (NodeState.HOLDER, NodeState.READY):  # such as one that is handing its own addresses over
        return f"{name} is not accepting addresses"
    return f"{name} is {'on standby' if state is NodeState.STANDBY else state.value}"
