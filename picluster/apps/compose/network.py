"""How the services of a compose file reach each other.

Podman's default network has no name server, and that of its other networks needs port 53 of the node. So each container gets
a fixed address, and the names of all others in its /etc/hosts; that of an app also in a name server of its own. Services of
one file follow the same floating address, so they are always on the same node.

A container of an app gets only the names of those that share a network with it, and exchanges packets with no others
(`picluster.runtime.system.hook`). For the containers of other apps, see `picluster.services.links`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network
from itertools import combinations, product

from picluster.apps.compose.document import Document
from picluster.apps.compose.draft import ServiceDraft, Stack, normalize_project_name
from picluster.apps.compose.section import ConversionNotes, Section
from picluster.core.frozen import replace
from picluster.core.model.containers import (
    Network,
    NetworkMode,
)
from picluster.inventory.apps import Weight
from picluster.inventory.toml.positions import KeyPath
from picluster.runtime.places import CONTAINERS, GATEWAY

DOCKER_ADDRESS = re.compile(r"(?<![\d.])172\.(?:1[6-9]|2\d|3[01])\.\d{1,3}\.\d{1,3}(?:/\d\d?)?")
ANY_ADDRESS = re.compile(r"(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?:/\d\d?)?")
NEW_NETWORK = f"On the Pis, containers are in {CONTAINERS}, and their node is {GATEWAY}"
PORT_ADDRESS_OPTION = "com.docker.network.bridge.host_binding_ipv4"
ANY_NETWORK = ""
"""Among `ConversionTarget.neighbours`, it stands for any network that the file declares."""
LAN_DRIVERS = ("macvlan", "ipvlan")
"""The network drivers that give a container an address in the home network."""


def read_networks(top: Section, services: Mapping[str, Section], stack: Stack) -> None:
    """Record in `stack` the networks, host names and a fixed address of each container that has a network of its own.

    Fixed addresses of the Compose file are mapped to the new ones in `stack.new_addresses`. A lone container without
    declared networks or such an address sets `stack.is_solitary`, and gets an address only in an app without network
    changes.
    """
    docker_names, lan_networks, external_networks = _read_declared_networks(top, stack)
    with_own_network = [
        name
        for name, section in services.items()
        if section.read_text("network_mode") not in ("host", "none") and name not in stack.network_owners
    ]
    networks_by_service: dict[str, set[str]] = {}
    for number, name in enumerate(with_own_network):
        choose_address = stack.target.container_address
        address = choose_address(stack.service_names[name]) if choose_address else str(stack.target.first_container + number)
        aliases = [name, *(services[name].read_text(key) or name for key in ("container_name", "hostname"))]
        networks = services[name].read_sections("networks")
        networks_by_service[name] = {docker_names.get(key, key) for key in networks or ["default"]}
        # Only the networks of an app are isolated. The containers of an import join all networks of their file.
        stack.networks_by_service[name] = frozenset(
            networks_by_service[name] if stack.target.is_app else docker_names.values()
        )
        for key, network in networks.items():
            aliases += network.read_texts("aliases")
            _read_endpoint(network, address, stack, is_lan=key in lan_networks, is_external=key in external_networks)
        stack.aliases[name] = tuple(dict.fromkeys(aliases))
        stack.is_solitary = len(services) == 1 and not stack.new_addresses and not stack.networks
        if not stack.is_solitary or (stack.target.is_app and not stack.target.has_network_changes):
            stack.container_addresses[name] = address
    pairs = () if stack.target.is_app else combinations(networks_by_service, 2)
    if isolated_pair := next(
        ((first, other) for first, other in pairs if not networks_by_service[first] & networks_by_service[other]), None
    ):
        problem = (
            f"{' and '.join(isolated_pair)} were in separate networks, but all containers on a node can reach each other"
        )
        stack.notes.add_difference(("networks",), problem, "Protect them with passwords")


def _read_endpoint(network: Section, new_address: str, stack: Stack, *, is_lan: bool, is_external: bool) -> None:
    """Read a service's settings for one of its networks. `new_address` is the container's address on the Pis."""
    network.skip("ipv6_address")
    network.mark_unneeded("priority", "gw_priority")  # a container has one interface
    if "ipv6_address" in network:
        stack.notes.add_unsupported(network.path_of("ipv6_address"), "containers have IPv4 only", "Use the floating address")
    old_address = network.read_text("ipv4_address")
    place = network.path_of("ipv4_address")
    home = stack.target.home
    is_at_home = is_external and home is not None and _is_in_networks(old_address or "", [home])
    if old_address and (is_lan or is_at_home):
        fix = "Use that as its floating address, publish its ports, and delete ipv4_address"
        stack.notes.add_difference(place, f"its address was {old_address}", fix, Weight.DOUBTFUL)
    elif old_address and is_external:
        stack.notes.add_difference(
            place, f"other apps no longer reach it at {old_address}", "Have them use its name instead"
        )
    elif old_address and not _is_address_used(old_address, stack):
        fix = (
            "If the programs' own settings contain that address, replace it with the container's name. Then delete "
            "ipv4_address"
        )
        stack.notes.add_difference(place, f"no container is at {old_address} any more", fix)
    is_home_certain = is_at_home and home is not None and home.prefixlen > 16  # without a subnet, the /16 is a guess
    if old_address and not is_lan and not is_home_certain:
        stack.new_addresses[old_address] = new_address


def _is_address_used(address: str, stack: Stack) -> bool:
    """Tell whether the Compose file itself shows what a fixed address is for, or no other container could use it."""
    texts = f"{stack.notes.document.content['services']} {list(stack.notes.variables.values())}"
    return len(stack.service_names) == 1 or len(re.findall(rf"(?<![\d.]){re.escape(address)}(?!\d)", texts)) > 1


def _is_in_networks(text: str, networks: Iterable[IPv4Network]) -> bool:
    with suppress(ValueError):
        return any(IPv4Address(text.partition("/")[0]) in network for network in networks)
    return False


def _note_network_options(network: Section) -> None:
    """Note the options of a declared network that have no effect here. Descriptions and Swarm's are passed over."""
    network.skip("external", "attachable", "labels", "enable_ipv4", "enable_ipv6", "ipam", "driver_opts")
    if network.peek().read_flag("enable_ipv6"):
        network.notes.add_difference(network.path_of("enable_ipv6"), "containers have IPv4 only", "For IPv6, use a site")
    for option in network.peek().read_pairs("driver_opts"):
        if option not in ("parent", PORT_ADDRESS_OPTION) and not option.endswith(".bridge.name"):
            place = (*network.path_of("driver_opts"), option)
            network.notes.add_difference(place, "all containers on a Pi share one bridge", "This option has no effect")


