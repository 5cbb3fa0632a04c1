"""Stops services with copied data before a reboot or shutdown that takes the majority away.

Without a majority they are killed, and the voters cannot record that the other copies lack the last changes. After the boot,
another node could then continue with older data.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager

from picluster.agent.clients.agents import Agents
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import StartService
from picluster.core.majority import is_majority
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Node
from picluster.core.model.services import Service
from picluster.core.model.volume_notes import NOTES_DIR, closing_note_name
from picluster.errors import ControlError, ProvisionError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest
from picluster.provision.nodes.root_access import require_root
from picluster.services.orders.owned_stop import OwnedStop, Purpose

COPY_S = 600.0
AGENT_S = 30.0
"""How long an agent may need after its node has booted."""


@contextmanager
def stop_and_copy_before_shutdown(cluster: Cluster, leaving_nodes: Collection[str], command: str) -> Iterator[set[str]]:
    """Stop services with copied data and await their last copies, if the leaving nodes take the majority away.

    After the block the services are started again. Add the nodes that stay off to the yielded set, so that they are not
    asked. Raises PiclusterError if a service does not stop, or its data is not copied in time.
    """
    inventory = cluster.inventory
    nodes_staying_off = set[str]()
    configuration = inventory.configuration
    remaining_voters = {*configuration.voters} - {*leaving_nodes}
    services = [service for service in inventory.services if service.moving_volumes]
    stopped_services: list[str] = []
    try:
        if services and not is_majority(remaining_voters, configuration.voters):
            hosts = set[str]().union(*_find_hosts(cluster, inventory.node_names, services).values())
            require_root(cluster.pool, (node for node in inventory.nodes if node.name in hosts))  # they may not be leaving
            hosts_by_service = _find_hosts(cluster, inventory.node_names, services)
            stopped_services = list(hosts_by_service)
            stop_running_services(cluster, inventory.node_names, services, command)
            hosts = set[str]().union(*hosts_by_service.values())
            volumes = [volume for service in services if service.name in stopped_services for volume in service.volumes]
            await_copies(cluster.pool, (node for node in inventory.nodes if node.name in hosts), volumes)
        yield nodes_staying_off
    finally:
        if stopped_services:
            nodes = [node for node in inventory.nodes if node.name not in nodes_staying_off]
            cluster.pool.run_on_each(
                nodes,
                lambda node, _shell: _start_stopped_services(cluster, node.name, stopped_services),
                2 * AGENT_S,
                quietly=True,
            )


def stop_running_services(agents: Agents, nodes: Collection[str], services: Sequence[Service], command: str) -> None:
    """Stop those services that run on one of the nodes, until `command` has ended. Nothing is stopped if no agent answers.
    Raises PiclusterError if a service does not stop."""
    if names := list(_find_hosts(agents, nodes, services)):
        OwnedStop(agents, command, Purpose.KEEP_DOWN).stop(names)


def _find_hosts(agents: Agents, nodes: Collection[str], services: Sequence[Service]) -> dict[str, set[str]]:
    """Return those of the nodes on which each running service is active, in the order of `services`."""
    try:
        hosts = {view.name: {*view.active_on} & {*nodes} for view in agents.fetch_snapshot().services if not view.stopped}
    except ControlError:
        return {}  # without agents no service runs
    return {service.name: hosts[service.name] for service in services if hosts.get(service.name)}


class AwaitLastCopies(CommandRequest[None]):
    """Wait until the replicator has emptied the notes of these closed volumes.

    It does so when the other copies have everything, or the voters know that they do not.
    """

    rights = Rights.ROOT
    timeout_s = COPY_S
    volumes: tuple[str, ...]

    def command(self) -> str:
        notes = shlex.join(f"{NOTES_DIR}/{closing_note_name(volume)}.note" for volume in self.volumes)
        return f"while grep -qs . {notes}; do sleep 0.2; done"


def await_copies(pool: NodePool, nodes: Iterable[Node], volumes: Iterable[Volume]) -> None:
    """Wait until these nodes have sent the last changes of the closed volumes. Raises ProvisionError."""
    request = AwaitLastCopies(tuple(sorted({volume.name for volume in volumes if volume.is_copied})))
    for name, outcome in pool.run_on_each(
        nodes, lambda _node, shell: send(shell, request), COPY_S, "copying the last changes"
    ).items():
        if not outcome.ok:
            raise ProvisionError(f"aborted because the last changes on {name} were not copied: {outcome.failure}")


def _start_stopped_services(cluster: Cluster, node: str, services: Collection[str]) -> None:
    """Wait for a node's agent, and ask it to start those of the services that it still regards as stopped.

    A boot forgets the order to stop, but the node may have heard it again from a node that went down later.
    """
    for view in cluster.wait(lambda _snapshot: True, AGENT_S, node).services:
        if view.stopped and view.name in services and not view.order_stored_on:  # or the user has stopped it meanwhile
            cluster.ask(node, StartService(view.name, cluster.identity))
