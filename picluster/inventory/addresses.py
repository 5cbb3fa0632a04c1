"""The sections `[addresses.NAME]`: the floating addresses, and the nodes that may hold them."""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.model.inventory import Candidate, FloatingAddress, Inventory, IPAddress, Node, Role
from picluster.inventory.network import Network, read_interface
from picluster.inventory.value_reader import Table, quote_value, suggest_option

HIGHEST_PRIORITY = 1_000
MOST_ADDRESSES = 200
"""Each node's gate has rules for all of them. `tests/failover/system/test_many_addresses.py` holds so many on one node."""


def read_addresses(
    sections: Mapping[str, Table], network: Network, nodes: Mapping[str, Node]
) -> tuple[FloatingAddress, ...]:
    """Read the sections `[addresses.NAME]`, and return the valid floating addresses in the order of the file."""
    if len(sections) > MOST_ADDRESSES:
        problem = f"{len(sections)} floating addresses is too many"
        fix = f"Use at most {MOST_ADDRESSES}: let apps share an address, or create two clusters"
        list(sections.values())[MOST_ADDRESSES].add("address", problem, fix)
    addresses = (_read_floating_address(name, section, network, nodes) for name, section in sections.items())
    return tuple(floating for floating in addresses if floating is not None)


def _read_floating_address(name: str, section: Table, network: Network, nodes: Mapping[str, Node]) -> FloatingAddress | None:
    """Read one section `[addresses.NAME]`. Return None, with a mistake recorded, if its IP address is unusable."""
    address = section.read_ip_address("address", _suggest_example_address(network), required=True)
    candidates = _read_candidates(section, nodes)
    interface = read_interface(section, network.interface)
    failback = section.read_flag("failback", default=False)
    was = section.read_string("was", '"pi1"') or ""
    leads_to_sites = section.read_flag("sites", default=False)
    if address is None or not network.accepts_floating(section, "address", address):
        return None
    if was and (was not in nodes or nodes[was].address is None):
        section.warn(
            "was", f"it has no effect because there is no node {quote_value(was)} with an address", "Delete the line"
        )
    if (was or leads_to_sites) and address.version != 4:
        section.add("address", "only the ports of an IPv4 address are forwarded", "Delete the keys `was` and `sites`")
    return FloatingAddress(name, address, interface, candidates, failback, was=was, leads_to_sites=leads_to_sites)


def _suggest_example_address(network: Network) -> str:
    """Return an IP address for examples in messages, from the cluster's subnet if that is large enough."""
    is_large = network.subnet is not None and network.subnet.num_addresses > 200
    return str(network.subnet[200]) if is_large and network.subnet is not None else "192.168.1.200"


def _read_candidates(section: Table, nodes: Mapping[str, Node]) -> tuple[Candidate, ...]:
    """Read the nodes that may hold an address, with their priorities. By default these are all members. Unknown nodes and
    witnesses are recorded as mistakes, but still returned. An empty list and a priority for a non-candidate are mistakes
    too."""
    members = tuple(name for name, node in nodes.items() if node.role is Role.MEMBER)
    listed_names = section.read_names("candidates")
    names = members if listed_names is None else listed_names
    _check_candidates(section, names, nodes, members)
    priorities = section.read_integer_table(
        "priorities", 0, HIGHEST_PRIORITY, "{ pi1 = 200 }; every other candidate has 100"
    )
    for name in priorities:
        if name not in nodes:
            section.add("priorities", f"{quote_value(name)} is not a node", suggest_option(name, names))
        elif name not in names:
            section.add("priorities", f"{name} is not a candidate", f"Add {name} to candidates, or delete its priority")
    return tuple(Candidate(name, priorities[name]) if name in priorities else Candidate(name) for name in names)


def _check_candidates(section: Table, names: tuple[str, ...], nodes: Mapping[str, Node], members: tuple[str, ...]) -> None:
    """Record a mistake if there is no candidate, and for each candidate that is unknown or a witness. `names` are the
    candidates; `members` are only the names to suggest for an unknown one."""
    if not names and nodes:
        section.add("candidates", "no node may hold this address", "List a node that is not a witness, or preferably two")
    for name in names:
        if name not in nodes:
            section.add("candidates", f"{quote_value(name)} is not a node", suggest_option(name, members))
        elif nodes[name].role is Role.WITNESS:
            problem = f"{name} is a witness: it votes but never holds an address"
            section.add("candidates", problem, f'Remove {name}, or delete role = "witness" in [nodes.{name}]')


def check_unique_addresses(
    nodes: Mapping[str, tuple[Node, Table]], floating: Mapping[str, tuple[FloatingAddress, Table]], gateway: IPAddress | None
) -> None:
    """Record a mistake for each IP address that has two owners, which is hard to find by its symptoms.

    Nodes on a loopback address may share it with different ports, as in a lab on one machine. A node may be the gateway.
    """
    fix = "Give each its own address; it is optional for a node, which mDNS can find"
    owners: dict[tuple[IPAddress, int], str] = {}
    for name, (node, section) in nodes.items():
        if node.address is None:
            continue
        endpoint = (node.address, node.port if node.address.is_loopback else 0)
        if endpoint in owners:
            section.add("address", f"{node.address} is already used by {owners[endpoint]}", fix)
        owners.setdefault(endpoint, f"node {name}")
    if gateway is not None:
        owners.setdefault((gateway, 0), "the gateway")
    for name, (address, section) in floating.items():
        endpoint = (address.address, 0)
        if endpoint in owners:
            problem = f"{address.address} is already used by {owners[endpoint]}"
            section.add("address", problem, "A floating address must not be in use: choose a free one")
        owners.setdefault(endpoint, f"floating address {name}")
    for name, (node, section) in nodes.items():
        if node.new_address is None:
            continue
        if (node.new_address, 0) in owners:
            section.add(
                "new_address",
                f"{node.new_address} is already used by {owners[node.new_address, 0]}",
                "Choose a free address",
            )
        owners.setdefault((node.new_address, 0), f"node {name}")


def check_old_addresses(sections: Mapping[str, Table], inventory: Inventory) -> None:
    """Record a mistake for each address that passes its ports on, and has a service of its own."""
    for floating in inventory.configuration.addresses:
        if (floating.was or floating.leads_to_sites) and (services := inventory.services_of(floating.name)):
            problem = f"its ports are forwarded, so {services[0].app_name} cannot use this address"
            sections[floating.name].add("was" if floating.was else "sites", problem, "Give the service another address")
