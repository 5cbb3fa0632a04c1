"""Which node would take over an address or a service if its node died, or why none would."""

from __future__ import annotations

from dataclasses import dataclass, replace

from picluster.core.conditions.fitness import judge_fitness
from picluster.core.conditions.reasons import Code, Reason, describe_reasons
from picluster.core.conditions.rehearsals import Proof, Verdict, verdict_on
from picluster.core.model.services import Run
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeState, ServiceNodeView, ServiceView

LAST_MAJORITY = Reason(Code.LAST_MAJORITY)


@dataclass(frozen=True, slots=True)
class Succession:
    """Without a successor and without a hindrance if there is nothing to take over."""

    successor: str = ""
    hindrance: str = ""
    reasons: tuple[Reason, ...] = ()
    """The codes of the hindrance, as far as nodes report them."""
    verdict: Verdict | None = None
    """On the node that would get the address, if the service is rehearsed."""


def address_succession(snapshot: ClusterSnapshot, floating: FloatingView) -> Succession:
    holder = floating.holder
    if holder is None:
        return Succession()
    if holder in snapshot.quorum.alive and not snapshot.quorum.may_fail:
        return Succession("", str(LAST_MAJORITY), (LAST_MAJORITY,))
    if not floating.successors:
        return Succession("", "no other candidate is ready" if floating.candidates[1:] else f"only {holder} may hold it")
    heir = floating.successors[0]
    if not keeps_majority(snapshot, heir, holder):
        return Succession("", f"{heir} would not reach a majority of the voters")
    return Succession(heir)


def succession(snapshot: ClusterSnapshot, service: ServiceView) -> Succession:
    """Services that run once at one address move together, so an app has no successor if its database has none."""
    if service.stopped or not service.runs_on:
        return Succession()
    floating = snapshot.floating(service.address)
    if floating is None:
        return Succession(service.runs_on[1]) if service.runs_on[1:] else Succession("", "it runs on no other node")
    found = address_succession(snapshot, floating)
    if floating.holder is None or LAST_MAJORITY in found.reasons:
        return found
    if hindered := _hindrance(snapshot, floating, service):
        return hindered
    for other in snapshot.services if service.run is Run.ONCE else ():
        is_companion = other.run is Run.ONCE and other.address == service.address and not other.stopped
        if is_companion and (hindered := _hindrance(snapshot, floating, other)):
            is_one_app = bool(service.app) and other.app == service.app
            return (
                hindered if is_one_app else replace(hindered, hindrance=f"{other.name} cannot follow: {hindered.hindrance}")
            )
    verdict = verdict_on(service, found.successor) if found.successor else None
    if verdict and verdict.proof is Proof.FAILED:
        return Succession("", verdict.text, (Reason(Code.REHEARSAL_FAILED),), verdict)
    return replace(found, verdict=verdict)


def keeps_majority(snapshot: ClusterSnapshot, node: str, dead: str) -> bool:
    """Whether this node would still reach a majority of the voters after the other one died."""
    places = {view.name: place for place, view in enumerate(snapshot.nodes)}

    def hears(receiver: str, sender: str) -> bool:
        """Heartbeats always name the voters that they hear, but not all other nodes."""
        losses = snapshot.nodes[places[receiver]].hears if receiver in places and sender in places else ()
        return len(losses) != len(places) or sender not in snapshot.quorum.voters or losses[places[sender]] is not None

    quorum = snapshot.quorum
    reached = [voter for voter in quorum.alive if voter == node or (hears(node, voter) and hears(voter, node))]
    return quorum.is_held_by(set(reached) - {dead})


def _hindrance(snapshot: ClusterSnapshot, floating: FloatingView, service: ServiceView) -> Succession | None:
    """Why the next holder of the address would not run this service."""
    reports = {report.node: report for report in service.nodes}
    heir = next(iter(floating.successors), "")
    if service.run is Run.ONCE and any(node.name == heir and node.maintenance_s is not None for node in snapshot.nodes):
        return Succession("", f"{heir} is in maintenance")
    if judge_fitness(service, heir).allows_takeover:
        copies = [found for found in service.running_reasons if found.code in (Code.ONE_COPY, Code.COPY_UNDER_WAY)]
        return Succession("", describe_reasons(copies), tuple(copies)) if copies else None
    others = [name for name in floating.candidates if name != floating.holder]
    texts = dict.fromkeys(_why_not(snapshot, floating, name, reports.get(name)) for name in others)
    reasons = dict.fromkeys(found for name in others if name in reports for found in reports[name].reasons)
    return Succession("", "; ".join(texts) or f"{floating.name} has no other candidate", tuple(reasons))


def _why_not(snapshot: ClusterSnapshot, floating: FloatingView, name: str, report: ServiceNodeView | None) -> str:
    if name in floating.successors:
        return f"{name} does not report whether it could" if report is None else str(report)
    state = next((node.state for node in snapshot.nodes if node.name == name), NodeState.SILENT)
    if state in (NodeState.HOLDER, NodeState.READY):  # such as one that is handing its own addresses over
        return f"{name} takes no address now"
    return f"{name} is {'on standby' if state is NodeState.STANDBY else state.value}"
