"""The packet rules of a node with the VPN: those of its service, and the limits for its devices."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.model.text_encoding import decode
from picluster.provision.node_context import SourceFile
from picluster.runtime.rules.rule_file import Table, pass_forward_filters
from picluster.sites.vpn.service import INTERFACE, RULES, TEMPLATE, find_vpn_service

VPN = Table("ip picluster_vpn")
LIMIT = Table("ip picluster_vpn_limit")
FROM_DEVICES = f'iifname "{INTERFACE}"'
CHAIN = re.compile(r"^    chain (\w+) \{\n +type ([^;]+);\n(.*?)^    \}", re.MULTILINE | re.DOTALL)


def list_vpn_rules(inventory: Inventory, services: Sequence[Service], files: Mapping[str, SourceFile]) -> Iterator[str]:
    """`services` are those of the node, and `files` has the content of theirs."""
    service = find_vpn_service(inventory)
    if service is None or service not in services:
        return
    yield pass_forward_filters(INTERFACE)
    for chain, hook, rules in CHAIN.findall(dict(service.made_files)[RULES]):
        yield from VPN.declare({chain: hook})
        yield from (VPN.rule(chain, rule.strip()) for rule in rules.splitlines())
    template = files.get(dict(service.files).get(TEMPLATE, ""))
    yield from _list_limits(inventory, template.content if template else b"")


def _list_limits(inventory: Inventory, template: bytes) -> Iterator[str]:
    """Let devices reach only the home's network, and those in the template for new devices.

    AllowedIPs in a device's own settings limits nothing, since its user can change it.
    """
    home = [inventory.subnet] if inventory.subnet and inventory.subnet.version == 4 else []
    yield from LIMIT.declare({"from_devices": "filter hook forward priority 0"})
    for network in (*home, *_list_allowed_networks(template)):
        yield LIMIT.rule("from_devices", f"{FROM_DEVICES} ct original ip daddr {network} accept")
    yield LIMIT.rule("from_devices", f"{FROM_DEVICES} drop")


def _list_allowed_networks(template: bytes) -> Iterator[IPv4Network]:
    """A wrong one stays closed."""
    text = decode(template, "the template", lenient=True).text
    for values in re.findall(r"^[ \t]*AllowedIPs([^#\n]*)", text, re.MULTILINE | re.IGNORECASE):
        for word in re.findall(r"(?:[0-9]+[.]){3}[0-9]+(?:/[0-9]+)?", values):
            with suppress(ValueError):
                yield IPv4Network(word, strict=False)
