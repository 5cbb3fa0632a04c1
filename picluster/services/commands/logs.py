"""Show the log of an app or service, or those of the agents.

    picluster logs immich       an app or service, from the node that runs it
    picluster logs              the agents of all nodes; name nodes for only these

For other entries of the journals: `picluster run --root -- journalctl …`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.core.console.command import Command
from picluster.core.console.options import Completion, word, words
from picluster.core.console.time_arguments import LogOptions
from picluster.core.model.containers import service_of
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.monitoring.commands.logs import StreamLog, show_agent_logs
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import JournalLines
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send_each
from picluster.provision.nodes.progress import Progress
from picluster.provision.nodes.run_command import worst
from picluster.services.commands.start_stop import known
from picluster.services.control import places, view_of
from picluster.services.program_log import NOISE


class LogsOptions(InventoryOption, LogOptions):
    names: tuple[str, ...] = words(
        "NAME", completes=Completion.NODES, help="an app or service, or nodes (default: all nodes)"
    )


class ServiceLogsOptions(InventoryOption, LogOptions):
    name: str = word("NAME", completes=Completion.SERVICES, if_missing="which service?", help="an app or service")


class _OwnLines(JournalLines):
    def hear(self, progress: Progress) -> None:
        head, _, text = progress.text.partition(": ")
        if not (NOISE.fullmatch(text) and any(f" {name}" in head for name in ("podman", "picluster-", "conmon", "python"))):
            super().hear(progress)


def run(options: LogsOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    name = options.names[0] if len(options.names) == 1 else ""
    if name and inventory.node(name) is None and services_named(inventory, name):
        return show_service_logs(path, inventory, name, options)
    return show_agent_logs(path, inventory, options.names, options)


def run_service_logs(options: ServiceLogsOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    return show_service_logs(path, inventory, options.name, options)


def show_service_logs(path: Path, inventory: Inventory, name: str, selection: LogOptions) -> int:
    parts = [service.name for service in known(inventory, name, path)]
    with open_session(path, inventory, (JournalLines if selection.all else _OwnLines)(inventory.nodes)) as session:
        return print_logs(Cluster(session.pool, inventory), parts, selection)


def print_logs(cluster: Cluster, parts: Sequence[str], selection: LogOptions) -> int:
    """Print the logs from the nodes that run these services, or else from those that could."""
    snapshot = cluster.snapshot()
    views = [view_of(snapshot, name) for name in parts]
    names = [node for view in views for node in places(view)] or [report.node for report in views[0].nodes]
    request = StreamLog(tuple(_matches([view.unit for view in views], is_whole=selection.all)), selection)
    nodes = [node for node in cluster.inventory.nodes if node.name in names]
    return worst(outcome.value for outcome in send_each(cluster.pool, nodes, request).values())


def _matches(units: Sequence[str], *, is_whole: bool) -> Iterator[str]:
    """What containers print, and why one does not start. Matches of one field are alternatives (man 1 journalctl)."""
    if is_whole or not all(map(service_of, units)):
        yield from (f"--unit={unit}" for unit in units)
    else:
        yield from (*(f"CONTAINER_NAME={service_of(unit)}" for unit in units), "+")
        yield from (*(f"_SYSTEMD_UNIT={unit}" for unit in units), "_TRANSPORT=stdout")


COMMAND = Command(LogsOptions, run, only_looks=True)
SERVICE_LOGS = Command(ServiceLogsOptions, run_service_logs, only_looks=True)
