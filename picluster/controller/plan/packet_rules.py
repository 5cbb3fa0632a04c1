"""Derives all packet rules of a node, except those of the gate."""

from __future__ import annotations

from picluster.controller.plan.recipe_ports import list_recipe_rules
from picluster.core.model.inventory import Inventory
from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.services.firewall.address_owners import list_owner_rules
from picluster.services.firewall.containers import list_container_rules
from picluster.services.firewall.restrictions import Tunnel, list_restriction_rules
from picluster.services.firewall.service_files import list_service_file_rules
from picluster.services.links.packet_rules import list_link_rules
from picluster.services.old_addresses.packet_rules import list_old_address_rules, list_reverse_proxy_rules
from picluster.sites.guarded_ports import list_restrictions
from picluster.sites.name_redirects import list_redirect_rules
from picluster.sites.taken_ports import runs_reverse_proxy
from picluster.sites.vpn.packet_rules import list_vpn_rules
from picluster.sites.vpn.service import INTERFACE, find_vpn_service


def derive_packet_rules(context: NodeContext) -> str:
    """Return the text of the node's file (`picluster.runtime.rules.rule_file`). It is empty if there is no rule."""
    inventory = context.inventory
    services = list_planned_services(inventory, context.node)
    files = context.material.service_files
    lines = (
        *list_container_rules(services),
        *list_owner_rules(inventory, services),
        *list_restriction_rules(inventory, context.node, services, list_restrictions(inventory), _find_tunnel(inventory)),
        *list_recipe_rules(inventory, context.node, services),
        *list_link_rules(inventory, services),
        *list_old_address_rules(inventory, context.node),
        *(list_reverse_proxy_rules(inventory, context.node) if runs_reverse_proxy(context) else ()),
        *list_redirect_rules(inventory, services),
        *list_vpn_rules(inventory, services, files),
        *list_service_file_rules(services, files),
    )
    return "".join(f"{line}\n" for line in lines)


def _find_tunnel(inventory: Inventory) -> Tunnel | None:
    service = find_vpn_service(inventory)
    floating = inventory.configuration.find_address(service.address or "") if service else None
    return Tunnel(INTERFACE, str(floating.address), len(inventory.services_of(floating.name)) > 1) if floating else None
