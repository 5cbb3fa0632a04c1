"""Makes http://pi.hole/admin/ open Pi-hole's page, which has another port than 80 so that the reverse proxy can have that.

Where the reverse proxy answers at Pi-hole's address, it forwards the name. Elsewhere the kernel changes the port (man 8
nft).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.core.model.inventory import Inventory, IPAddress
from picluster.core.model.services import Service
from picluster.sites.settings import HTTP_PORTS, Sites

NAME = "pi.hole"
HTTP = HTTP_PORTS[0]
RULES = "/etc/pihole-page.nft"
"""The file with the nftables rules, which the unit of the recipe loads."""
TABLE = """\
table inet pihole_page {{
    chain incoming {{
        type nat hook prerouting priority -100
        {family} daddr {address} tcp dport {http} dnat {family} to {host}:{port}
    }}
}}
"""
DELETE_TABLE = "table inet pihole_page\ndelete table inet pihole_page\n"


def list_pihole_pages(inventory: Inventory) -> Iterator[tuple[Service, IPAddress, int]]:
    """Yield (service, floating address, web port) for each Pi-hole that answers `pi.hole` with its floating address.

    A Pi-hole whose page is at port 80 is left out.
    """
    for service in inventory.services:
        floating = inventory.configuration.find_address(service.address) if service.address else None
        if service.container and floating:
            variables = dict(service.container.environment)
            port = variables.get("FTLCONF_webserver_port", "")
            reply_address = variables.get(f"FTLCONF_dns_reply_host_IPv{floating.address.version}")
            if reply_address == str(floating.address) and port.isascii() and port.isdecimal() and int(port) != HTTP:
                yield service, floating.address, int(port)


def add_pihole_page_rules(inventory: Inventory) -> Inventory:
    """Return the inventory with nftables rules that redirect port 80 of each Pi-hole's address to its web page.

    There is no redirection if the reverse proxy or a service uses port 80 at that address.
    """
    sites = inventory.setting(Sites)
    changed_services = {}
    for service, address, port in list_pihole_pages(inventory):
        services_at_address = (other for other in inventory.services if other.address == service.address)
        is_taken = (sites and sites.address == service.address) or any(
            HTTP in other.tcp_ports for other in services_at_address
        )
        family, host = ("ip6", f"[{address}]") if address.version == 6 else ("ip", address)
        table = "" if is_taken else TABLE.format(family=family, address=address, http=HTTP, host=host, port=port)
        changed_services[service.name] = replace(service, made_files=(*service.made_files, (RULES, DELETE_TABLE + table)))
    return replace(inventory, services=tuple(changed_services.get(service.name, service) for service in inventory.services))
