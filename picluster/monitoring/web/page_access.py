"""At which of its addresses a node serves the status page and the metrics: those in `http.networks`."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.home_network import parse_socket_address
from picluster.core.model.inventory import IPNetwork


def is_served_at(own_address: str, networks: Sequence[IPNetwork]) -> bool:
    """Return whether requests to this local address are answered: if it is in one of `networks`, or there are none."""
    address = parse_socket_address(own_address)
    return not networks or any(address in network for network in networks)
