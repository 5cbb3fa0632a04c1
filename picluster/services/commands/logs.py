"""Show the log of an app or service, or those of the agents.

    picluster logs immich       an app or service, from the node that runs it
    picluster logs              the agents of all nodes; name nodes for only these

For other entries of the journals: `picluster run --root -- journalctl …`.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence

from picluster.agent.clients.cluster import Cluster
from picluster.core.model.containers import service_of
from picluster.inventory.apps import services_named
from picluster.monitoring.commands import logs as agent_logs
from picluster.provision.commands.chosen_nodes import opened
from picluster.provision.commands.console import JournalLines
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.privileges import READS_JOURNAL
from picluster.provision.nodes.progress import Progress
from picluster.provision.nodes.run_command import run_everywhere, worst
from picluster.services.commands.start_stop import known
from picluster.services.control import places, view_of
from picluster.services.program_log import NOISE

add_arguments = agent_logs.add_arguments


class _OwnLines(JournalLines):
    def hear(self, progress: Progress) -> None:
        head, _, text = progress.text.partition(": ")
        if not (NOISE.fullmatch(text) and any(f" {name}" in head for name in ("podman", "picluster-", "conmon", "python"))):
            super().hear(progress)


def run(arguments: argparse.Namespace) -> int:
    _, inventory = opened(arguments)
    name = arguments.nodes[0] if len(arguments.nodes) == 1 else ""
    if name and inventory.node(name) is None and services_named(inventory, name):
        return show_logs(arguments, name)
    return agent_logs.run(arguments)


def show_logs(arguments: argparse.Namespace, name: str = "") -> int:
    path, inventory = opened(arguments)
    names = [service.name for service in known(inventory, name or arguments.service, path)]
    with open_session(path, inventory, (JournalLines if arguments.all else _OwnLines)(inventory.nodes)) as session:
        return print_logs(Cluster(session.pool, inventory), arguments, names)


def print_logs(cluster: Cluster, arguments: argparse.Namespace, parts: Sequence[str] = ()) -> int:
    """Of the nodes on which it runs; where it runs on none, of those on which it could."""
    snapshot = cluster.snapshot()
    views = [view_of(snapshot, name) for name in parts or [arguments.service]]
    names = [node for view in views for node in places(view)] or [report.node for report in views[0].nodes]
    command = agent_logs.journal(arguments, list(_matches([view.unit for view in views], is_whole=arguments.all)))
    chosen = [node for node in cluster.inventory.nodes if node.name in names]
    return worst(outcome.value for outcome in run_everywhere(cluster.pool, chosen, command, enough=READS_JOURNAL).values())


def _matches(units: Sequence[str], *, is_whole: bool) -> Iterator[str]:
    """What containers print, and why one does not start. Matches of one field are alternatives (man 1 journalctl)."""
    if is_whole or not all(map(service_of, units)):
        yield from (f"--unit={unit}" for unit in units)
    else:
        yield from (*(f"CONTAINER_NAME={service_of(unit)}" for unit in units), "+")
        yield from (*(f"_SYSTEMD_UNIT={unit}" for unit in units), "_TRANSPORT=stdout")
