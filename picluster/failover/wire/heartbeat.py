"""Encodes and decodes a heartbeat, and limits its length.

If a heartbeat would be too long, hearings are left out first: about 50 fit with short names, 20 with the longest. A hash of
the sequence number selects them, so that no regular step between the numbers of two heartbeats can omit the same hearing for
ever. Held addresses that would displace anything are sent apart (`is_crowded`). If a heartbeat has them all the same,
vitals, reasons and previous holders are left out, and then addresses, selected in the same way.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Sequence

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.messages import Hearing, Heartbeat, Held
from picluster.failover.wire.fields import (
    CAUSE_CODES,
    CAUSES,
    LONGEST_NOTE,
    ROLE_CODES,
    ROLES,
    make_malformed_error,
    read_name,
    read_text,
    write_name,
    write_note,
    write_optional_name,
)
from picluster.failover.wire.seal import LONGEST_BODY
from picluster.failover.wire.vitals import read_vitals, write_vitals

_HEARTBEAT = struct.Struct("!BBIQQ")
_HELD = struct.Struct("!IQQBB")
_HEARING = struct.Struct("!QIIB")
_AGE_IN_SECONDS = 1 << 31
"""The field of a hearing's age is full after 71 minutes. Then that of the round trip has this bit and the age in seconds."""
_FIT = 1
_STANDBY = 2
_LEAVING = 4
_IDENTIFYING = 8
_HAS_REASONS = 16
_HOLDS_APART = 32
_ALL_FLAGS = _FIT | _STANDBY | _LEAVING | _IDENTIFYING | _HAS_REASONS | _HOLDS_APART
_SURE_ROOM = LONGEST_BODY - 150
"""What is left in any envelope, beside a hearing of the receiver: 25 bytes, two names and that hearing take at most 141."""
MOST_REASONS = 6
"""The limit is a count, so that the length of a text has no effect on which codes are sent."""
_MOST_U8 = (1 << 8) - 1
_MOST_U32 = (1 << 32) - 1


def is_crowded(heartbeat: Heartbeat) -> bool:
    """Return whether the heartbeat has held addresses, and a part of it might be left out."""
    holds = heartbeat.holds
    if len(holds) * _HELD.size > _SURE_ROOM:
        return True
    return bool(holds) and len(write_heartbeat(heartbeat, _MOST_U32, 0)) > _SURE_ROOM


def write_heartbeat(heartbeat: Heartbeat, room: int, sequence: int) -> bytes:
    """Encode the heartbeat, or the part of it that fits into `room` bytes. Hearings are left out first, then the vitals,
    reasons and previous holders, and held addresses last. `sequence` selects which hearings and addresses stay."""
    flags = (
        _FIT * heartbeat.fit
        | _STANDBY * heartbeat.standby
        | _LEAVING * heartbeat.leaving
        | _IDENTIFYING * heartbeat.identifying
        | _HOLDS_APART * heartbeat.are_holds_apart
    )
    version = write_optional_name(heartbeat.version)
    room -= _HEARTBEAT.size + len(version) + 3  # the three counts
    vitals = write_vitals(heartbeat.vitals)
    reasons = heartbeat.reasons[:MOST_REASONS]
    note = _write_reasons(reasons) if reasons else write_note(heartbeat.note)
    previous_holders, holds = _write_holds(heartbeat.holds)
    if len(vitals + note) + _total_length(previous_holders) + _total_length(holds) > room:
        vitals = write_vitals(None)
        reasons = ()
        note = write_note("")
        previous_holders = []
        holds = _select_fitting_pieces(
            [_write_held(held, 0) for held in heartbeat.holds], room - len(vitals + note), sequence
        )
    room -= len(vitals + note) + _total_length(previous_holders) + _total_length(holds)
    hearings = _select_fitting_pieces([_write_hearing(hearing) for hearing in heartbeat.hearings], room, sequence)
    flags |= _HAS_REASONS * bool(reasons)
    return b"".join(
        (
            _HEARTBEAT.pack(ROLE_CODES[heartbeat.role], flags, heartbeat.epoch, heartbeat.uptime_us, heartbeat.challenge),
            version,
            vitals,
            note,
            *_prefix_with_count(previous_holders),
            *_prefix_with_count(holds),
            *_prefix_with_count(hearings),
        )
    )


def _write_reasons(reasons: Sequence[Reason]) -> bytes:
    pieces = [
        write_name(reason.code.value) + b"".join(_prefix_with_count([write_note(value) for value in reason.values]))
        for reason in reasons
    ]
    return b"".join(_prefix_with_count(pieces))


def _write_holds(holds: Sequence[Held]) -> tuple[list[bytes], list[bytes]]:
    """Encode the held addresses. Return the names of their previous holders, each once, and the entries, which refer to
    those by number."""
    names = dict.fromkeys(held.previous for held in holds if held.previous)
    # More than 255 names belong to more holds than can fit, and then `write_heartbeat` discards this result.
    numbers = {name: min(number, _MOST_U8) for number, name in enumerate(names, start=1)}
    return [write_name(name) for name in names], [_write_held(held, numbers.get(held.previous, 0)) for held in holds]


def _write_held(held: Held, previous_number: int) -> bytes:
    """Encode the lease of one held address. `previous_number` refers to the list of previous holders; 0 means none."""
    fixed = _HELD.pack(held.lease_left_us, held.held_for_us, held.outage_us, CAUSE_CODES[held.cause], previous_number)
    return fixed + write_name(held.address)


