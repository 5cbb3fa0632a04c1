"""Decides on which nodes an app runs and keeps its data, whether it is new, comes from Docker, or moves for balance."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Role

DEFAULT_APP_MEMORY_MB = 200
"""The memory that is assumed for an app that was not measured."""
LEAST_COPIES = 2


@frozen_dataclass
class NodeLoad:
    memory_mb: int = 0
    """The memory that the apps on the node use."""
    reserved_mb: int = 0
    """The space that volumes reserve on the node's card."""
    volumes: int = 0


def rank_nodes(loads: Mapping[str, NodeLoad]) -> list[str]:
    """Return the node that should run one more app, followed by the others in the order in which they should get copies.

    Running costs memory, and a copy only space. Equal nodes keep their order. `loads` has what each candidate carries
    already: the one with least memory in use comes first, and the others follow by reserved space, then by number of
    volumes.
    """
    by_space = sorted(loads, key=lambda node: (loads[node].reserved_mb, loads[node].volumes))
    runner = min(by_space, key=lambda node: loads[node].memory_mb, default=None)
    return sorted(by_space, key=lambda node: node != runner)


def count_wanted_copies(inventory: Inventory) -> int:
    """Return how many nodes must have an app's data, so that it survives as many failures as the voters do."""
    configuration = inventory.configuration
    return max(LEAST_COPIES, len(configuration.electorate) - configuration.majority + 1)


def choose_data_nodes(inventory: Inventory, ranked_nodes: Sequence[str], roomy_nodes: Collection[str]) -> list[str]:
    """Return the nodes for new data: the first two, and as many of the `roomy_nodes` as add safety."""
    further_nodes = (node for node in ranked_nodes[LEAST_COPIES:] if node in roomy_nodes)
    return [*ranked_nodes[:LEAST_COPIES], *further_nodes][: count_wanted_copies(inventory)]


def estimate_loads(inventory: Inventory, memory_mb: Mapping[str, int]) -> dict[str, NodeLoad]:
    """Return the load of each member while apps run on the first node of their data. `memory_mb` has the measured apps."""
    volumes = {volume for service in inventory.services for volume in service.volumes}
    runners = {service.app_name: volume.nodes[0] for service in inventory.services for volume in service.volumes}
    loads = {}
    for name in (node.name for node in inventory.nodes if node.role is Role.MEMBER):
        stored_volumes = [volume for volume in volumes if name in volume.nodes]
        loads[name] = NodeLoad(
            memory_mb=sum(memory_mb.get(app) or DEFAULT_APP_MEMORY_MB for app, runner in runners.items() if runner == name),
            reserved_mb=sum(volume.reserved_mb for volume in stored_volumes if not volume.disk_on(name)),
            volumes=len(stored_volumes),
        )
    return loads
