"""Selects the cluster and the nodes that a command is for, and provides their SSH settings.

This module does not import the code that logs in to many nodes at once, because `picluster spread` begins to connect before
it loads anything else.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from picluster.core.console.options import Completion, Options, option
from picluster.core.model.inventory import DEFAULT_SSH_PORT, DEFAULT_USER, Inventory, Node
from picluster.core.system.network.tcp_check import find_listening_hosts, is_in_local_subnet, probe_host_by_tcp
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import find_inventory, list_inventories
from picluster.inventory.files import read_inventory
from picluster.inventory.value_reader import suggest_option
from picluster.provision.secrets import Secrets
from picluster.provision.ssh.host_keys import Confirm, HostKeyVerifier
from picluster.provision.ssh.user_config import Route, SshTarget, UserSshConfig

PROBE_S = 0.5


def split_names(text: str) -> tuple[str, ...]:
    """Split a list of names at commas and spaces, as in `pi1,pi2`, `pi1, pi2` or `pi1 pi2`."""
    return tuple(text.replace(",", " ").split())


class LimitOption(Options):
    limit: tuple[str, ...] = option(
        "-l",
        "--limit",
        parse=split_names,
        default=(),
        metavar="NODES",
        completes=Completion.NODES,
        help="work only on these nodes, such as pi1,pi2 (default: all nodes)",
    )


def select_nodes(inventory: Inventory, limit: Sequence[str]) -> list[Node]:
    """Return the nodes named in `limit`, in the inventory's order, or all nodes if `limit` is empty. Raises PiclusterError
    for an unknown name."""
    for name in limit:
        if inventory.node(name) is None:
            if name in {path.stem for path in list_inventories()}:
                raise PiclusterError(f"{name} is an inventory, not a node; specify it with -i {name}")
            raise PiclusterError(f"there is no node {name} in the inventory. {suggest_option(name, inventory.node_names)}")
    return [node for node in inventory.nodes if not limit or node.name in limit]


def open_inventory(inventory_option: Path | None) -> tuple[Path, Inventory]:
    """Find and read the inventory that `--inventory` selects. Returns its path and its content."""
    path = find_inventory(inventory_option)
    return path, read_inventory(path)


def build_ssh_target(node: Node) -> SshTarget:
    """Return the node's SSH address, port and user. Defaults are left unset, so that ~/.ssh/config can supply them."""
    return SshTarget(
        node.name,
        hosts=() if node.address is None else (str(node.address),),
        port=None if node.access.port == DEFAULT_SSH_PORT else node.access.port,
        user=None if node.access.user == DEFAULT_USER else node.access.user,
    )


def find_other_addresses(inventory: Inventory, node: Node) -> tuple[str, ...]:
    """Search for a node whose name, or whose address in this machine's network, does not lead to it."""
    if not _may_have_moved(node):
        return ()
    from picluster.provision.ssh.search import search_for_node  # noqa: PLC0415  it loads zeroconf, which is slow

    return search_for_node(inventory, node)


def locate_ssh_target(
    inventory: Inventory, node: Node, configuration: UserSshConfig, *, asks_by_name: bool = True
) -> SshTarget:
    """Return the target for OpenSSH's client, which tries only one address and may not resolve names in `.local`. Without
    `asks_by_name` that is quicker, but misses that another machine has the node's address by now."""
    target = build_ssh_target(node)
    route = configuration.find_routes(target)[0]
    is_routed_by_user = route.jumps or route.command or route.host not in (f"{node.name}.local", str(node.address))
    if is_routed_by_user or not _may_have_moved(node):
        return target
    named = _resolve_name(inventory, node) if asks_by_name or node.address is None else ()
    if node.address is None:
        hosts = named or find_other_addresses(inventory, node)
    elif str(node.address) in named if named else probe_host_by_tcp(node.address, node.port, PROBE_S):
        return target
    else:
        hosts = find_other_addresses(inventory, node)
    if len(hosts) > 1:  # mDNS may still have the address of a cable that is unplugged
        listening = find_listening_hosts(hosts, route.port, PROBE_S)
        hosts = tuple(sorted(hosts, key=lambda host: host not in listening))
    return SshTarget(node.name, hosts, route.port, route.user) if hosts else target


def lacks_network_for(route: Route) -> bool:
    """Tell whether the route leads to another machine, while this one has no network."""
    from picluster.core.system.network.own_addresses import list_own_subnets  # noqa: PLC0415  only needed after a failure

    if route.command or route.jumps or route.host.startswith(("127.", "::1", "localhost")):
        return False
    try:
        return not list_own_subnets()
    except OSError:
        return False


def _may_have_moved(node: Node) -> bool:
    return node.address is None or (not node.address.is_loopback and is_in_local_subnet(node.address))


def _resolve_name(inventory: Inventory, node: Node) -> tuple[str, ...]:
    """Return the IPv4 addresses that mDNS has for the node's name, without floating ones."""
    from picluster.discovery.system.browser import addresses_of  # noqa: PLC0415  it loads zeroconf, which is slow

    floating = {str(floating.address) for floating in inventory.configuration.addresses}
    return tuple(host for host in addresses_of(f"{node.name}.local", PROBE_S) if ":" not in host and host not in floating)


def load_host_key_verifier(inventory: Inventory, secrets: Secrets, confirm: Confirm) -> HostKeyVerifier:
    """Return the verifier of the nodes' host keys, which uses the cluster's known_hosts and the keys made for cards. It
    calls `confirm` for a new key."""
    card_keys = {name: key for name in inventory.node_names if (key := secrets.read_host_key(name)) is not None}
    return HostKeyVerifier(secrets.known_hosts_path, card_keys, confirm)
