"""Carries out `picluster move --balance`."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from pathlib import Path

from picluster.agent.clients.agents import Agents
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import Move
from picluster.controller.cluster.more_nodes import list_further_nodes, list_node_keys
from picluster.controller.commands.handover_progress import await_services, open_handover_progress
from picluster.core.balance import BALANCE_COMMAND, PlannedMove, count_apps, describe_app_count, plan_moves
from picluster.core.console.dialogue import confirm, show_lines
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.core.portable.console import has_keyboard
from picluster.core.texts.amounts import join_with_and
from picluster.errors import ControlError
from picluster.inventory.toml.editor import format_toml_key
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import open_session


def run_balance(inventory_path: Path | None, *, dry_run: bool, as_json: bool, yes: bool = False) -> int:
    """Log in to the cluster, offer to use more of its nodes, spread the apps evenly, and return the exit code."""
    path, inventory = open_inventory(inventory_path)
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        cluster = Cluster(session.pool, inventory)
        offers = [] if as_json else list_offers(cluster.fetch_snapshot(), inventory)
        is_ready = True
        if offers and _agrees(offers, inventory, asks=not dry_run and has_keyboard(), yes=yes and not dry_run):
            from picluster.controller.cluster.commands import unused_nodes  # noqa: PLC0415  this loads all of `up`

            if not unused_nodes.use_more_nodes(session, offers):
                return 1
            is_ready = unused_nodes.await_replicas(cluster, offers)
        return balance_apps(cluster, dry_run=dry_run, as_json=as_json) or int(not is_ready)


def list_offers(snapshot: ClusterSnapshot, inventory: Inventory) -> list[PlannedMove]:
    """Return the moves of an even spread that need an edit of the inventory. There are none while a Pi is away, or if the
    present `nodes` allow as even a spread."""
    if not snapshot.quorum.is_held or any(node.state in (NodeState.SILENT, NodeState.LEFT) for node in snapshot.nodes):
        return []
    further = {floating.name: list_further_nodes(inventory, floating.name) for floating in snapshot.addresses}
    moves = plan_moves(snapshot, further=further)
    if _measure_unevenness(snapshot, moves) >= _measure_unevenness(snapshot, plan_moves(snapshot)):
        return []
    return [move for move in moves if move.target in further[move.address]]


def _measure_unevenness(snapshot: ClusterSnapshot, moves: Sequence[PlannedMove]) -> int:
    counts = count_apps(snapshot)
    counts.subtract(move.source for move in moves)
    counts.update(move.target for move in moves)
    return sum(count**2 for count in counts.values())


def _agrees(offers: Sequence[PlannedMove], inventory: Inventory, *, asks: bool, yes: bool) -> bool:
    """Show the edits, and tell whether the owner wants them."""
    for move in offers:
        sections = join_with_and([f"[{format_toml_key(key[:-1])}]" for key in list_node_keys(inventory, move.address)])
        needs = f", with {move.target} in the `nodes` of {sections}" if sections else ""
        show_lines(f"{join_with_and(move.apps)} could move from {move.source} to {move.target}{needs}")
    if not (asks or yes):
        show_lines(f"To make these edits and moves: {BALANCE_COMMAND} --yes")
        return False
    return confirm("Edit the inventory, and give those Pis a replica of the data?", yes=yes)


def balance_apps(agents: Agents, *, dry_run: bool, as_json: bool) -> int:
    """Move apps from the nodes with most to those with fewest, print each move, and return the exit code. The first failed
    move ends this with code 1. Without a majority of the voters, nothing moves and ControlError is raised.

    A dry run only prints the moves. Raises ControlError if the state of the cluster is not known.
    """
    snapshot = agents.fetch_snapshot()
    if not snapshot.quorum.is_held:
        raise ControlError("the voters have no majority, so no app can move. See picluster status")
    outcomes = ((move, "") for move in plan_moves(snapshot)) if dry_run else _move_in_turn(agents, snapshot)
    rows: list[dict[str, object]] = []
    for move, error in outcomes:
        places = {"address": move.address, "apps": move.apps, "from": move.source, "to": move.target}
        rows.append({**places, "moved": not (dry_run or error), "error": error or None})
        if not as_json:
            show_lines(_describe_outcome(move, error, dry_run=dry_run))
    if as_json:
        print(json.dumps({"moves": rows}, indent=2))
    elif not rows:
        show_lines(_describe_no_moves(snapshot))
    return 1 if any(row["error"] for row in rows) else 0


def _move_in_turn(agents: Agents, snapshot: ClusterSnapshot) -> Iterator[tuple[PlannedMove, str]]:
    """Carry out the balancing moves one at a time, and yield each with its error, or with "" if it has succeeded.

    The first error ends the moves. A move may take minutes, so each is planned anew.
    """
    moved: list[str] = []
    while moves := plan_moves(snapshot, moved):
        move = moves[0]
        try:
            agents.ask(move.source, Move(move.address, move.target))
            with open_handover_progress() as show:
                agents.wait_until_released(move.source, [move.address], show)
            await_services(agents, move.address, move.target)
            snapshot = agents.fetch_snapshot(move.target)
        except ControlError as error:
            yield move, str(error)
            return
        moved.append(move.address)
        yield move, ""


def _describe_outcome(move: PlannedMove, error: str, *, dry_run: bool) -> str:
    """Return the line which says that a move has succeeded, has failed, or would be made.

    `error` is why the move failed, or empty if it did not.
    """
    apps = join_with_and(move.apps)
    route = f"from {move.source} to {move.target}"
    if error:
        return f"✗ the move of {apps} {route} failed, so no other app is moved: {error}"
    return f"this would move {apps} {route}" if dry_run else f"✓ {apps} moved {route}"


def _describe_no_moves(snapshot: ClusterSnapshot) -> str:
    """Return the line that explains why no app is moved, with the number of apps on each node."""
    counts = count_apps(snapshot)
    if not counts:
        return "nothing to move: no apps are running"
    nodes = sorted(node.name for node in snapshot.nodes if node.role is Role.MEMBER)
    places = ", ".join(f"{describe_app_count(snapshot, name)} on {name}" for name in nodes)
    if max(counts.values()) - min(counts[name] for name in nodes) > 1:
        return f"nothing to move: no Pi with fewer apps can take one now ({places}). See picluster ps, and the apps' `nodes`"
    return f"nothing to move: the apps are spread evenly ({places})"