def _peek_networks(document: Document, variables: Mapping[str, str]) -> dict[str, Section]:
    top = Section(ConversionNotes(document, variables), {"networks": document.content.get("networks")})
    return top.read_sections("networks")


def find_port_address(service: str, stack: Stack) -> str:
    """Return the host's address that a network of the service sets for ports without one, or ""."""
    services = stack.notes.document.content["services"]
    keys = services.get(service) if isinstance(services, dict) else None
    joined = (keys.get("networks") if isinstance(keys, dict) else None) or ["default"]
    networks = (
        network
        for key, network in _peek_networks(stack.notes.document, stack.notes.variables).items()
        if isinstance(joined, list | dict) and key in joined
    )
    return next(filter(None, (network.read_pairs("driver_opts").get(PORT_ADDRESS_OPTION) for network in networks)), "")


def _read_declared_networks(top: Section, stack: Stack) -> tuple[dict[str, str], set[str], set[str]]:
    """Read the top-level `networks` into `stack`. Return Docker's name for each key, the keys with macvlan or ipvlan, and
    the external ones."""
    docker_names = {"default": f"{stack.project}_default"}
    lan_networks = set[str]()
    external_networks = set[str]()
    for key, network in top.read_sections("networks").items():
        is_external = network.is_section("external") or network.read_flag("external")
        legacy_name = network.read_section("external").read_text("name") if network.is_section("external") else ""
        docker_names[key] = network.read_text("name") or legacy_name or (key if is_external else f"{stack.project}_{key}")
        stack.networks.add(docker_names[key])
        external_networks.update([key] if is_external else [])
        if is_external and not stack.target.neighbours and not stack.target.is_app:
            fix = "Give both the same floating address, or use the other app's address and port instead"
            stack.notes.add_unsupported(network.path, "container names from other Compose files do not resolve", fix)
        if (driver := network.read_text("driver")) in LAN_DRIVERS:
            problem = "containers do not get their own LAN addresses"
            lan_networks.add(key)
            stack.notes.add_unsupported(network.path_of("driver"), problem, "Use the floating address")
        elif driver not in (None, "bridge", "overlay", "default"):
            problem = f"picluster does not support the network driver {driver}"
            stack.notes.add_unsupported(network.path_of("driver"), problem, "It is now an ordinary network")
        if network.read_flag("internal") and stack.target.is_app:
            stack.internal_networks.add(docker_names[key])
        elif network.read_flag("internal"):
            stack.notes.add_unsupported(
                network.path_of("internal"),
                "the containers can reach the internet",
                "If that is acceptable, remove the internal key",
            )
        _note_network_options(network)
    return docker_names, lan_networks, external_networks


