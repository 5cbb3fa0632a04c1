"""Whether everything would keep running if one more node died."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache

from picluster.core.conditions.cluster import list_conditions_with
from picluster.core.conditions.judgements import Effect
from picluster.core.conditions.link_faults import NOT_SENDING_STATES
from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.successors import keeps_majority
from picluster.core.conditions.workloads import STOPPED, UNKNOWN, Workload, list_workloads
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import join_with_and


@frozen_dataclass
class Outlook:
    """The headline on whether the cluster would survive a node's death: a word such as SAFE, and a sentence."""

    severity: Severity
    word: str
    text: str
    risk: Outlook | None = None
    """While something is down: what the death of another node would stop."""


@lru_cache(maxsize=4)
def judge_survival(snapshot: ClusterSnapshot) -> Outlook:
    """Judge whether everything would keep running if any one node died. Stopped workloads do not count.

    The word is UNKNOWN for an outdated snapshot, a fault of the observer or a silent executor, and WAIT before the first
    heartbeats or while a workload changes. It is DOWN without a quorum or with a workload down. It is AT RISK if a death
    would stop something, or a condition has that effect. Otherwise it is SAFE, or READY if the takeover of an app was not
    tried. Only what is down now is `Severity.BAD`, and never what could happen.
    """
    if snapshot.outdated:
        return Outlook(Severity.BAD, "UNKNOWN", "The agent is not responding. This is the last known state.")
    if snapshot.observer_fault:
        return Outlook(Severity.WARNING, "UNKNOWN", snapshot.observer_fault)
    if snapshot.is_waiting:
        return Outlook(Severity.WARNING, "WAIT", "Waiting for the first heartbeats.")
    if not snapshot.quorum.is_held:
        quorum = snapshot.quorum
        count = f"{len(quorum.alive)} of {len(quorum.voters)} votes, {quorum.needed} needed"
        return Outlook(Severity.BAD, "DOWN", f"No majority: {count}. No Pi may serve an address.")
    enabled_workloads = [workload for workload in list_workloads(snapshot) if workload.state != STOPPED]
    down_names = [
        workload.name for workload in enabled_workloads if not workload.is_running and workload.severity is Severity.BAD
    ]
    risk = _find_risk(snapshot, [workload for workload in enabled_workloads if workload.is_running])
    if down_names:
        text = f"{join_with_and(down_names)} {'is' if len(down_names) == 1 else 'are'} down."
        return Outlook(Severity.BAD, "DOWN", text, risk)
    if unknown_names := [workload.name for workload in enabled_workloads if workload.state == UNKNOWN]:
        return Outlook(Severity.WARNING, "UNKNOWN", f"The state of {join_with_and(unknown_names)} is unknown.", risk)
    if risk:
        return risk
    if faults := list_conditions_with(snapshot, Effect.AT_RISK):
        return Outlook(Severity.WARNING, "AT RISK", f"{faults[0].text}.")
    if changing := [f"{workload.name} is {workload.state}" for workload in enabled_workloads if not workload.is_running]:
        return Outlook(Severity.WARNING, "WAIT", f"{join_with_and(changing)}.")
    if not enabled_workloads:
        return Outlook(Severity.INFO, "SAFE", "Any one Pi can fail. Nothing is configured to run.")
    if untried := [
        workload.name
        for workload in enabled_workloads
        if (verdict := workload.succession.verdict) and verdict.proof is not Proof.TRIED
    ]:
        names = join_with_and([*untried[:3], f"{len(untried) - 3} more"] if len(untried) > 4 else untried)
        return Outlook(Severity.INFO, "READY", f"Any one Pi can fail, but failover of {names} is untested.")
    return Outlook(Severity.INFO, "SAFE", "Any one Pi can fail: the others take over everything.")


