"""The agent's note on the floating addresses of a node's containers, from which the runtime takes them at each start.

A unit has the addresses of the day on which it was written. A new address comes into force on all nodes at once, whatever
becomes of an update. So the unit that an undo or a rollback leaves in place may name an address that nobody holds any more.

The note is a JSON object with the fields of `PresentAddresses` by service.
"""

from collections.abc import Sequence
from typing import NamedTuple

NOTE_NAME = "container-addresses.json"
"""In the agent's run directory."""


class PresentAddresses(NamedTuple):
    own: str
    """The container's floating IPv4 address."""
    proxy: str
    """That of the reverse proxy, if the container has ports that are only for it."""
    fixed: Sequence[str]
    """The other addresses at which the owner has published ports."""
