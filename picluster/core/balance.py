"""Which apps should move so that all nodes run about equally many.

Services that run once at one address move together, so they count as one app. A move interrupts the app, so it is planned
only if its node has at least two apps more than the other.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass

from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import Proof, verdict_on
from picluster.core.model.services import Run, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeView, ServiceView

BALANCE = "picluster move --balance"
UNSETTLED = (Code.ONE_COPY, Code.COPY_UNDER_WAY, Code.HANDOVER)


@dataclass(frozen=True, slots=True)
class PlannedMove:
    address: str
    apps: tuple[str, ...]
    source: str
    target: str
    memory_mb: int


def count_apps(snapshot: ClusterSnapshot) -> Counter[str]:
    """By node. Stopped apps do not count."""
    return Counter(floating.holder for floating in snapshot.addresses if floating.holder and _moving(snapshot, floating))


def plan_moves(snapshot: ClusterSnapshot, staying: Collection[str] = ()) -> list[PlannedMove]:
    """At most one move for each address, and none for those that are `staying`."""
    counts = count_apps(snapshot)
    free_mb = {node.name: node.free_memory_mb for node in snapshot.nodes if node.free_memory_mb is not None}
    possible = [move for floating in snapshot.addresses for move in _possible_moves(snapshot, floating)]
    choices = Counter(move.address for move in possible)
    planned: dict[str, PlannedMove] = {}

    def is_useful(move: PlannedMove) -> bool:
        fits = move.target not in free_mb or move.memory_mb < free_mb[move.target]
        return fits and move.address not in (*planned, *staying) and counts[move.source] - counts[move.target] > 1

    def rank(move: PlannedMove) -> tuple[int, int, str, str]:
        """An app with few possible nodes goes first, since the others can still go elsewhere."""
        return counts[move.target] - counts[move.source], choices[move.address], move.address, move.target

    while best := min(filter(is_useful, possible), key=rank, default=None):
        planned[best.address] = best
        counts[best.source] -= 1
        counts[best.target] += 1
        if best.target in free_mb:
            free_mb[best.target] -= best.memory_mb
    return list(planned.values())


def describe_imbalance(snapshot: ClusterSnapshot) -> str:
    """Empty unless a move would help."""
    moves = plan_moves(snapshot)
    if not moves:
        return ""
    counts = count_apps(snapshot)
    first = moves[0]
    return f"{first.source} runs {counts[first.source]} apps, and {first.target} runs {counts[first.target] or 'none'}"


def describe_balance_hint(snapshot: ClusterSnapshot) -> str:
    """The same with its command."""
    imbalance = describe_imbalance(snapshot)
    return f"{imbalance}. To spread them: {BALANCE}" if imbalance else ""


def _wanted(snapshot: ClusterSnapshot, floating: FloatingView) -> list[ServiceView]:
    return [service for service in snapshot.services if service.address == floating.name and not service.stopped]


def _moving(snapshot: ClusterSnapshot, floating: FloatingView) -> list[ServiceView]:
    return [service for service in _wanted(snapshot, floating) if service.run is Run.ONCE]


def _possible_moves(snapshot: ClusterSnapshot, floating: FloatingView) -> list[PlannedMove]:
    """None to a node of a lower priority: the owner prefers the holder, and failback would undo the move."""
    holder = floating.holder
    moving = _moving(snapshot, floating)
    priorities = dict(zip(floating.candidates, floating.priorities, strict=False))
    nodes = {node.name: node for node in snapshot.nodes if node.maintenance_s is None and node.name in priorities}
    if holder is None or holder not in nodes or not moving or not all(_is_settled(service, holder) for service in moving):
        return []
    apps = tuple(dict.fromkeys(service.app_name for service in moving))
    memory_mb = sum(service.memory_mb or 0 for service in moving)
    return [
        PlannedMove(floating.name, apps, holder, target, memory_mb)
        for target in floating.successors
        if target in nodes and priorities[target] >= priorities[holder]
        if all(_can_run(service, nodes[target]) for service in _wanted(snapshot, floating))
    ]


def _is_settled(service: ServiceView, holder: str) -> bool:
    runs = holder in service.runs_on or service.is_side_part
    return runs and not any(reason.code in UNSETTLED for reason in service.running_reasons)


def _can_run(service: ServiceView, node: NodeView) -> bool:
    """A node without current data reports the service as missing."""
    report = next((report for report in service.nodes if report.node == node.name), None)
    if report is None or report.because(Code.OUTDATED) or node.because(Code.LINK_LOSSY):
        return False
    verdict = verdict_on(service, node.name)
    if verdict and verdict.proof is Proof.FAILED:
        return False
    return report.state is (ServiceState.STOPPED if service.run is Run.ONCE else ServiceState.RUNNING)
