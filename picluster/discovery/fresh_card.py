"""What a card written by picluster announces before picluster runs on the Pi.

The first boot installs a service for avahi (man 5 avahi.service): the SSH server, under a service type of its own.

    kind    _picluster-fresh._tcp       15 characters, the most that RFC 6763 section 7.2 allows
    port    22
    TXT     txtvers=1 cluster=home node=pi4 model=Raspberry Pi 5 Model B Rev 1.0 serial=10000000abcdef04

The first boot reads model and serial number from the board; both may be missing. `picluster up` removes the announcement:
from then on the agent announces the Pi. Any machine can send mDNS, so reading is strict, and the content is only shown to a
person as a proposal.
"""

from __future__ import annotations

import re

from picluster.core.frozen import frozen_dataclass
from picluster.discovery.records import LONGEST_TEXT, decode_text, encode_text

FRESH_KIND = "_picluster-fresh._tcp"
TEXT_VERSION = "1"

_NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?")
"""A node's or a cluster's name, as inventories allow it."""
_PRINTABLE = re.compile(r"[\w .,:+/()-]{1,64}", re.ASCII)
_SERIAL = re.compile(r"[0-9a-z._:-]{1,64}")


@frozen_dataclass
class FreshCard:
    """What the card announces about itself and its board."""

    cluster: str
    node: str
    model: str = ""
    serial: str = ""

    @property
    def text(self) -> bytes:
        """The TXT record's data; unknown values are left out."""
        board_pairs = {"model": self.model, "serial": self.serial}
        required_pairs = {"txtvers": TEXT_VERSION, "cluster": self.cluster, "node": self.node}
        return encode_text(required_pairs | {key: value for key, value in board_pairs.items() if value})


def read_card(text: bytes) -> FreshCard | None:
    """Parse the TXT record that a freshly written card announces. Return None if it is not such a record."""
    pairs = decode_text(text) if len(text) <= LONGEST_TEXT else None
    if pairs is None or pairs.get("txtvers") != TEXT_VERSION:
        return None
    cluster = pairs.get("cluster", "")
    node = pairs.get("node", "")
    if not _NAME.fullmatch(cluster) or not _NAME.fullmatch(node):
        return None
    return FreshCard(cluster, node, sanitize_model(pairs.get("model", "")), sanitize_serial(pairs.get("serial", "")))


def sanitize_model(text: str) -> str:
    """Return a board's model name if it is safe to print on a terminal, or else an empty string."""
    return text if _PRINTABLE.fullmatch(text) else ""


def sanitize_serial(text: str) -> str:
    """Return a serial number in lower case, as inventories have it, or an empty string if it is not valid."""
    serial = text.lower()
    return serial if _SERIAL.fullmatch(serial) else ""
