"""Applies the sources that are listed for an app's port at its old address to its new address too."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.containers import PortRange
from picluster.core.model.inventory import Inventory
from picluster.services.firewall.address_owners import Ports, list_declared_ports
from picluster.services.firewall.restrictions import Restriction
from picluster.services.old_addresses.ports import PassedPorts, list_passed_ports


def list_limited_ports(inventory: Inventory) -> Iterator[tuple[PassedPorts, Restriction]]:
    for passed in list_passed_ports(inventory):
        first = passed.numbers[0]
        for service in (one for one in inventory.services if one.app_name == passed.app and passed.senders is not None):
            if Ports(list_declared_ports([service])).include(passed.protocol, first):
                at = next(
                    (port.at for port in service.ports if (port.number, port.protocol) == (first, passed.protocol)), ""
                )
                ports = PortRange(first, first, len(passed.numbers), passed.protocol, at)
                yield passed, Restriction(service, (ports,), None, passed.senders or ())
