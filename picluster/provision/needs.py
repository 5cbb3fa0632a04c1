"""What a feature needs on a node, in the part `agent` of the wanted state."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.provision.node_context import NodeContext
from picluster.provision.resources import Dependency, Resource


def _need_nothing(*_: object) -> tuple[()]:
    """Return an empty tuple. This is the default for the hooks that a feature does not use."""
    return ()


@frozen_dataclass
class AgentFiles:
    """What other daemons share with the agent, and may have to restart for."""

    software: Dependency
    account: Dependency
    configuration: Dependency
    inventory: Dependency


@frozen_dataclass
class Needs:
    """The hooks by which a feature tells `picluster up` what to install on a node."""

    packages: Callable[[NodeContext], Iterable[str]] = _need_nothing
    """Packages of the distribution."""
    companion_files: Callable[[NodeContext], Iterable[Dependency]] = _need_nothing
    """The companion restarts when one of these files changes."""
    resources: Callable[[NodeContext], Iterable[Resource]] = _need_nothing
    """Yields the feature's remaining resources, in order. They are applied before the companion starts."""
    daemons: Callable[[NodeContext, AgentFiles], Iterable[Resource]] = _need_nothing
    """Yields the feature's own daemons. They are applied after the companion, while the old software is still there."""
    supply: Callable[[str, Inventory], object | None] | None = None
    """Reads what the other hooks need from the controller, given the inventory's path and content. They find the value by
    its type, with `Material.find_supply`."""
    secrets: tuple[tuple[str, str], ...] = ()
    """The name of each of its files in the cluster's secrets, with the path on the nodes from which it can be recovered."""
