"""Tells the Pi that is giving its address up from a foreign machine: both answer the probe before the first claim."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from picluster.core.interfaces import ForeignClaim
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import Inventory
from picluster.failover.effects import Effect, Emit
from picluster.failover.event_text import make_address_in_use_event


def excuse_former_owner(
    effects: Sequence[Effect], claim: ForeignClaim, inventory: Inventory, list_announced: Callable[[str], Collection[str]]
) -> Sequence[Effect]:
    """Return the effects without the alarm, if the node in `was` still announces the address as its own by mDNS, or has this
    MAC in the inventory."""
    floating = inventory.configuration.find_address(claim.address)
    node = inventory.node(floating.was) if floating else None
    if floating is None or node is None:
        return effects
    if node.mac != claim.mac and str(floating.address) not in list_announced(node.name):
        return effects
    text = (
        f"{floating.name} ({floating.address}) cannot be taken over yet because {node.name} still uses it as its own address"
    )
    notice = Emit(Event(EventKind.CONFLICT, Severity.INFO, text, floating.name, reason=claim.mac))
    alarm = Emit(make_address_in_use_event(floating, claim.mac))
    return [notice if effect == alarm else effect for effect in effects]
