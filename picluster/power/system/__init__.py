"""Devices that switch the power of nodes: plugs, relays, PoE ports and fence agents."""
