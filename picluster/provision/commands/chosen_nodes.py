"""Which cluster and which of its nodes a command is for, and how they are reached.

Without what logs in to many nodes at once: `picluster spread` begins to connect before it loads anything else.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from picluster.core.console.options import Completion, Options, option
from picluster.core.model.inventory import DEFAULT_SSH_PORT, DEFAULT_USER, Inventory, Node
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import find_inventory, inventories
from picluster.inventory.files import read_inventory
from picluster.inventory.value_reader import suggestion
from picluster.provision.secrets import Secrets
from picluster.provision.ssh.host_keys import Confirm, Trust
from picluster.provision.ssh.user_config import Target


def names(word: str) -> tuple[str, ...]:
    """`pi1,pi2`, `pi1, pi2`, `pi1 pi2`."""
    return tuple(word.replace(",", " ").split())


class LimitOption(Options):
    limit: tuple[str, ...] = option(
        "-l",
        "--limit",
        parse=names,
        default=(),
        metavar="NODES",
        completes=Completion.NODES,
        help="only these nodes, such as pi1,pi2",
    )


def chosen(inventory: Inventory, limit: Sequence[str]) -> list[Node]:
    """The named nodes, in the inventory's order; all if none is named. Raises PiclusterError for unknown names."""
    for name in limit:
        if inventory.node(name) is None:
            if name in {path.stem for path in inventories()}:
                raise PiclusterError(f"{name} is an inventory, not a node; name it with -i {name}")
            raise PiclusterError(f"there is no node {name} in the inventory. {suggestion(name, inventory.node_names)}")
    return [node for node in inventory.nodes if not limit or node.name in limit]


def open_inventory(given: Path | None) -> tuple[Path, Inventory]:
    """Find and read the inventory. `given` is the value of `--inventory`."""
    path = find_inventory(given)
    return path, read_inventory(path)


def target(node: Node) -> Target:
    """The node's SSH settings. Those that the inventory leaves out may come from ~/.ssh/config."""
    return Target(
        node.name,
        hosts=() if node.address is None else (str(node.address),),
        port=None if node.access.port == DEFAULT_SSH_PORT else node.access.port,
        user=None if node.access.user == DEFAULT_USER else node.access.user,
    )


def trust_of(inventory: Inventory, secrets: Secrets, confirm: Confirm) -> Trust:
    """The known host keys of the cluster."""
    pre_made = {name: key for name in inventory.node_names if (key := secrets.host_key(name)) is not None}
    return Trust(secrets.known_hosts_path, pre_made, confirm)
