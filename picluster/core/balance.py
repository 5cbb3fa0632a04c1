"""Which apps should move so that all nodes run about equally many.

Single-instance services at one address move together, so they count as one app. A move interrupts the app, so it is planned
only if its node has at least two apps more than the other.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

from picluster.core.conditions.fitness import ServiceFitness, judge_fitness
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import Proof, judge_takeover_rehearsal
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import RunMode
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeState, NodeView, ServiceView
from picluster.core.placement import DEFAULT_APP_MEMORY_MB, NodeLoad, rank_nodes

BALANCE_COMMAND = "picluster move --balance"
UNSETTLED_CODES = (Code.ONE_COPY, Code.COPY_UNDER_WAY, Code.HANDOVER)


@frozen_dataclass
class PlannedMove:
    """The move of a floating address, with its apps, from one node to another."""

    address: str
    apps: tuple[str, ...]
    source: str
    target: str
    memory_mb: int


def count_apps(snapshot: ClusterSnapshot) -> Counter[str]:
    """Count the apps on each node. Apps at one address count as one, and stopped apps do not count."""
    return Counter(
        floating.holder for floating in snapshot.addresses if floating.holder and _list_moving_services(snapshot, floating)
    )


def plan_moves(
    snapshot: ClusterSnapshot, staying: Collection[str] = (), further: Mapping[str, Collection[str]] | None = None
) -> list[PlannedMove]:
    """Plan the moves that spread the apps evenly: at most one for each address, and none for the addresses in `staying`.

    `further` has more targets by address: nodes that could take it after an edit of the inventory.
    """
    counts = count_apps(snapshot)
    free_mb = {node.name: node.free_memory_mb for node in snapshot.nodes if node.free_memory_mb is not None}
    possible_moves = [
        move
        for floating in snapshot.addresses
        for move in _list_possible_moves(snapshot, floating, (further or {}).get(floating.name, ()))
    ]
    target_counts = Counter(move.address for move in possible_moves)
    planned_moves: dict[str, PlannedMove] = {}

    def is_useful(move: PlannedMove) -> bool:
        """Tell whether the move evens out the load, fits the target's memory, and is for an address that may still move."""
        fits = move.target not in free_mb or move.memory_mb < free_mb[move.target]
        return fits and move.address not in (*planned_moves, *staying) and counts[move.source] - counts[move.target] > 1

    def choose_move(address: str) -> PlannedMove | None:
        """Return the useful move of this address to the least loaded node, or None.

        All apps weigh the same here, since their memory varies, and each move interrupts one.
        """
        moves = {move.target: move for move in possible_moves if move.address == address and is_useful(move)}
        targets = rank_nodes(
            {target: NodeLoad(memory_mb=counts[target] * DEFAULT_APP_MEMORY_MB) for target in sorted(moves)}
        )
        return moves[targets[0]] if targets else None

    def rank_move(move: PlannedMove) -> tuple[int, int, str]:
        """Return a sort key that puts the move which evens out the most first.

        Among equals, an app with few possible nodes goes first, since the others can still go elsewhere.
        """
        return counts[move.target] - counts[move.source], target_counts[move.address], move.address

    while best_move := min(filter(None, map(choose_move, target_counts)), key=rank_move, default=None):
        planned_moves[best_move.address] = best_move
        counts[best_move.source] -= 1
        counts[best_move.target] += 1
        if best_move.target in free_mb:
            free_mb[best_move.target] -= best_move.memory_mb
    return list(planned_moves.values())


def is_move_possible(snapshot: ClusterSnapshot, move: PlannedMove) -> bool:
    """Tell whether the target could safely take the address now, from whichever node holds it."""
    floating = snapshot.find_address(move.address)
    return floating is not None and any(
        other.target == move.target for other in _list_possible_moves(snapshot, floating, ())
    )


def describe_imbalance(snapshot: ClusterSnapshot) -> str:
    """Say which node runs too many apps and which too few. Return "" unless a move would help.

    While a node is away, the fix is to bring it back.
    """
    moves = plan_moves(snapshot)
    if not moves or any(node.state in (NodeState.SILENT, NodeState.LEFT) for node in snapshot.nodes):
        return ""
    source = moves[0].source
    target = moves[0].target
    target_count = describe_app_count(snapshot, target) if count_apps(snapshot)[target] else "none"
    return f"{source} runs {describe_app_count(snapshot, source, noun=' apps')}, and {target} runs {target_count}"