def _write_hearing(hearing: Hearing) -> bytes:
    """Encode how well one peer is heard: its latest sequence number, the age of that, the round trip and the loss."""
    if hearing.loss_percent > 100:
        raise ValueError(f"a loss of {hearing.loss_percent} % is more than 100 %")
    age_us = min(hearing.age_us, _MOST_U32)
    round_trip_us = min(hearing.round_trip_us, _MOST_U32)
    if hearing.age_us > _MOST_U32:
        round_trip_us = min(_AGE_IN_SECONDS + hearing.age_us // 1_000_000, _MOST_U32)
    return _HEARING.pack(hearing.sequence, age_us, round_trip_us, hearing.loss_percent) + write_name(hearing.node)


def _select_fitting_pieces(pieces: list[bytes], room: int, sequence: int) -> list[bytes]:
    """Return all pieces if they fit into `room` bytes; otherwise as many as fit, starting at a place that the sequence
    number selects."""
    if _total_length(pieces) <= room:
        return pieces
    digest = hashlib.blake2b(sequence.to_bytes(8, "big"), digest_size=8).digest()
    start = int.from_bytes(digest, "big") % len(pieces)
    selected_pieces = []
    for piece in pieces[start:] + pieces[:start]:
        room -= len(piece)
        if room < 0:
            break
        selected_pieces.append(piece)
    return selected_pieces


def _total_length(pieces: list[bytes]) -> int:
    return sum(map(len, pieces))


def _prefix_with_count(pieces: list[bytes]) -> list[bytes]:
    return [bytes((len(pieces),)), *pieces]


def read_heartbeat(body: bytes, offset: int) -> tuple[Heartbeat, int]:
    """Decode the heartbeat at `offset`. Return it and the offset after it."""
    role, flags, epoch, uptime_us, challenge = _HEARTBEAT.unpack_from(body, offset)
    if flags & ~_ALL_FLAGS:
        raise make_malformed_error(f"unknown flags {flags:#x}")
    version, offset = read_text(body, offset + _HEARTBEAT.size)
    vitals, offset = read_vitals(body, offset)
    reasons, offset = _read_reasons(body, offset) if flags & _HAS_REASONS else ((), offset)
    note, offset = ("", offset) if reasons else read_text(body, offset, LONGEST_NOTE)
    previous_holders, offset = _read_previous_holders(body, offset)
    holds, offset = _read_holds(body, offset, previous_holders)
    hearings, offset = _read_hearings(body, offset)
    fit = bool(flags & _FIT)
    standby = bool(flags & _STANDBY)
    leaving = bool(flags & _LEAVING)
    fields = (ROLES[role], epoch, fit, standby, leaving, uptime_us, version, challenge, note, tuple(holds), tuple(hearings))
    return Heartbeat(*fields, vitals, bool(flags & _IDENTIFYING), reasons, bool(flags & _HOLDS_APART)), offset


def _read_reasons(body: bytes, offset: int) -> tuple[tuple[Reason, ...], int]:
    """Decode the reasons at `offset`. Return them and the offset after them. An unknown code becomes `Code.OTHER`."""
    count = body[offset]
    offset += 1
    if not 1 <= count <= MOST_REASONS:
        raise make_malformed_error(f"{count} reasons")
    reasons = []
    for _ in range(count):
        code, offset = read_name(body, offset)
        value_count = body[offset]
        offset += 1
        values = []
        for _ in range(value_count):
            value, offset = read_text(body, offset, LONGEST_NOTE)
            values.append(value)
        reasons.append(Reason(Code(code), tuple(values)))
    return tuple(reasons), offset


def _read_previous_holders(body: bytes, offset: int) -> tuple[list[str], int]:
    """Decode the names of previous holders. Return them, after an empty name at index 0 that stands for none, and the offset
    after them."""
    names = [""]
    count = body[offset]
    offset = offset + 1
    for _ in range(count):
        name, offset = read_name(body, offset)
        names.append(name)
    if len(set(names)) != len(names):
        raise make_malformed_error("an earlier holder is listed twice")
    return names, offset


def _read_holds(body: bytes, offset: int, previous_holders: list[str]) -> tuple[list[Held], int]:
    """Decode the leases of the sender's held addresses. Return them and the offset after them. Each lease names its previous
    holder by an index into `previous_holders`. Raises WireError unless all those names are used, in their order."""
    holds = []
    highest_index = 0
    count = body[offset]
    offset = offset + 1
    for _ in range(count):
        lease_left_us, held_for_us, outage_us, cause, previous = _HELD.unpack_from(body, offset)
        address, offset = read_name(body, offset + _HELD.size)
        if previous > highest_index + 1:
            raise make_malformed_error("an earlier holder is out of order")
        highest_index = max(highest_index, previous)
        holds.append(Held(address, lease_left_us, held_for_us, previous_holders[previous], CAUSES[cause], outage_us))
    if highest_index != len(previous_holders) - 1:
        raise make_malformed_error("an earlier holder is listed but not used")
    return holds, offset


def _read_hearings(body: bytes, offset: int) -> tuple[list[Hearing], int]:
    """Decode the sender's reports on how well it hears each peer. Return them and the offset after them."""
    hearings = []
    count = body[offset]
    offset = offset + 1
    for _ in range(count):
        sequence, age_us, round_trip_us, loss_percent = _HEARING.unpack_from(body, offset)
        node, offset = read_name(body, offset + _HEARING.size)
        if loss_percent > 100:
            raise make_malformed_error(f"a loss of {loss_percent} %")
        if age_us == _MOST_U32 and (long_age_us := (round_trip_us - _AGE_IN_SECONDS) * 1_000_000) > age_us:
            age_us = long_age_us
            round_trip_us = 0
        hearings.append(Hearing(node, sequence, age_us, loss_percent, round_trip_us))
    return hearings, offset
