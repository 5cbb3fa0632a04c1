"""Show the current state of a cluster.

On a node, it asks the local agent. On any other machine, or if you name an inventory, it listens to the nodes
for a moment.

Exit code 0: healthy; 1: degraded; 2: down, or no node answered.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Callable

from picluster.agent.commands.agent_commands import add_run_dir, agent_status, asks_here
from picluster.agent.commands.observer_session import add_cluster, observed, seconds
from picluster.core.balance import describe_balance_hint
from picluster.core.conditions.cluster import as_json
from picluster.core.model.serialization import Plain, plain
from picluster.core.model.snapshot import ClusterSnapshot, Health
from picluster.core.vitals import Reading, judge
from picluster.dashboard.summary import summary

EXIT_CODES = {Health.HEALTHY: 0, Health.DEGRADED: 1, Health.DOWN: 2}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster(parser, "on a node its agent is asked; elsewhere the only one, here or in inventory/")
    add_run_dir(parser)
    parser.add_argument(
        "--wait", type=seconds, default=3.0, metavar="S", help="how long to listen as an observer at most (default: 3)"
    )
    parser.add_argument("--json", action="store_true", help="print everything as JSON")


def run(arguments: argparse.Namespace) -> int:
    prepare = (lambda: None) if arguments.json else drawing
    snapshot, not_believed = fetch_status(arguments) if asks_here(arguments) else observed(arguments, meanwhile=prepare)
    if arguments.json:
        whole = {**as_json(snapshot), "not_believed": not_believed}
        print(json.dumps({**whole, "readings": plain(readings_of(snapshot))}, indent=2))
    else:
        print(drawn(snapshot), end="")
        print("", *filter(None, (unheard(snapshot), waiting_updates(snapshot), describe_balance_hint(snapshot))), sep="\n")
    return EXIT_CODES[snapshot.health]


def readings_of(snapshot: ClusterSnapshot) -> dict[str, tuple[Reading, ...]]:
    """How each board feels, by the node's name; docs/help/vitals.md explains the readings."""
    return {node.name: judge(node.vitals, snapshot.slack_ms) for node in snapshot.nodes}


def unheard(snapshot: ClusterSnapshot) -> str:
    """What to do where no node has answered; empty where one has, be it the one that was asked."""
    if any(node.heard_s is not None or node.version for node in snapshot.nodes):
        return ""
    return f"no node of {snapshot.cluster} answered. To set them up: picluster up. To find out why: picluster doctor"


def waiting_updates(snapshot: ClusterSnapshot) -> str:
    """Empty if no security update waits. It changes no exit code."""
    counts = {node.name: node.vitals.security_updates for node in snapshot.nodes if node.vitals}
    waiting = ", ".join(f"{count} on {name}" for name, count in counts.items() if count)
    return f"security updates wait: {waiting}. To install them: picluster system-update" if waiting else ""


def drawn(snapshot: ClusterSnapshot) -> str:
    """As the dashboard has it; in a few lines on nodes, which are not given what draws."""
    return drawing()(snapshot)


def drawing() -> Callable[[ClusterSnapshot], str]:
    """Loads the function that draws."""
    try:
        from picluster.dashboard.export import shown  # noqa: PLC0415  nodes lack rich
    except ModuleNotFoundError:
        return summary
    return shown


def fetch_status(arguments: argparse.Namespace) -> tuple[ClusterSnapshot, Plain]:
    """What the agent of this machine says, and how many datagrams of which kind it did not believe."""
    status = agent_status(arguments)
    return status.cluster, plain(status.not_believed)
