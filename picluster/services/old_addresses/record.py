"""What a Pi remembers of its network settings while it has another address than its owner gave it."""

from __future__ import annotations

import json
from dataclasses import field, replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain

RECORD = "/var/lib/picluster/own-address.json"
PROGRAM = ("/opt/picluster/bin/python3", "-I", "-m", "picluster.services.old_addresses.system.program")
TRIAL_S = 90
"""A Pi takes a new address back unless the controller confirms it within this time."""


@frozen_dataclass
class AddressChange:
    interface: str
    old: str
    new: str
    prefix_length: int
    gateway: str = ""
    other_addresses: tuple[str, ...] = ()
    """The owner's further fixed addresses on the interface, with their prefixes."""
    manager: str = ""
    name_servers: tuple[str, ...] = ()
    domains: tuple[str, ...] = ()
    earlier: dict[str, str] = field(default_factory=dict)
    """The owner's settings, in a form that the manager's module chooses."""
    has_old: bool = True
    """Whether the Pi still answers at the old address too."""

    def list_addresses(self, main: str, further: str = "") -> list[str]:
        """Only the main address gets the network's prefix, so that it is the source of the Pi's own connections."""
        return [f"{main}/{self.prefix_length}", *self.other_addresses, *([f"{further}/32"] if further else [])]

    def encode(self) -> bytes:
        return json.dumps(to_plain(self), indent=1).encode()


def parse_record(text: str) -> AddressChange:
    """Raises ValueError or TypeError."""
    fields = dict(json.loads(text))
    earlier = dict(fields.pop("earlier", {}))
    return replace(from_plain(AddressChange, fields), earlier=earlier)
