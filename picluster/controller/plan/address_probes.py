"""Finds the floating addresses that are held, but do not answer the controller."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.services.old_addresses.ports import is_only_passed_on

QUICK_S = 0.3
REACH_S = 8.0
"""How long a floating address may take to answer. A reverse proxy that has just stopped keeps new connections waiting for 4
s, and TCP may not try again before the seventh second."""

Reach = Callable[[FloatingAddress, int, float], bool]
"""Whether the address accepts or refuses this machine's connection to this TCP port, within so many seconds."""


def find_silent_addresses(inventory: Inventory, holders: Mapping[str, Node], reach: Reach) -> Iterator[FloatingAddress]:
    """`holders` are by the names of their addresses.

    A firewall may leave only SSH open. But sshd locks out a client that keeps connecting without a login (man 5 sshd_config,
    PerSourcePenalties), so behind a firewall one answer counts for all addresses of a holder's interface.
    """
    behind_firewall: set[tuple[str, str]] = set()
    for floating in inventory.configuration.addresses:
        holder = holders.get(floating.name)
        if holder is None:
            continue
        link = (holder.name, floating.interface)
        if is_only_passed_on(inventory, floating):  # also its SSH port
            if not reach(floating, holder.port, REACH_S):
                yield floating
        elif link not in behind_firewall and not reach(floating, holder.port, QUICK_S):
            if not reach(floating, holder.access.port, REACH_S):
                yield floating
            elif not reach(floating, holder.port, QUICK_S):  # the first try may have waited for ARP
                behind_firewall.add(link)
