"""Derives all packet rules of a node, except those of the gate."""

from __future__ import annotations

from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.services.firewall.address_owners import list_owner_rules
from picluster.services.firewall.containers import list_container_rules
from picluster.services.firewall.service_files import list_service_file_rules
from picluster.services.links.packet_rules import list_link_rules
from picluster.services.old_addresses.packet_rules import list_old_address_rules, list_reverse_proxy_rules
from picluster.sites.taken_ports import runs_reverse_proxy
from picluster.sites.vpn.packet_rules import list_vpn_rules


def derive_packet_rules(context: NodeContext) -> str:
    """Return the text of the node's file (`picluster.services.firewall.rule_file`). It is empty if there is no rule."""
    inventory = context.inventory
    services = list_planned_services(inventory, context.node)
    files = context.material.service_files
    lines = (
        *list_container_rules(services),
        *list_owner_rules(inventory, services),
        *list_link_rules(inventory, services),
        *list_old_address_rules(inventory, context.node),
        *(list_reverse_proxy_rules(inventory, context.node) if runs_reverse_proxy(context) else ()),
        *list_vpn_rules(inventory, services, files),
        *list_service_file_rules(services, files),
    )
    return "".join(f"{line}\n" for line in lines)
