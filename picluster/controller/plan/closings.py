"""What the packet rules and the reverse proxy close, for the plan to name."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from picluster.agent.install.closings import Closing
from picluster.controller.plan.recipe_ports import list_recipe_closings
from picluster.core.model.inventory import Inventory, Node, Role
from picluster.core.model.services import Service
from picluster.inventory.toml.editor import format_toml_key
from picluster.services.firewall.address_owners import find_exclusive_ports
from picluster.services.old_addresses.limits import list_limited_ports
from picluster.services.old_addresses.section import KEY
from picluster.sites.guarded_ports import list_guarded_ports
from picluster.sites.settings import Sites


def list_closings(inventory: Inventory, node: Node) -> Iterator[Closing]:
    if node.role is Role.MEMBER:
        yield from _list_site_closings(inventory)
        yield from _list_address_closings(inventory)
        yield from list_recipe_closings(inventory)


def _list_site_closings(inventory: Inventory) -> Iterator[Closing]:
    sites = inventory.setting(Sites)
    for site in (site for site in (sites.sites if sites else ()) if site.is_https_implied):
        effect = f"now redirects to {site.url} before it asks for the password. To keep plain HTTP, set https_only = false"
        yield Closing(f"the site {site.key}", effect, partial(_had_plain_site, site.key))
    for site, restriction in list_guarded_ports(inventory):
        service = restriction.service
        private = service.container.door_ports if service.container else ()
        for number in dict.fromkeys(ports.number for ports in restriction.ports if ports.number not in private):
            section = format_toml_key(("sites", site.key))
            effect = f"is now open only to the Pis and to linked apps. To keep it open, set open_port = true in [{section}]"
            yield Closing(f"port {number} of {service.name}", effect, partial(_had_open_port, service, number))


def _list_address_closings(inventory: Inventory) -> Iterator[Closing]:
    for passed, restriction in list_limited_ports(inventory):
        section = format_toml_key((KEY, passed.old_address, "ports"))
        senders = ", ".join(("the Pis", *restriction.networks))
        effect = f"is now open only to {senders}, as at {passed.old_address}. To admit others, list them in [{section}]"
        subject = f"port {passed.format_key()} of {passed.app} at {passed.new_address}"
        yield Closing(subject, effect, partial(_had_open_port, restriction.service, passed.numbers[0]))
    for floating in inventory.configuration.addresses:
        if find_exclusive_ports(inventory, floating).is_all:
            service = inventory.services_of(floating.name)[0]
            effect = f"now leads only to {service.app_name}. Reach the Pi's other programs, except SSH, at its own address"
            yield Closing(f"the address {floating.address}", effect, partial(_had_address, str(floating.address)))


def _had_plain_site(key: str, earlier: Inventory) -> bool:
    sites = earlier.setting(Sites)
    return any(site.key == key and (site.is_https_implied or not site.https_only) for site in (sites.sites if sites else ()))


def _had_open_port(service: Service, number: int, earlier: Inventory) -> bool:
    versions = (one for one in earlier.services if one.name == service.name and not one.is_held)
    return any(not (one.container and number in one.container.door_ports) for one in versions)


def _had_address(address: str, earlier: Inventory) -> bool:
    names = (floating.name for floating in earlier.configuration.addresses if str(floating.address) == address)
    return any(not service.is_held for name in names for service in earlier.services_of(name))