def list_workloads_lost_with(snapshot: ClusterSnapshot, dead: str) -> list[str]:
    """Return the names of the workloads that run now, and would not after the node `dead` died."""

    def would_stop(workload: Workload) -> bool:
        """Tell whether the node's death would leave the workload without a node that can run it."""
        holder = workload.floating.holder if workload.floating else None
        if holder is None:
            return workload.nodes == (dead,)
        if holder != dead and keeps_majority(snapshot, holder, dead):
            return False
        return workload.successor in ("", dead) or not keeps_majority(snapshot, workload.successor, dead)

    return [workload.name for workload in list_workloads(snapshot) if workload.is_running and would_stop(workload)]


@lru_cache(maxsize=4)
def predict_failure_effects(snapshot: ClusterSnapshot) -> Mapping[str, tuple[str, Severity]]:
    """Return, for each live node, what its death would do and how severe that is: `zigbee stops`, `pi2 takes over`. The
    result is empty without a quorum."""
    live_nodes = (
        [node.name for node in snapshot.nodes if node.state not in NOT_SENDING_STATES] if snapshot.quorum.is_held else []
    )
    return {name: _predict_failure_effect(snapshot, name) for name in live_nodes}


def _predict_failure_effect(snapshot: ClusterSnapshot, node: str) -> tuple[str, Severity]:
    """Return a few words on what this node's death would do, and how severe that is."""
    running_workloads = [workload for workload in list_workloads(snapshot) if workload.is_running]
    lost_names = list_workloads_lost_with(snapshot, node)
    if lost_names:
        is_all = len(lost_names) == len(running_workloads) > 1
        return "everything stops" if is_all else _describe_stopping(lost_names), Severity.WARNING
    if node in snapshot.quorum.alive and not snapshot.quorum.spare_votes:
        return "too few Pis are left", Severity.WARNING
    successors = list(
        dict.fromkeys(
            workload.successor for workload in running_workloads if workload.floating and workload.floating.holder == node
        )
    )
    return (
        f"{join_with_and(successors)} {'takes' if len(successors) == 1 else 'take'} over" if successors else "nothing stops",
        Severity.INFO,
    )


def describe_counts(snapshot: ClusterSnapshot) -> str:
    """Count live nodes and running services for people: `2 of 3 Pis up, 4 of 4 services running`."""
    live_count = sum(node.state not in NOT_SENDING_STATES for node in snapshot.nodes)
    services = [workload for workload in list_workloads(snapshot) if workload.service]
    noun = "service" if len(services) == 1 else "services"
    services_text = (
        f", {sum(workload.is_running for workload in services)} of {len(services)} {noun} running" if services else ""
    )
    return f"{live_count} of {len(snapshot.nodes)} Pis up{services_text}"


def _find_risk(snapshot: ClusterSnapshot, running: Sequence[Workload]) -> Outlook | None:
    """Return an AT RISK outlook that says which node's death would stop what, or None if any one node may die."""
    quorum = snapshot.quorum
    if not quorum.spare_votes:
        live_nodes = [node.name for node in snapshot.nodes if node.state not in NOT_SENDING_STATES]
        critical_nodes = (
            "another Pi" if set(live_nodes) <= set(quorum.alive) and live_nodes[1:] else " or ".join(quorum.alive)
        )
        affected = "everything" if all(workload.floating for workload in running) else "everything with an address"
        return Outlook(Severity.WARNING, "AT RISK", f"No failover left: if {critical_nodes} dies, {affected} stops.")
    nodes_by_effect: dict[str, list[str]] = {}
    for node in snapshot.nodes:
        if node.state not in NOT_SENDING_STATES and (stopping := list_workloads_lost_with(snapshot, node.name)):
            nodes_by_effect.setdefault(_describe_stopping(stopping), []).append(node.name)
    text = " ".join(f"If {' or '.join(nodes)} dies, {effect}." for effect, nodes in nodes_by_effect.items())
    return Outlook(Severity.WARNING, "AT RISK", text) if text else None


def _describe_stopping(names: Sequence[str]) -> str:
    """Say that these workloads stop, such as `web and dns stop`. A long list is shortened."""
    shown_names = [*names[:3], f"{len(names) - 3} more"] if len(names) > 4 else names
    return f"{join_with_and(shown_names)} {'stops' if len(names) == 1 else 'stop'}"