def describe_app_count(snapshot: ClusterSnapshot, node: str, noun: str = "") -> str:
    """Count the apps that can leave a node: `3`, or `6 at 3 addresses` if some share an address and so move together.

    `noun` follows the number of apps.
    """
    addresses = [floating for floating in snapshot.addresses if floating.holder == node]
    moving_count = len({service.app_name for floating in addresses for service in _list_moving_services(snapshot, floating)})
    address_count = count_apps(snapshot)[node]
    if moving_count == address_count:
        return f"{moving_count}{noun}"
    return f"{moving_count}{noun} at {address_count} {'address' if address_count == 1 else 'addresses'}"


def describe_balance_hint(snapshot: ClusterSnapshot) -> str:
    """Describe an uneven spread of apps, with the command that evens it out. Return "" unless a move would help."""
    imbalance = describe_imbalance(snapshot)
    return f"{imbalance}. To spread them: {BALANCE_COMMAND}" if imbalance else ""


def _list_enabled_services(snapshot: ClusterSnapshot, floating: FloatingView) -> list[ServiceView]:
    """Return the services of the floating address that have not been stopped on purpose."""
    return [service for service in snapshot.services if service.address == floating.name and not service.stopped]


def _list_moving_services(snapshot: ClusterSnapshot, floating: FloatingView) -> list[ServiceView]:
    """Return the services that would move with the address: those that run on one node only and are not stopped."""
    return [service for service in _list_enabled_services(snapshot, floating) if service.run is RunMode.ONCE]


def _list_possible_moves(snapshot: ClusterSnapshot, floating: FloatingView, further: Collection[str]) -> list[PlannedMove]:
    """Return a move of the address to each node that could safely take its apps now. There are none if it has no holder, the
    holder is in maintenance, no service would move along, or one of those has not settled.

    Nodes of a lower priority are left out: the owner prefers the holder, and failback would undo the move.
    """
    holder = floating.holder
    moving_services = _list_moving_services(snapshot, floating)
    priorities = dict(zip(floating.candidates, floating.priorities, strict=False))
    nodes = {node.name: node for node in snapshot.nodes if node.maintenance_s is None and node.name in priorities}
    if (
        holder is None
        or holder not in nodes
        or not moving_services
        or not all(_is_settled(service, holder) for service in moving_services)
    ):
        return []
    apps = tuple(dict.fromkeys(service.app_name for service in moving_services))
    memory_mb = sum(service.memory_mb or 0 for service in moving_services)
    targets = [
        target
        for target in floating.successors
        if target in nodes and priorities[target] >= priorities[holder]
        if all(_is_safe_target(service, nodes[target]) for service in _list_enabled_services(snapshot, floating))
    ]
    targets += [node.name for node in snapshot.nodes if node.name in further and _is_well(node)]
    return [PlannedMove(floating.name, apps, holder, target, memory_mb) for target in targets]


def _is_well(node: NodeView) -> bool:
    is_ready = node.state in (NodeState.READY, NodeState.HOLDER) and node.maintenance_s is None
    return is_ready and not node.has_reason(Code.LINK_LOSSY)


def _is_settled(service: ServiceView, holder: str) -> bool:
    """Tell whether the service runs on the holder (or is optional), lacks no copy of its data, and is in no handover."""
    is_running = holder in service.runs_on or service.is_side_part
    return is_running and not any(reason.code in UNSETTLED_CODES for reason in service.running_reasons)


def _is_safe_target(service: ServiceView, node: NodeView) -> bool:
    """Tell whether the node is ready for the service, loses no packets, and has not failed a rehearsal of it."""
    verdict = judge_takeover_rehearsal(service, node.name)
    is_doubtful = node.has_reason(Code.LINK_LOSSY) or (verdict is not None and verdict.proof is Proof.FAILED)
    return judge_fitness(service, node.name) is ServiceFitness.READY and not is_doubtful
