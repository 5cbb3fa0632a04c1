"""Lets an app go on with an older copy of its data, for `picluster services accept`."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.agent.clients.agents import bring_address
from picluster.agent.clients.cluster import Cluster
from picluster.core.conditions.older_copies import OlderCopy, find_older_copy
from picluster.core.model.services import Service
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import PiclusterError
from picluster.provision.nodes.calls import send_quietly
from picluster.volumes.node_requests import GiveUpNewerData

ANSWER_S = 30.0


def find_acceptable_copy(snapshot: ClusterSnapshot, services: Sequence[Service]) -> OlderCopy | None:
    """Return the first older copy of data with which one of these services could go on, or None if there is none."""
    names = {service.name for service in services}
    copies = (find_older_copy(snapshot, view) for view in snapshot.services if view.name in names)
    return next(filter(None, copies), None)


def accept_older_copy(cluster: Cluster, services: Sequence[Service], node: str) -> None:
    """Move the services' address to `node`, and make that node's copies of their volumes the current data.

    The services must be stopped, and have one address. Raises PiclusterError.
    """
    bring_address(cluster, str(services[0].address), node)
    for volume in dict.fromkeys(name for service in services for name in service.moving_volumes):
        _accept_volume(cluster, volume, node)


def _accept_volume(cluster: Cluster, volume: str, node_name: str) -> None:
    """Tell the node to go on with its copy of the volume and give up newer data. Raises PiclusterError if retries fail."""

    nodes = [node for node in cluster.inventory.nodes if node.name == node_name]
    for _ in cluster.make_wait(ANSWER_S):  # the lease reaches the replicator a moment after the address
        outcome = send_quietly(cluster.pool, nodes, GiveUpNewerData("accept", volume), ANSWER_S)[node_name]
        if outcome.ok:
            return
    raise PiclusterError(f"{node_name} has not accepted its copy of {volume}: {outcome.failure}")
