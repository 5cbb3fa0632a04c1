"""Refuses an edit that would open ports at an old address as a side effect. The router may still forward them."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.findings import RefusalCode, join_unique_names
from picluster.controller.edits.holdings import EditSituation
from picluster.inventory.toml.editor import format_toml_key
from picluster.provision.plan import Refusal
from picluster.services.links.peers import get_links
from picluster.services.old_addresses.ports import find_floating, is_only_passed_on, list_candidate_ports
from picluster.services.old_addresses.section import KEY, get_old_addresses


def judge_old_addresses(situation: EditSituation) -> Iterator[Refusal]:
    yield from _refuse_ordinary_addresses(situation)
    yield from _refuse_unlisted_ports(situation)


def _refuse_unlisted_ports(situation: EditSituation) -> Iterator[Refusal]:
    """An old address without a list of ports would forward each port that its apps gain."""
    installed = [inventory for _, inventory in situation.list_inventories()]
    earlier = [ports for inventory in installed for ports in list_candidate_ports(inventory)]
    apps = {(get_links(service).old_address, service.app_name) for one in installed for service in one.services}
    known = {(ports.old_address, ports.protocol, number) for ports in earlier for number in ports.numbers}
    listed = get_old_addresses(situation.asked).addresses
    for ports in list_candidate_ports(situation.asked):
        address = ports.old_address
        is_new = any((address, ports.protocol, number) not in known for number in ports.numbers)
        if is_new and address not in listed and (address, ports.app) in apps:
            keys = join_unique_names([one.format_key() for one in earlier if one.old_address == address] or ["no port"])
            reason = f"the old address {address} would forward the new port {ports.format_key()} of {ports.app} for everyone"
            section = format_toml_key((KEY, address, "ports"))
            way = (
                f'Add [{section}] with a line such as 443 = ["everyone"] for each port to forward. So far it forwards {keys}'
            )
            yield Refusal(RefusalCode.OPENS_PORTS, ports.app, reason, way)


def _refuse_ordinary_addresses(situation: EditSituation) -> Iterator[Refusal]:
    """All ports of such an address lead to the Pi that holds it, including that of SSH."""
    asked = situation.asked
    for floating in asked.configuration.addresses:
        address = str(floating.address)
        if asked.services_of(floating.name) or is_only_passed_on(asked, floating):
            continue
        installed = ((inventory, find_floating(inventory, address)) for _, inventory in situation.list_inventories())
        if any(earlier and is_only_passed_on(inventory, earlier) for inventory, earlier in installed):
            reason = f"all ports of the old address {address}, such as SSH, would go to the Pi that holds it"
            section = format_toml_key((KEY, address, "ports"))
            way = f"To keep them closed, add the line [{section}] or delete [addresses.{floating.name}]"
            yield Refusal(RefusalCode.OPENS_PORTS, floating.name, reason, way)
