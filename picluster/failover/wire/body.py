"""What is inside a sealed datagram: the fields of an `Envelope`, byte by byte.

docs/project/wire.md has the table. The fixed fields of a part come first, so that one precompiled struct reads them all.
"""

from __future__ import annotations

import struct
from collections.abc import Callable

from picluster.core.model.messages import (
    Bundle,
    Claim,
    Connected,
    DataReports,
    Dead,
    Envelope,
    Fragment,
    Grant,
    Heartbeat,
    HeldAddresses,
    Message,
    Offer,
    Probe,
    Refusal,
    Release,
    Report,
    Services,
    Unheard,
)
from picluster.failover.wire.connected import read_connected, write_connected
from picluster.failover.wire.fields import (
    ASKS,
    CAUSE_CODES,
    CAUSES,
    REASON_CODES,
    REASONS,
    make_malformed_error,
    read_name,
    read_text,
    write_name,
    write_optional_name,
)
from picluster.failover.wire.fragments import read_fragment, write_fragment
from picluster.failover.wire.heartbeat import read_heartbeat, write_heartbeat

_FRAME = struct.Struct("!BQQQ")
_CLAIM = struct.Struct("!QIIBB")
_GRANT = struct.Struct("!QB")
_GRANT_WITH_HISTORY = struct.Struct("!QBI")
_REFUSAL = struct.Struct("!QIB")
_RELEASE = struct.Struct("!QB")
_OFFER = struct.Struct("!B")
_DEAD = struct.Struct("!Q")
_PROBE = struct.Struct("!QB")

_MOST_U64 = (1 << 64) - 1
_KIND_HEARTBEAT = 1
_KIND_CLAIM = 2
_KIND_GRANT = 3
_KIND_REFUSAL = 4
_KIND_RELEASE = 5
_KIND_OFFER = 6
_KIND_UNHEARD = 8
_KIND_DEAD = 9
_KIND_CONNECTED = 11
_KIND_FRAGMENT = 12
_KIND_GRANT_WITH_HISTORY = 13
_KIND_PROBE = 14
_KIND_BUNDLE = 15
MOST_BUNDLED = 20
"""So many claims fit into a datagram, with the longest names."""


def write_body(envelope: Envelope, room: int) -> bytes:
    """Encode an envelope as a datagram's body of at most `room` bytes. Raises ValueError for a field that the format cannot
    encode, which is a bug here."""
    if not 1 <= envelope.sequence <= _MOST_U64:
        raise ValueError(f"sequence numbers must be from 1 to {_MOST_U64}, not {envelope.sequence}")
    names = write_name(envelope.sender) + write_name(envelope.receiver)
    try:
        kind, message = _write_message(envelope.message, room - _FRAME.size - len(names), envelope.sequence)
        frame = _FRAME.pack(kind, envelope.incarnation, envelope.sequence, envelope.echo)
    except struct.error as error:
        raise ValueError(f"a number in {envelope} does not fit its field: {error}") from error
    return frame + names + message


def read_body(body: bytes) -> Envelope:
    """Decode the envelope in a body whose seal was valid. Raises `WireError` of the kind `malformed` for anything that
    `write_body` does not write."""
    try:
        kind, incarnation, sequence, echo = _FRAME.unpack_from(body)
        sender, offset = read_name(body, _FRAME.size)
        receiver, offset = read_name(body, offset)
        message, offset = _READERS[kind](body, offset)
    except (struct.error, LookupError, UnicodeDecodeError) as error:
        raise make_malformed_error(f"{type(error).__name__}: {error}") from error
    if offset != len(body):
        raise make_malformed_error(f"{len(body) - offset} bytes too many")
    if not sequence:
        raise make_malformed_error("sequence number 0")
    return Envelope(sender, incarnation, receiver, sequence, echo, message)


def _write_message(message: Message, room: int, sequence: int) -> tuple[int, bytes]:
    """Encode a message of any kind, and return the code of its kind and its bytes. `sequence` selects what a heartbeat
    leaves out if it exceeds `room`."""
    match message:
        case Claim():
            number = message.number
            cause = CAUSE_CODES[message.cause]
            fixed = _CLAIM.pack(number, message.term_us, message.epoch, message.ask, cause)
            return _KIND_CLAIM, fixed + write_name(message.address)
        case Grant():
            return _write_grant(message)
        case Refusal():
            fixed = _REFUSAL.pack(message.number, message.remaining_us, REASON_CODES[message.reason])
            return _KIND_REFUSAL, fixed + write_name(message.address) + write_optional_name(message.holder)
        case Release():
            fixed = _RELEASE.pack(message.number, CAUSE_CODES[message.cause])
            return _KIND_RELEASE, fixed + write_name(message.address) + write_optional_name(message.successor)
        case Offer():
            return _KIND_OFFER, _OFFER.pack(CAUSE_CODES[message.cause]) + write_name(message.address)
        case Bundle():
            parts = (_write_message(part, room, sequence) for part in message.messages)
            return _KIND_BUNDLE, bytes([len(message.messages)]) + b"".join(bytes([kind]) + data for kind, data in parts)
        case Heartbeat():
            return _KIND_HEARTBEAT, write_heartbeat(message, room, sequence)
        case _:
            return _write_report_or_fencing(message)


def _write_grant(grant: Grant) -> tuple[int, bytes]:
    """Encode a grant, and return the code of its kind and its bytes. A grant with `alone_ms` has a kind of its own."""
    address = write_name(grant.address)
    if grant.alone_ms:
        return _KIND_GRANT_WITH_HISTORY, _GRANT_WITH_HISTORY.pack(grant.number, grant.ask, grant.alone_ms) + address
    return _KIND_GRANT, _GRANT.pack(grant.number, grant.ask) + address


