"""Whether the nightly run may change the cluster now, and which nodes it may take down."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.core.conditions.cluster import list_conditions_with
from picluster.core.conditions.judgements import Effect
from picluster.core.conditions.survival import judge_survival, list_workloads_lost_with
from picluster.core.conditions.workloads import STOPPED, list_workloads
from picluster.core.model.inventory import Inventory
from picluster.core.model.nightly import Nightly
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.power.remote.updates import PendingUpdates
from picluster.power.update_readiness import list_services_bound_to

IN_SERVICE = (NodeState.HOLDER, NodeState.READY, NodeState.WITNESS)
START_WINDOW_MINUTES = 180


def find_reason_to_wait(inventory: Inventory, snapshot: ClusterSnapshot) -> str:
    """Return why nothing may be updated now, or an empty string.

    The cluster has to survive the death of any node. Only an app that can never move is no reason, since that would keep the
    other nodes from their updates for good.
    """
    for node in snapshot.nodes:
        if node.maintenance_s is not None:
            return f"{node.name} is in maintenance"
        if node.state not in IN_SERVICE:
            return f"{node.name} is {'on standby' if node.state is NodeState.STANDBY else 'down or degraded'}"
    for service in (service for service in snapshot.services if not (service.stopped or service.is_side_part)):
        if failed_nodes := [report.node for report in service.nodes if report.state.is_trouble]:
            return f"{service.name} does not work on {failed_nodes[0]}"
    outlook = judge_survival(snapshot)
    faults = list_conditions_with(snapshot, Effect.AT_RISK)
    is_by_design = (
        outlook.word == "AT RISK"
        and snapshot.quorum.spare_votes
        and all(workload.is_running or workload.state == STOPPED for workload in list_workloads(snapshot))
        and not faults
        and all(
            {*list_workloads_lost_with(snapshot, node.name)} <= _find_bound_workloads(inventory, snapshot, node.name)
            for node in snapshot.nodes
        )
    )
    is_ready = outlook.word in ("SAFE", "READY") or is_by_design
    return "" if is_ready else f"the cluster is not SAFE. {(faults[0] if faults else outlook).text.removesuffix('.')}"


def _find_bound_workloads(inventory: Inventory, snapshot: ClusterSnapshot, node: str) -> set[str]:
    addresses = {floating.name for floating in snapshot.addresses if floating.candidates == (node,)}
    without_address = (service for service in inventory.services if not service.address)
    return addresses | {
        service.app_name for service in (*list_services_bound_to(inventory, snapshot, node), *without_address)
    }


def list_unallowed_pauses(inventory: Inventory, snapshot: ClusterSnapshot, settings: Nightly, node: str) -> list[str]:
    """Return the apps and services that would be down during the node's update, without the owner's consent."""
    names = {service.app_name for service in inventory.services}
    return [name for name in list_workloads_lost_with(snapshot, node) if name in names and name not in settings.may_pause]


def list_update_names(pending: Mapping[str, PendingUpdates]) -> Iterator[str]:
    """Yield a name for all that each node waits for. It lasts until that is done, even if a later version appears."""
    for node, updates in pending.items():
        yield from (f"{node} {package.name} {package.old}" for package in updates.packages)
        if updates.reboot or updates.interrupted:
            yield f"{node} unfinished"


def is_time_to_start(at: str, now: str) -> bool:
    """Both are times such as `04:30`. A Pi has no clock, so its timer also elapses when the time is set after a boot."""
    return (_count_minutes(now) - _count_minutes(at)) % (24 * 60) < START_WINDOW_MINUTES


def _count_minutes(time_of_day: str) -> int:
    hours, minutes = time_of_day.split(":")
    return 60 * int(hours) + int(minutes)
