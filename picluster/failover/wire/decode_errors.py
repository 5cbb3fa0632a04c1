"""The reasons to drop a datagram: one name for each counter."""

from __future__ import annotations

import enum


class WireFault(enum.StrEnum):
    """The kinds of `WireError`, in the order in which `Codec.decode` tests for them: the cheapest test first.

    Other reasons depend on the state of the node, and are tested by the agent: a wrong sender or receiver, a repeated
    sequence number, and an incarnation that has not echoed the receiver's challenge.
    """

    TOO_LONG = "too-long"
    TOO_SHORT = "too-short"
    NOT_OURS = "not-ours"
    """Another protocol on this port."""
    VERSION = "version"
    """Another version of this format: some node runs an older or a newer picluster."""
    OTHER_CLUSTER = "other-cluster"
    """A neighbour's cluster on the same network."""
    OTHER_KEY = "other-key"
    """Sealed with a key that is not in the key file here: a node whose key file is out of date."""
    FORGED = "forged"
    """The seal is invalid: the datagram was damaged on the way, or forged."""
    MALFORMED = "malformed"
    """The seal is valid and the content is not: a bug of a peer that has the key."""
