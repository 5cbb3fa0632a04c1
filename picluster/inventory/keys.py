"""Every key of an inventory, by section. `docs/reference/inventory.md` describes each; a test compares the two."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import fields

from picluster.core.model.timing import Timing
from picluster.features import load_feature_parts
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Schema

TIMERS: Sequence[str] = tuple(timer.name for timer in fields(Timing))

OWN_KEYS: Schema = {
    "": ("cluster", "network", "quorum", "failover", "addresses", "nodes", "access", "system"),
    "cluster": ("name", "epoch"),
    "network": ("subnet", "gateway", "interface", "port"),
    "quorum": ("voters", "two_node"),
    "failover": ("preset", *TIMERS),
    "addresses.*": ("address", "candidates", "priorities", "failback", "interface", "lease_ms", "was", "sites"),
    "nodes.*": (
        *("role", "address", "port", "serial", "mac", "interface", "power", "user", "ssh_port"),
        *("switch", "power_strip", "new_address"),
    ),
    "nodes.*.power": (
        *("kind", "host", "port", "outlet", "user", "agent", "options", "off", "on", "status"),
        "secret",
    ),
    "access": ("user", "port", "sudo_password"),
    "system": ("time_zone", "locale", "wifi_country", "packages", "wifi"),
    "system.wifi": ("ssid", "secret", "hidden"),
}
"""The keys of each section, without those that features add."""


def collect_inventory_keys() -> Schema:
    """Return the valid keys of each section of an inventory, including those that features add."""
    keys_by_section = {section: tuple(keys) for section, keys in OWN_KEYS.items()}
    for part in load_feature_parts("inventory", Section):
        for section, keys in part.keys.items():
            keys_by_section[section] = (*keys_by_section.get(section, ()), *keys)
    return keys_by_section
