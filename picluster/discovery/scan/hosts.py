"""Puts the machines of the network together from mDNS services and the neighbour table, and tells which of them are Pis.

A Pi is recognised by the first half of its MAC, which the IEEE assigned to Raspberry Pi; behind a USB Ethernet adapter it
has another one. So the MAC is only a hint, and so is everything that mDNS announces: text is checked so that it can be
printed on a terminal, and a person decides.

Records with the same name, address or MAC belong to one machine, unless their serial numbers differ: those are two boards.
"""

from __future__ import annotations

import enum
import ipaddress
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import DiscoveredAgent, MdnsService, Neighbour
from picluster.discovery.fresh_card import FRESH_KIND, FreshCard, read_card, sanitize_model, sanitize_serial
from picluster.discovery.records import SERVICE_TYPE, decode_text, parse_agent_records

AGENT = SERVICE_TYPE.removesuffix(".local.")
KINDS = ("_workstation._tcp", "_ssh._tcp", FRESH_KIND, AGENT)
"""Service types of a fresh Raspberry Pi OS (avahi, `publish-workstation`), of machines that announce SSH, of cards that
picluster has written, and of agents."""
DEFAULT_NAMES = ("raspberrypi", *(f"raspberrypi-{number}" for number in range(2, 10)))
"""Default host names of Pis; avahi numbers the second and further ones. They are looked up by name, since a Pi may announce
nothing but its name."""
PI_MAC_PREFIXES = (
    *("28:cd:c1", "2c:cf:67", "88:a2:9e", "98:fe:54", "b8:27:eb", "d8:3a:dd", "dc:a6:32", "e4:5f:01"),
    *("f0:40:af:9", "8c:1f:64:34:a"),
)
"""Beginnings of MACs in Raspberry Pi's blocks of the IEEE registries MA-L, MA-M and MA-S."""
LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
MAC = re.compile(r"\[((?:[0-9a-f]{2}:){5}[0-9a-f]{2})\]$", re.IGNORECASE)
"""How the name of avahi's workstation service ends."""
MODEL = "Raspberry Pi"


class Affiliation(enum.Enum):
    """How a machine belongs to a cluster."""

    OURS = "ours"
    """An agent of this cluster runs on it."""
    CARD = "card"
    """The machine's card was written for this cluster, and it runs no agent yet."""
    FRESH = "fresh"
    """The machine runs no agent, and picluster did not write its card."""
    FOREIGN = "foreign"
    """An agent of another cluster runs on it, or its card was written for one."""


@frozen_dataclass
class Host:
    """One machine. Unknown values are empty."""

    name: str = ""
    """The host name without `.local`, such as `pi1`."""
    addresses: tuple[str, ...] = ()
    mac: str = ""
    """The first MAC that was found; a Pi with cable and Wi-Fi has two."""
    model: str = ""
    serial: str = ""
    agent: DiscoveredAgent | None = None
    card: FreshCard | None = None
    """What the card announces, if picluster has written it."""
    announced: bool = False
    """Whether it was found by mDNS, and not only in the neighbour table."""

    @property
    def address(self) -> str:
        """The first IPv4 address, or else the first address."""
        return next((host for host in self.addresses if "." in host), next(iter(self.addresses), ""))


def is_pi(host: Host) -> bool:
    """Return whether the machine seems to be a Raspberry Pi, by its card, its model, a default host name or its MAC."""
    is_announced_as_pi = host.card is not None or host.model.startswith(MODEL) or host.name in DEFAULT_NAMES
    return is_announced_as_pi or host.mac.startswith(PI_MAC_PREFIXES)


def find_affiliation(host: Host, cluster: str) -> Affiliation:
    """Return whether the machine is a member or a fresh card of `cluster`, belongs to another cluster, or to none. `cluster`
    is empty without an inventory."""
    if host.agent is not None:
        return Affiliation.OURS if host.agent.cluster == cluster else Affiliation.FOREIGN
    if host.card is not None:
        return Affiliation.CARD if host.card.cluster == cluster else Affiliation.FOREIGN
    return Affiliation.FRESH


