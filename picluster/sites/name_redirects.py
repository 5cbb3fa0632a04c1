"""The packet rules that make `http://wiki.local/` open an app that has another port than 80.

They pass port 80 of the app's address to the status page's server, which redirects to the app's own port
(`picluster.monitoring.web.routes`). So the app is reached in no new way. At its own address, HAProxy redirects.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.home_network import PRIVATE_NETWORKS
from picluster.core.local_names import LocalNames
from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.model.services import RunMode, Service, slice_of
from picluster.runtime.rules.rule_file import GROUP, Table, format_set
from picluster.services.firewall.address_owners import Ports, is_in_node_network, list_declared_ports
from picluster.sites.local_names import HTTP, find_page_port

NAMES = Table("ip picluster_names")
HOOKS = {"redirect_80": "nat hook prerouting priority -90"}
"""After the published ports of Podman and Docker, at -100: the first translation counts."""
NEEDS_GROUPS = 'comment "only with socket cgroupv2"'
"""A kernel that cannot match control groups gets no rule with these words (`picluster.runtime.system.firewall`)."""


def list_redirect_rules(inventory: Inventory, services: Sequence[Service]) -> Iterator[str]:
    """`services` are those of the node."""
    setting = inventory.setting(LocalNames)
    named = {local.address for local in (setting.names if setting else ()) if local.app and local.port}
    subnet = inventory.subnet
    clients = [subnet] if subnet and subnet.version == 4 else [one for one in PRIVATE_NETWORKS if one.version == 4]
    rules = []
    for floating in inventory.configuration.addresses:
        own = [service for service in services if service.address == floating.name]
        is_wanted = own and str(floating.address) in named and _is_port_80_unused(inventory, floating)
        if is_wanted and (port := find_page_port(inventory, floating.name)):
            request = f"ip daddr {floating.address} tcp dport {HTTP}"
            # An app in the node's network may listen there itself, also a version that a rollback has brought back.
            rules += [NAMES.rule("redirect_80", f"{request} {GROUP} accept", f"slice {slice_of(one.name)}") for one in own]
            source = f'ip saddr {format_set(clients)} iifname != "podman*" fib daddr type local'
            redirect = f"{request} {source} dnat to {floating.address}:{port}"
            if any(map(is_in_node_network, own)):
                rules.append(NAMES.rule("redirect_80", f"{redirect} {NEEDS_GROUPS}", "slices -"))
            else:
                rules.append(NAMES.rule("redirect_80", redirect))
    if rules:
        yield from (*NAMES.declare(HOOKS), *rules)


def _is_port_80_unused(inventory: Inventory, floating: FloatingAddress) -> bool:
    """Only the sockets of a container that runs once are known to be in its slice."""
    services = inventory.services_of(floating.name)
    is_unknown = any(is_in_node_network(one) and not (one.container and one.run is RunMode.ONCE) for one in services)
    if floating.address.version != 4 or floating.was or floating.leads_to_sites or is_unknown:
        return False
    return not Ports(list_declared_ports(services)).include("tcp", HTTP)
