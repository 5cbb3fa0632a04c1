"""Refuses an edit that would lead the ports of an old address to the programs of the Pi that holds it."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.findings import RefusalCode
from picluster.controller.edits.holdings import EditSituation
from picluster.inventory.toml.editor import format_toml_key
from picluster.provision.plan import Refusal
from picluster.services.old_addresses.ports import find_floating, is_only_passed_on
from picluster.services.old_addresses.section import KEY


def judge_old_addresses(situation: EditSituation) -> Iterator[Refusal]:
    """The router may still forward ports of such an address, such as that of SSH."""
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