def merge_into_hosts(services: Iterable[MdnsService], neighbours: Sequence[Neighbour]) -> tuple[Host, ...]:
    """Merge mDNS services and the neighbour table into one entry for each machine, sorted by name. A machine that only the
    neighbour table has is included if it is a Pi."""
    records = list(_drop_shared_addresses(list(filter(None, map(_parse_service, services)))))
    hosts: list[Host] = []
    for host in records:
        merged = host
        for other in [earlier for earlier in hosts if _is_same_machine(earlier, host)]:
            hosts.remove(other)
            merged = _merge_hosts(other, merged)
        hosts.append(merged)
    macs = {str(neighbour.address): neighbour.mac for neighbour in neighbours}
    hosts = [replace(host, mac=host.mac or _find_mac(macs, host.addresses)) for host in hosts]
    # A further address of a machine, such as a floating one, has one of its MACs. With cable and Wi-Fi it has two.
    known_macs = {mac for record in records for mac in (record.mac, *map(macs.get, record.addresses))}
    silent_hosts = (
        Host(addresses=tuple(address for address in macs if macs[address] == mac), mac=mac)
        for mac in set(macs.values()) - known_macs
    )
    hosts += [host for host in silent_hosts if is_pi(host)]
    return tuple(sorted(hosts, key=lambda host: (not host.name, host.name, host.addresses)))


def _drop_shared_addresses(hosts: Sequence[Host]) -> Iterator[Host]:
    """Yield the hosts, removing the addresses that several nodes announce from each agent that also has an IPv4 address of
    its own.

    Such an address, like that of a bridge for containers, would join all Pis into one machine.
    """
    nodes_by_address: dict[str, set[tuple[str, str]]] = defaultdict(set)
    for host in hosts:
        if host.agent is not None:
            for address in host.addresses:
                nodes_by_address[address].add((host.agent.cluster, host.agent.node))
    for host in hosts:
        own_addresses = tuple(address for address in host.addresses if len(nodes_by_address[address]) <= 1)
        if host.agent is not None and any("." in address for address in own_addresses):
            yield replace(host, addresses=own_addresses)
        else:
            yield host


def _parse_service(service: MdnsService) -> Host | None:
    """Return the machine that an mDNS service describes; None if the service is invalid or belongs to an observer."""
    addresses = tuple(dict.fromkeys(filter(_is_usable_address, service.addresses)))
    if service.kind == AGENT:
        agent = parse_agent_records(service.text, service.port, addresses)
        # An observer can run on any machine, and its host name is made up for one run.
        if agent is None or agent.role is Role.OBSERVER:
            return None
        return Host("", addresses, "", *_read_model_and_serial(service), agent=agent, announced=True)
    name = service.host.lower().removesuffix(".local")
    if not LABEL.fullmatch(name):
        return None
    if service.kind == FRESH_KIND:
        card = read_card(service.text)
        model_and_serial = ("", "") if card is None else (card.model, card.serial)
        return Host(name, addresses, "", *model_and_serial, card=card, announced=True)
    mac = MAC.search(service.instance)
    return Host(name, addresses, mac[1].lower() if mac else "", *_read_model_and_serial(service), announced=True)


def _read_model_and_serial(service: MdnsService) -> tuple[str, str]:
    pairs = decode_text(service.text) or {}
    return sanitize_model(pairs.get("model", "")), sanitize_serial(pairs.get("serial", ""))


def _is_usable_address(host: str) -> bool:
    """Return whether the text is an IP address that is not loopback, link-local, multicast or unspecified."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    return not (address.is_loopback or address.is_link_local or address.is_multicast or address.is_unspecified)


def _is_same_machine(first: Host, second: Host) -> bool:
    """Return whether two records describe one machine: their serial numbers do not conflict, and their names are equal or,
    if one has none, they share an address."""
    if "" not in (first.serial, second.serial) and first.serial != second.serial:
        return False
    if "" not in (first.name, second.name):
        return first.name == second.name
    return not set(first.addresses).isdisjoint(second.addresses)


def _merge_hosts(first: Host, second: Host) -> Host:
    """Combine two records of one machine, with the addresses of both. Where both have a value, the first record wins."""
    return Host(
        name=first.name or second.name,
        addresses=tuple(dict.fromkeys((*first.addresses, *second.addresses))),
        mac=first.mac or second.mac,
        model=first.model or second.model,
        serial=first.serial or second.serial,
        agent=first.agent or second.agent,
        card=first.card or second.card,
        announced=first.announced or second.announced,
    )


def _find_mac(macs_by_address: dict[str, str], addresses: Iterable[str]) -> str:
    """Return the MAC of the first of these addresses that has one, or an empty string."""
    return next((macs_by_address[address] for address in addresses if address in macs_by_address), "")