def map_host_addresses(stack: Stack) -> dict[tuple[str, str], str]:
    """Return the address of each container of the Compose file, by each pair of its networks and host names."""
    return {
        (network, alias): address
        for name, address in stack.container_addresses.items()
        for network in sorted(stack.networks_by_service[name])
        for alias in stack.aliases[name]
    }


def list_docker_names(stack: Stack) -> dict[tuple[str, str], str]:
    """Return the address of each container, by network and by the name that Compose generates, such as `notes-app-1`."""
    return {
        (network, f"{normalize_project_name(stack.project)}-{name}-1"): address
        for name, address in stack.container_addresses.items()
        for network in sorted(stack.networks_by_service[name])
    }


def list_published_hosts(services: Mapping[str, ServiceDraft], stack: Stack) -> Iterator[tuple[str, str]]:
    """Yield the networks and host names of the containers that publish a port under its own number.

    NAME:PORT can then lead to the floating address instead of the container.
    """
    for name, aliases in stack.aliases.items():
        if any(port.number == port.inside for port in services[name].ports):
            yield from product(sorted(stack.networks_by_service[name]), aliases)


def join_networks(services: Mapping[str, ServiceDraft], stack: Stack) -> None:
    """Put each container with `network_mode: service:NAME` into that service's network.

    It then has that one's ports, addresses and names, so ports or network settings of its own are a mistake.
    """
    for name, owner in stack.network_owners.items():
        draft = services[name]
        place = ("services", name, "network_mode")
        has_settings = draft.network != Network(hostname=draft.network.hostname)
        draft.network = replace(draft.network, mode=NetworkMode.CONTAINER, owner=services[owner].name)
        if draft.ports or has_settings:
            stack.notes.add_mistake(
                place, "it has ports or network settings, but no network of its own", f"Move them to {owner}"
            )


def _list_address_settings(draft: ServiceDraft) -> dict[KeyPath, str]:
    """Return the settings in which a container may have addresses, by their keys below the service."""
    return {
        **{("environment", name): value for name, value in draft.environment.items()},
        ("command",): " ".join(draft.container.command),
        ("dns",): " ".join(draft.network.dns_servers),
        ("extra_hosts",): " ".join(host.address for host in draft.network.hosts),
    }


