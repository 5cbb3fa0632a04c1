"""The packet rules for the ports of recipes that have no login, and what a plan says about them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from ipaddress import ip_network

from picluster.agent.install.closings import Closing
from picluster.apps.recipes.inventory import KEY, Audience, ClosedPort, ClosedPorts
from picluster.core.home_network import PRIVATE_NETWORKS
from picluster.core.model.inventory import Inventory, IPAddress, Node, Role
from picluster.core.model.services import RunMode, Service, slice_of
from picluster.errors import PiclusterError
from picluster.monitoring.web.settings import Http
from picluster.runtime.rules.rule_file import GROUP, Table, format_set, list_refusal_rules
from picluster.services.firewall.address_owners import format_destination
from picluster.services.firewall.restrictions import FAMILIES
from picluster.sites.settings import Site, Sites
from picluster.sites.vpn.service import INTERFACE, find_vpn_service

RECIPES = Table("inet picluster_recipes")
HOOKS = {
    "arriving": "filter hook prerouting priority -150",
    "incoming": "filter hook input priority 0",
    "leaving": "filter hook output priority 0",
}
NEIGHBOURS_PREFIX = {4: 24, 6: 64}
"""The size of the home's network if the inventory names none."""
EFFECTS = {
    Audience.HOME: "now answers only private networks and the home's own",
    Audience.NODES: "(NFS) is now closed to containers and VPN devices",
    Audience.OWN_NODE: "is now closed, since its page has no token. To add one, run picluster services renew zigbee2mqtt",
}
PAGE_EFFECT = (
    "now answers only private and on-link clients, at addresses and under the home's names. "
    "To admit others, set clients or names in [http]"
)


def list_recipe_rules(inventory: Inventory, node: Node, services: Sequence[Service]) -> Iterator[str]:
    """`services` are those of the node."""
    rules: list[str] = []
    for port, service, address in _list_closed_ports(inventory) if node.role is Role.MEMBER else ():
        if port.audience is Audience.NODES and address:
            rules += _list_rules_for_nodes(inventory, services, f"{format_destination(address)} tcp dport {port.number}")
        elif port.audience is Audience.HOME and service in services:
            rules += _list_rules_for_home(inventory, port)
        elif port.audience is Audience.OWN_NODE and service in services and address:
            selector = f"iif != lo tcp dport {port.number}"
            rules.append(RECIPES.rule("arriving", f"{selector} {format_destination(address)} goto refuse"))
            rules.append(RECIPES.rule("incoming", f"{selector} {GROUP} goto refuse", f"slice {slice_of(service.name)}"))
    if rules:
        yield from (*RECIPES.declare(HOOKS), *list_refusal_rules(RECIPES), *rules)


def _list_closed_ports(inventory: Inventory) -> Iterator[tuple[ClosedPort, Service, IPAddress | None]]:
    """A page behind a site is left out: the site's access rule protects it, and the proxy has to get in."""
    closed = inventory.setting(ClosedPorts)
    services = {service.name: service for service in inventory.services}
    # The first question to a node is made from the inventory without its services.
    for port in (port for port in (closed.ports if closed else ()) if port.service in services):
        floating = inventory.configuration.find_address(services[port.service].address or "")
        if not (port.audience is Audience.OWN_NODE and _list_sites(inventory, port)):
            yield port, services[port.service], floating.address if floating else None


def _list_sites(inventory: Inventory, port: ClosedPort) -> list[Site]:
    sites = inventory.setting(Sites)
    return [site for site in (sites.sites if sites else ()) if (site.service, site.port) == (port.service, port.number)]


def _list_rules_for_nodes(inventory: Inventory, services: Sequence[Service], place: str) -> Iterator[str]:
    """Containers and VPN devices leave their node with one of its addresses, so each node judges what it passes on."""
    yield RECIPES.rule("arriving", f"{place} fib daddr type != local goto refuse")
    yield RECIPES.rule("arriving", f'{place} iifname "{INTERFACE}" goto refuse')
    yield RECIPES.rule("arriving", f'{place} iifname "podman*" goto refuse')
    vpn = find_vpn_service(inventory)
    floating = inventory.configuration.find_address(vpn.address or "") if vpn else None
    if floating and len(inventory.services_of(floating.name)) == 1 and place.startswith("ip "):
        # A node that has missed an `up` still passes the devices on.
        yield RECIPES.rule("arriving", f"{place} ip saddr {floating.address} goto refuse")
    for service in services:
        if service.container and service.container.uses_host_network and service.run is RunMode.ONCE:
            yield RECIPES.rule("leaving", f"{place} {GROUP} goto refuse", f"slice {slice_of(service.name)}")


def _list_rules_for_home(inventory: Inventory, port: ClosedPort) -> Iterator[str]:
    addresses = (floating.address for floating in inventory.configuration.addresses)
    near = [ip_network((address, NEIGHBOURS_PREFIX[address.version]), strict=False) for address in addresses]
    homes = dict.fromkeys([inventory.subnet] if inventory.subnet else near)
    for version, family in FAMILIES.items():
        private = format_set(network for network in PRIVATE_NETWORKS if network.version == version)
        senders = f"{family} saddr != {private}"
        senders += "".join(f" {family} saddr != {home}" for home in homes if home.version == version)
        selector = f"meta l4proto {{ tcp, udp }} th dport {port.number} ct direction original"
        yield RECIPES.rule("incoming", f"iif != lo {selector} {senders} goto refuse")


def list_recipe_closings(inventory: Inventory) -> Iterator[Closing]:
    if inventory.setting(Http):
        yield Closing("the status page", PAGE_EFFECT, lambda earlier: earlier.setting(Http) is not None)
    for port, service, _ in _list_closed_ports(inventory):
        effect = f"{EFFECTS[port.audience]}. To keep it open, set {KEY} = true in [services.{service.name}]"
        yield Closing(f"port {port.number} of {service.name}", effect, partial(_had_service, service.name))


def _had_service(name: str, earlier: Inventory) -> bool:
    return any(service.name == name for service in earlier.services)


def refuse_sites_without_login(inventory: Inventory) -> None:
    """Raise PiclusterError if a site would lead everybody to a page that no packet rule can therefore close."""
    closed = inventory.setting(ClosedPorts)
    for port in (port for port in (closed.ports if closed else ()) if port.audience is Audience.OWN_NODE):
        for site in (site for site in _list_sites(inventory, port) if not site.is_guarded):
            raise PiclusterError(
                f"nothing was done, because the site {site.key} lets every device use {port.service} without a login. "
                f"To give it a token, run: picluster services renew {port.service}. "
                f"To keep it open, set {KEY} = true in [services.{port.service}]"
            )
