"""Which apps should move so that all nodes run about equally many.

Services that run once at one address move together, so they count as one app. A move interrupts the app, so it is planned
only if its node has at least two apps more than the other.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass

from picluster.core.conditions.fitness import ServiceFitness, judge_fitness
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import Proof, verdict_on
from picluster.core.model.services import Run
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeView, ServiceView
from picluster.core.placement import USUAL_MB, NodeLoad, rank_nodes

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

    def choose_move(address: str) -> PlannedMove | None:
        """All apps weigh the same here, since their memory varies, and each move interrupts one."""
        moves = {move.target: move for move in possible if move.address == address and is_useful(move)}
        targets = rank_nodes({target: NodeLoad(memory_mb=counts[target] * USUAL_MB) for target in sorted(moves)})
        return moves[targets[0]] if targets else None

    def rank(move: PlannedMove) -> tuple[int, int, str]:
        """An app with few possible nodes goes first, since the others can still go elsewhere."""
        return counts[move.target] - counts[move.source], choices[move.address], move.address

    while best := min(filter(None, map(choose_move, choices)), key=rank, default=None):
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
        if all(_is_safe_target(service, nodes[target]) for service in _wanted(snapshot, floating))
    ]


def _is_settled(service: ServiceView, holder: str) -> bool:
    runs = holder in service.runs_on or service.is_side_part
    return runs and not any(reason.code in UNSETTLED for reason in service.running_reasons)


def _is_safe_target(service: ServiceView, node: NodeView) -> bool:
    verdict = verdict_on(service, node.name)
    is_doubtful = node.because(Code.LINK_LOSSY) or (verdict is not None and verdict.proof is Proof.FAILED)
    return judge_fitness(service, node.name) is ServiceFitness.READY and not is_doubtful