def _write_report_or_fencing(message: Report | Fragment | Connected | Probe | Unheard | Dead) -> tuple[int, bytes]:
    """Encode a message that is neither a heartbeat nor about a lease, and return the code of its kind and its bytes."""
    match message:
        case Services() | DataReports() | HeldAddresses():
            raise ValueError("a report has to be split into fragments")
        case Fragment():
            return _KIND_FRAGMENT, write_fragment(message)
        case Connected():
            return _KIND_CONNECTED, write_connected(message)
        case Probe():
            return _KIND_PROBE, _PROBE.pack(message.number, message.is_answer)
        case Unheard():
            return _KIND_UNHEARD, write_name(message.node)
        case Dead():
            return _KIND_DEAD, _DEAD.pack(message.incarnation) + write_name(message.node)


def _read_claim(body: bytes, offset: int) -> tuple[Claim, int]:
    """Decode the claim at `offset`. Return it and the offset after it."""
    number, term_us, epoch, ask, cause = _CLAIM.unpack_from(body, offset)
    address, offset = read_name(body, offset + _CLAIM.size)
    return Claim(address, number, term_us, epoch, ASKS[ask], CAUSES[cause]), offset


def _read_grant(body: bytes, offset: int) -> tuple[Grant, int]:
    """Decode the grant at `offset`. Return it and the offset after it."""
    number, ask = _GRANT.unpack_from(body, offset)
    address, offset = read_name(body, offset + _GRANT.size)
    return Grant(address, number, ASKS[ask]), offset


def _read_grant_with_history(body: bytes, offset: int) -> tuple[Grant, int]:
    """Decode a grant that also says for how long no other node has had one. Return it and the offset after it."""
    number, ask, alone_ms = _GRANT_WITH_HISTORY.unpack_from(body, offset)
    if not alone_ms:
        raise make_malformed_error("a grant's history field is 0")
    address, offset = read_name(body, offset + _GRANT_WITH_HISTORY.size)
    return Grant(address, number, ASKS[ask], alone_ms), offset


def _read_refusal(body: bytes, offset: int) -> tuple[Refusal, int]:
    """Decode the refusal at `offset`. Return it and the offset after it."""
    number, remaining_us, reason = _REFUSAL.unpack_from(body, offset)
    address, offset = read_name(body, offset + _REFUSAL.size)
    holder, offset = read_text(body, offset)
    return Refusal(address, number, REASONS[reason], holder, remaining_us), offset


def _read_release(body: bytes, offset: int) -> tuple[Release, int]:
    """Decode the release of an address at `offset`. Return it and the offset after it."""
    number, cause = _RELEASE.unpack_from(body, offset)
    address, offset = read_name(body, offset + _RELEASE.size)
    successor, offset = read_text(body, offset)
    return Release(address, number, successor, CAUSES[cause]), offset


def _read_offer(body: bytes, offset: int) -> tuple[Offer, int]:
    """Decode a holder's offer of an address at `offset`. Return it and the offset after it."""
    (cause,) = _OFFER.unpack_from(body, offset)
    address, offset = read_name(body, offset + _OFFER.size)
    return Offer(address, CAUSES[cause]), offset


def _read_unheard(body: bytes, offset: int) -> tuple[Unheard, int]:
    """Decode a voter's report that a node is silent. Return it and the offset after it."""
    node, offset = read_name(body, offset)
    return Unheard(node), offset


def _read_dead(body: bytes, offset: int) -> tuple[Dead, int]:
    """Decode the message that a node's power was cut. Return it and the offset after it."""
    (incarnation,) = _DEAD.unpack_from(body, offset)
    node, offset = read_name(body, offset + _DEAD.size)
    return Dead(node, incarnation), offset


def _read_probe(body: bytes, offset: int) -> tuple[Probe, int]:
    number, is_answer = _PROBE.unpack_from(body, offset)
    return Probe(number, (False, True)[is_answer]), offset + _PROBE.size


def _read_bundle(body: bytes, offset: int) -> tuple[Bundle, int]:
    count = body[offset]
    offset += 1
    if not 2 <= count <= MOST_BUNDLED:
        raise make_malformed_error(f"a bundle of {count} messages")
    messages = []
    for _ in range(count):
        message, offset = _BUNDLED_READERS[body[offset]](body, offset + 1)
        messages.append(message)
    return Bundle(tuple(messages)), offset


_BUNDLED_READERS: dict[int, Callable[[bytes, int], tuple[Claim | Grant, int]]] = {
    _KIND_CLAIM: _read_claim,
    _KIND_GRANT: _read_grant,
    _KIND_GRANT_WITH_HISTORY: _read_grant_with_history,
}
_READERS: dict[int, Callable[[bytes, int], tuple[Message, int]]] = {
    **_BUNDLED_READERS,
    _KIND_BUNDLE: _read_bundle,
    _KIND_HEARTBEAT: read_heartbeat,
    _KIND_REFUSAL: _read_refusal,
    _KIND_RELEASE: _read_release,
    _KIND_OFFER: _read_offer,
    _KIND_UNHEARD: _read_unheard,
    _KIND_DEAD: _read_dead,
    _KIND_CONNECTED: read_connected,
    _KIND_FRAGMENT: read_fragment,
    _KIND_PROBE: _read_probe,
}