def note_docker_addresses(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Note each address of a network's `ipam` that is no container's, and so not translated: mostly the gateway.

    In `dns` and `extra_hosts`, Docker's default networks count too, unless the home's network has the address.
    """
    subnets = []
    for network in (
        network
        for network in _peek_networks(stack.notes.document, stack.notes.variables).values()
        if network.read_text("driver") not in LAN_DRIVERS
    ):
        for pool in (pool for pool in network.read_section("ipam").read_entries("config") if isinstance(pool, Section)):
            with suppress(ValueError):  # it is for IPv6
                subnets.append(IPv4Network(pool.read_text("subnet") or "", strict=False))
    for place, text in _list_address_settings(draft).items():
        for address in ANY_ADDRESS.findall(text):
            is_default = place[0] in ("dns", "extra_hosts") and DOCKER_ADDRESS.match(address)
            is_kept = _is_in_networks(address, filter(None, (IPv4Network(CONTAINERS), stack.target.home)))
            if (is_default or _is_in_networks(address, subnets)) and not is_kept and address not in stack.new_addresses:
                section.notes.add_difference((*section.path, *place), f"{address} is in a Docker network", NEW_NETWORK)


def add_hosts(name: str, section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Give the container its fixed address, if it has one, and then the host names of all containers that it can reach.

    A container with no network, or only internal ones, is marked so in the draft, and loses its ports with a note. The names
    go into `draft.peers`; a container without a fixed address gets none.
    """
    networks = stack.networks_by_service.get(name, frozenset())
    if section.read_text("network_mode") == "none":
        draft.network = replace(draft.network, mode=NetworkMode.NONE)
    elif networks and networks <= stack.internal_networks:
        draft.network = replace(draft.network, is_internal=True)
    if draft.ports and (draft.network.mode is NetworkMode.NONE or draft.network.is_internal):
        problem = "the container has no network, or only internal ones, so its ports are closed, as with Docker"
        section.notes.add_difference(section.path_of("ports"), problem, "Add a network that is not internal")
        draft.ports.clear()
    if name not in stack.container_addresses:
        return
    draft.network = replace(draft.network, address=stack.container_addresses[name])
    draft.networks = networks | {ANY_NETWORK} if stack.networks else networks
    add_peers(draft, map_host_addresses(stack))
    add_peers(draft, stack.target.neighbours)
    texts = " ".join((*draft.environment.values(), *draft.passwords.values(), *draft.container.command))
    add_docker_names(draft, list_docker_names(stack), texts)
    if not stack.target.is_app:
        draft.implied_peers.clear()  # the owner edits the sections of an import
    for link in section.read_texts("links"):
        other, _, alias = link.partition(":")
        if other in stack.container_addresses:
            draft.peers[alias or other] = stack.container_addresses[other]
    if stack.is_solitary:
        draft.implied_peers.update(draft.peers)
        draft.network = replace(draft.network, is_address_implied=True)


def add_peers(draft: ServiceDraft, addresses: Mapping[tuple[str, str], str]) -> None:
    """Add the hosts that are in the container's networks. A name that it knows already keeps its address.

    `addresses` has IP addresses by network and host name.
    """
    draft.peers = {
        host: address for (network, host), address in addresses.items() if network in draft.networks
    } | draft.peers


def add_docker_names(draft: ServiceDraft, addresses: Mapping[tuple[str, str], str], texts: str = "") -> None:
    """Add names such as `notes-app-1` to the hosts that the container knows, if they are in its networks.

    Only those that occur in `texts` count for the container's version. The others are marked in `draft.implied_peers`. Names
    already in `draft.peers` stay as they are.
    """
    for (network, host), address in addresses.items():
        if network in draft.networks and host not in draft.peers:
            draft.peers[host] = address
            if host not in texts:
                draft.implied_peers.add(host)
