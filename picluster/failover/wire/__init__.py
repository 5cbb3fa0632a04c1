"""The datagram format: sealed, versioned, at most 1,200 bytes. docs/project/wire.md specifies it.

It has two layers. `seal` checks that the sender of a datagram has the cluster's key; `body` turns fields into bytes and
back, and only receives data that has passed `seal`. `Codec` combines both, and `WireFault` names the reasons to drop a
datagram, which are counted and never answered.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from picluster.failover.wire.codec import Codec
    from picluster.failover.wire.decode_errors import WireFault
    from picluster.failover.wire.fields import LONGEST_NAME, LONGEST_NOTE
    from picluster.failover.wire.keys import Keyring
    from picluster.failover.wire.seal import LONGEST_DATAGRAM

__all__ = ["LONGEST_DATAGRAM", "LONGEST_NAME", "LONGEST_NOTE", "Codec", "Keyring", "WireFault"]

PLACES = {
    "Codec": "codec",
    "Keyring": "keys",
    "LONGEST_DATAGRAM": "seal",
    "LONGEST_NAME": "fields",
    "LONGEST_NOTE": "fields",
    "WireFault": "decode_errors",
}


def __getattr__(name: str) -> object:
    """Import a public name on first use (PEP 562), so that programs that only read keys do not load all kinds of
    messages."""
    if name not in PLACES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{PLACES[name]}"), name)
