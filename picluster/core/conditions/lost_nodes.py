"""Which dead Pi the others could stand in for, once it is unlikely to return."""

from __future__ import annotations

from picluster.core.conditions.reasons import Code
from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, ServiceView
from picluster.core.texts.amounts import join_with_and

LOST_S = 86_400.0


def advise_on_lost_node(node: NodeView, snapshot: ClusterSnapshot) -> tuple[str, str] | None:
    """Return the advice and its command if the node has been off for a day, and a spare Pi could take its replicas or its
    vote. Without a majority, no node can be removed."""
    if not (snapshot.quorum.is_held and _is_off_for_a_day(node, snapshot)):
        return None
    well = [one for one in snapshot.nodes if one.role is Role.MEMBER and one.state in (NodeState.READY, NodeState.HOLDER)]
    for_replicas = any(_could_stand_in(one.name, node.name, view, snapshot) for one in well for view in snapshot.services)
    for_vote = node.voter and any(not one.voter for one in well)
    if not (for_replicas or for_vote):
        return None
    duties = join_with_and(["replicas"] * for_replicas + ["vote"] * for_vote)
    return f"If it is permanently off, hand its {duties} to the other Pis", f"picluster node remove {node.name} --gone"


def _is_off_for_a_day(node: NodeView, snapshot: ClusterSnapshot) -> bool:
    """Agents that have restarted since then have never heard it. Only for a voter does each heartbeat show that."""
    if node.state not in (NodeState.SILENT, NodeState.LEFT):
        return False
    if node.heard_s is not None:
        return node.heard_s >= LOST_S
    return node.voter and min((one.uptime_s for one in snapshot.nodes if one.uptime_s is not None), default=0.0) >= LOST_S


def _could_stand_in(spare: str, dead: str, service: ServiceView, snapshot: ClusterSnapshot) -> bool:
    """Tell whether the service lacks its replica on the dead node, and the spare one lacks only a place in its `nodes`."""
    floating = snapshot.find_address(service.address)
    has_one_copy = any(reason.code is Code.ONE_COPY for reason in service.running_reasons)
    if floating is None or dead not in floating.candidates or not has_one_copy:
        return False
    if spare not in floating.candidates:
        return bool(service.app)
    report = service.report_of(spare)
    homes = report.find_reason(Code.DATA_ONLY_ON) if report else None
    return homes is not None and dead in homes.value().split(" and ")
