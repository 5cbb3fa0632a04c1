"""Finds the ports that would lead around a site's access rule, and the apps that may use them all the same."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.containers import PortRange
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.services.firewall.address_owners import Ports
from picluster.services.firewall.restrictions import Restriction
from picluster.services.links.calls import list_links
from picluster.services.links.peers import find_held_address, get_links, get_network, list_peers
from picluster.services.old_addresses.limits import list_limited_ports
from picluster.sites.pihole_page import HTTP, RULES, list_pihole_pages
from picluster.sites.settings import Site, Sites


def list_restrictions(inventory: Inventory) -> list[Restriction]:
    """Return all ports that are not open to everyone: behind an access rule, or with the sources of an old firewall."""
    return [restriction for _, restriction in (*list_guarded_ports(inventory), *list_limited_ports(inventory))]


def is_restricted(inventory: Inventory, service: Service, number: int) -> bool:
    """Tell whether this TCP port of the service is among them."""
    restrictions = (one for one in list_restrictions(inventory) if one.service.name == service.name)
    return any(Ports(one.ports).include("tcp", number) for one in restrictions)


def list_guarded_ports(inventory: Inventory) -> Iterator[tuple[Site, Restriction]]:
    """Yield the restriction of each such port, with one of its sites."""
    sites = inventory.setting(Sites)
    guards = {(site.service, site.port): site for site in (sites.sites if sites else ()) if site.closes_port}
    if not guards:
        return
    links = {(link.caller.name, link.callee.name) for link in list_links(inventory)}
    links |= {(one.name, peer.service.name) for one in inventory.services for peer in list_peers(inventory, one)}
    for service in inventory.services:
        for site in (site for site in guards.values() if site.service == service.name):
            ports = tuple(dict.fromkeys(_list_ways_in(inventory, service, site.port)))
            address = find_held_address(inventory, service)
            places = {(address, one.number) for one in ports}
            apps = (
                caller
                for caller in inventory.services
                if (caller.name, service.name) in links
                or (caller.address or caller.name) == (service.address or service.name)
                or not places.isdisjoint(get_links(caller).calls)
            )
            yield site, Restriction(service, ports, tuple(apps))


def _list_ways_in(inventory: Inventory, service: Service, number: int) -> Iterator[PortRange]:
    """Yield the site's port, and each other one that leads to the same port of the program."""
    ranges = [PortRange(port.number, port.inside, 1, port.protocol, port.at) for port in service.ports]
    ranges += [one for one in get_network(service).unmanaged_ports if one.number and not one.is_loopback]
    ranges = [one for one in ranges if one.protocol == "tcp"]
    inside = next((one.inside + number - one.number for one in ranges if 0 <= number - one.number < one.count), None)
    if inside is None:
        yield PortRange(number, number)
        inside = number
    for one in (one for one in ranges if 0 <= inside - one.inside < one.count):
        yield PortRange(one.number + inside - one.inside, inside, at=one.at)
    for pihole, address, port in list_pihole_pages(inventory):
        if pihole is service and port == number and "dnat" in dict(service.made_files).get(RULES, ""):
            yield PortRange(HTTP, inside, at=str(address))
