"""What a feature needs on a node, in the part `agent` of the wanted state."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from picluster.core.model.inventory import Inventory
from picluster.provision.node_context import NodeContext
from picluster.provision.resources import Dependency, Resource


def _nothing(*_: object) -> tuple[()]:
    return ()


@dataclass(frozen=True, slots=True)
class AgentFiles:
    """What other daemons share with the agent, and may have to restart for."""

    software: Dependency
    account: Dependency
    configuration: Dependency
    inventory: Dependency


@dataclass(frozen=True, slots=True)
class Needs:
    packages: Callable[[NodeContext], Iterable[str]] = _nothing
    """Packages of the distribution."""
    companion_files: Callable[[NodeContext], Iterable[Dependency]] = _nothing
    """The companion restarts when one of these files changes."""
    resources: Callable[[NodeContext], Iterable[Resource]] = _nothing
    """Everything else, in its order. It is applied before the companion starts."""
    daemons: Callable[[NodeContext, AgentFiles], Iterable[Resource]] = _nothing
    """Daemons of its own. They are applied after the companion, while the old software is still there."""
    supply: Callable[[str, Inventory], object | None] | None = None
    """Reads what the others need from the controller, given the inventory's path and content. They find the value by
    its type, with `Material.supplied`."""
