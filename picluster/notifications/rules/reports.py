"""What notifiers tell each other: one UDP datagram every two seconds, and one after each change.

A datagram is 16 bytes of keyed BLAKE2b over the rest, which is a `Report` as JSON, compressed by zlib.
"""

from __future__ import annotations

import enum
import hashlib
import hmac
import json
import zlib

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Node
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.timed_commands import TimedRun
from picluster.core.vitals.card_usage import CardUsage
from picluster.notifications.rules.ledger import Ledger

SEAL_BYTES = 16
PORT_STEP = 3
"""The notifier's port minus the agent's. The replicator and the reverse proxy's checks use the ports between."""


class Visibility(enum.IntEnum):
    """How well a notifier can judge the cluster."""

    NO_AGENT = 0
    NO_MAJORITY = 1
    NEW = 2
    """The notifier has a majority, but not for long enough to have seen a fault last."""
    STEADY = 3


@frozen_dataclass
class Turn:
    """A notifier's place in the queue of senders for one receiver: the lowest number sends."""

    receiver: str
    number: int = 0
    busy: bool = False


@frozen_dataclass
class Report:
    node: str
    run: str
    """A random ID for each start of the notifier."""
    running_s: float
    majority_s: float = 0.0
    """The seconds for which the node has had a majority without a break."""
    insight: Visibility = Visibility.NO_AGENT
    leading: bool = False
    untold_cut: int | None = None
    """Set if its node booted without a shutdown before, and no other node saw that: the version of the ledger's entry for
    power cuts at that time. A later version means that the owner has been told."""
    stopping: bool = False
    turns: tuple[Turn, ...] = ()
    digest: int = 0
    ledger: Ledger | None = None
    """The sender's ledger; None while the recipient's digest is the same."""
    card: CardUsage = CardUsage()
    timed_runs: tuple[TimedRun, ...] = ()


def notifier_port_of(node: Node) -> int:
    """Return the UDP port of the node's notifier."""
    return node.port + PORT_STEP


def encode_sealed_report(report: Report, key: str) -> bytes:
    """Encode the report as a compressed datagram that is authenticated with the key."""
    body = zlib.compress(json.dumps(to_plain(report), separators=(",", ":")).encode())
    return _compute_seal(body, key) + body


def decode_sealed_report(datagram: bytes, key: str) -> Report | None:
    """Verify and decode a datagram. Return None if it is not from a notifier of this cluster, or this version cannot read
    it. `key` is the notifiers' shared secret, with which the seal is checked."""
    seal = datagram[:SEAL_BYTES]
    body = datagram[SEAL_BYTES:]
    if not hmac.compare_digest(seal, _compute_seal(body, key)):
        return None
    try:
        return from_plain(Report, json.loads(zlib.decompress(body)))
    except (TypeError, ValueError, zlib.error):
        return None


def _compute_seal(body: bytes, key: str) -> bytes:
    """Return the keyed BLAKE2b hash that authenticates a datagram's body."""
    return hashlib.blake2b(body, key=hashlib.sha256(key.encode()).digest(), digest_size=SEAL_BYTES).digest()
