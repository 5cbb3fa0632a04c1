"""Stop picluster from starting, stopping or moving services while you work on nodes.

    picluster maintenance on            start maintenance on all nodes
    picluster maintenance on pi2 pi3    start maintenance only on these nodes
    picluster maintenance off           end maintenance on all nodes

Services keep running and are still monitored, and you can control them with systemctl. If a node loses a
lease, its single-instance services (run = "once") are still stopped. See docs/guides/services.md.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from picluster.agent.clients.agents import Agents
from picluster.agent.clients.cluster import Cluster
from picluster.agent.commands.agent_access import (
    RunDirOption,
    connect_to_local_agent,
    uses_local_agent,
)
from picluster.agent.requests import Maintenance
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines
from picluster.core.console.options import Completion, flag, word, words
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.texts.layout import format_table
from picluster.inventory.commands.inventory_option import inventory_option
from picluster.provision.commands.console import choose_watcher

PATIENCE_S = 10.0
"""How long to wait for the change. Agents send it to each other at once, and repeat it every 1.5 seconds."""


def switch_maintenance(agents: Agents, *, on: bool, nodes: Collection[str] = ()) -> tuple[NodeView, ...]:
    """Switch maintenance on or off for these nodes, or for all if none is named, and return their state afterwards.

    This waits up to `PATIENCE_S` until their agents report the change, and then returns even if they do not. A node that is
    off receives it when it returns. Raises ControlError if the agent refuses. Maintenance begins if `on` is true, and
    otherwise ends.
    """
    agents.ask(None, Maintenance("on" if on else "off", tuple(nodes)))

    def select_nodes(snapshot: ClusterSnapshot) -> tuple[NodeView, ...]:
        """Return the snapshot's views of the named nodes, or of all if none is named."""
        return tuple(node for node in snapshot.nodes if not nodes or node.name in nodes)

    def is_switched(snapshot: ClusterSnapshot) -> bool:
        """Tell whether every selected node that is on reports the requested maintenance state."""
        return all((node.maintenance_s is not None) is on for node in select_nodes(snapshot) if node.uptime_s is not None)

    return select_nodes(agents.wait(is_switched, PATIENCE_S))


class MaintenanceOptions(RunDirOption):
    switch: str = word("on|off", choices=("on", "off"), help="start or end maintenance")
    nodes: tuple[str, ...] = words(
        "NODE", completes=Completion.NODES, help="the nodes to start or end maintenance on (default: all)"
    )
    inventory: Path | None = inventory_option("the cluster's inventory", "on a node, its own; elsewhere, the only one found")
    json: bool = flag("--json", help="print the maintenance state of each node as JSON")


def run(options: MaintenanceOptions) -> int:
    """Run `picluster maintenance on|off` through this machine's agent, or through one over SSH. Return the exit code."""
    if uses_local_agent(options.inventory, options.run_dir):
        return _switch_maintenance(
            connect_to_local_agent(options.run_dir), options.nodes, on=options.switch == "on", as_json=options.json
        )
    from picluster.provision.commands.chosen_nodes import open_inventory  # noqa: PLC0415  SSH is loaded only if needed
    from picluster.provision.commands.ssh_session import open_session  # noqa: PLC0415  SSH is loaded only if needed

    path, inventory = open_inventory(options.inventory)
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        return _switch_maintenance(
            Cluster(session.pool, inventory), options.nodes, on=options.switch == "on", as_json=options.json
        )


def _switch_maintenance(agents: Agents, names: Sequence[str], *, on: bool, as_json: bool) -> int:
    """Switch maintenance on or off for these nodes, or for all if none is named, and print their state.

    Returns 0 if every node that is up reports the change, and otherwise 1. Maintenance begins if `on` is true, and otherwise
    ends.
    """
    nodes = switch_maintenance(agents, on=on, nodes=names)
    if as_json:
        print(
            json.dumps([{"node": node.name, "heard": _is_up(node), "maintenance_s": node.maintenance_s} for node in nodes])
        )
    else:
        show_lines(*_describe_maintenance_states(nodes, on=on))
    return 0 if all((node.maintenance_s is not None) is on for node in nodes if _is_up(node)) else 1


def _describe_maintenance_states(nodes: Sequence[NodeView], *, on: bool) -> Iterator[str]:
    """Yield a line for each node that says whether it has followed the switch, and after `on` how to end maintenance."""
    rows = []
    for node in nodes:
        is_as_asked = (node.maintenance_s is not None) is on
        text = "in maintenance" if node.maintenance_s is not None else "not in maintenance"
        if not _is_up(node):
            text = f"{node.state.value}; the change will apply when it is back"
        elif not is_as_asked:
            text = f"has not confirmed the change yet; see picluster logs {node.name}"
        rows.append((f"{'✓' if is_as_asked and _is_up(node) else '!'} {node.name}", text))
    yield from format_table(rows)
    if on:
        yield "Services there will not be started, stopped or moved until you run picluster maintenance off"


def _is_up(node: NodeView) -> bool:
    """Return whether the other agents currently hear from this node."""
    return node.uptime_s is not None


COMMAND = Command(MaintenanceOptions, run)
