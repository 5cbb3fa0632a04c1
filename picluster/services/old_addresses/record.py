"""What a Pi remembers of its network settings while it has another address than its owner gave it."""

from __future__ import annotations

import json
from dataclasses import field, replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain

RECORD = "/var/lib/picluster/own-address.json"
PROGRAM = ("/opt/picluster/bin/python3", "-I", "-m", "picluster.services.old_addresses.system.program")
TRIAL_S = 90
"""A Pi reverts a change of its address unless the controller confirms it within this time."""
NOT_IN_FORCE = "its network settings have a pending change that applies at the next boot. Reboot it and run this again"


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
    is_edited: bool = False
    """Whether the settings have changed since the float. Then `earlier` has those after that edit, with the new address."""
    is_returning: bool = False
    """Whether this is the trial of the way back."""

    def list_addresses(self, main: str, further: str = "") -> list[str]:
        """Only the main address gets the network's prefix, so that it is the source of the Pi's own connections."""
        return [f"{main}/{self.prefix_length}", *self.other_addresses, *([f"{further}/32"] if further else [])]

    def list_lasting_addresses(self) -> list[list[str]]:
        """Return each list of addresses that the card has at some time while the old address floats."""
        return [self.list_addresses(self.new), self.list_addresses(self.new, self.old)]

    def encode(self) -> bytes:
        return json.dumps(to_plain(self), indent=1).encode()


def parse_record(text: str) -> AddressChange:
    """Raises ValueError or TypeError."""
    fields = dict(json.loads(text))
    earlier = dict(fields.pop("earlier", {}))
    return replace(from_plain(AddressChange, fields), earlier=earlier)
