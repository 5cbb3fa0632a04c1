"""Heartbeats of big clusters: they always fit, and what was left out is told by the next ones."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.messages import Cause, Envelope, Hearing, Heartbeat, Held
from picluster.errors import WireError
from picluster.failover.wire import LONGEST_DATAGRAM
from picluster.failover.wire.heartbeat import MOST_REASONS, read_heartbeat, write_heartbeat
from tests.failover.wire.envelopes import CODEC, envelope, heartbeat

LONG = "a-name-as-long-as-a-name-can-be-"  # 32 bytes


def long_name(number: int) -> str:
    return f"{number:03}{LONG[3:]}"


def after_the_wire(beat: Heartbeat, sequence: int = 1, node: str = "pi1") -> Heartbeat:
    datagram = CODEC.encode(Envelope(node, 2**64 - 1, node, sequence, 2**64 - 1, beat))
    assert len(datagram) <= LONGEST_DATAGRAM
    message = CODEC.decode(datagram).message
    assert isinstance(message, Heartbeat)
    return message


def hold(address: str, previous: str = "") -> Held:
    return Held(address, 150_000, 10**12, previous, Cause.SILENCE, 152_000)


def hear(node: str) -> Hearing:
    return Hearing(node, 10**6, 100_000, 1, 450)


@pytest.mark.parametrize("stride", [1, 2, 3, 7, 8, 16, 100])
def test_over_some_heartbeats_every_hearing_is_told(stride: int) -> None:
    beat = heartbeat(hearings=tuple(hear(long_name(number)) for number in range(100)))
    told = [set(after_the_wire(beat, 1 + stride * turn).hearings) for turn in range(60)]
    assert set.union(*told) == set(beat.hearings)
    assert min(map(len, told)) >= 20
    assert len({frozenset(some) for some in told}) > 20  # a different part each time


def test_as_many_hearings_are_told_as_fit() -> None:
    for count in range(30, 70):
        beat = heartbeat(hearings=tuple(hear(f"pi{number}") for number in range(count)))
        sent = Envelope("pi1", 1, "pi2", 5, 0, beat)
        datagram = CODEC.encode(sent)
        message = CODEC.decode(datagram).message
        assert isinstance(message, Heartbeat)
        room_for_one_more = LONGEST_DATAGRAM - len(datagram) >= 22
        assert len(message.hearings) == count or not room_for_one_more
        assert CODEC.encode(CODEC.decode(datagram)) == datagram


@pytest.mark.parametrize("age_s", [0, 4_294, 4_295, 86_400, 400 * 86_400])
def test_a_silence_of_any_length_keeps_its_age(age_s: int) -> None:
    beat = heartbeat(hearings=(replace(hear("pi2"), age_us=age_s * 1_000_000),))
    assert after_the_wire(beat).hearings[0].age_us == age_s * 1_000_000


def test_no_length_is_one_byte_too_long() -> None:
    hearings = tuple(hear(f"pi{number:02}") for number in range(100))
    holds = tuple(hold(f"web{number:02}") for number in range(100))
    lengths = set()
    for length in range(1, 33):
        for beat in (heartbeat(hearings=hearings), heartbeat(holds=holds)):
            datagram = CODEC.encode(Envelope("x" * length, 1, "pi2", 5, 0, beat))
            assert CODEC.encode(CODEC.decode(datagram)) == datagram
            lengths.add(len(datagram))
    assert max(lengths) == LONGEST_DATAGRAM


def test_the_addresses_come_before_the_hearings() -> None:
    beat = heartbeat(
        holds=tuple(hold(f"address-{number:02}-of-a-rack", f"pi{number % 5}") for number in range(20)),
        hearings=tuple(hear(f"pi{number}") for number in range(100)),
        note="x" * 40,
    )
    told = after_the_wire(beat)
    assert told.holds == beat.holds
    assert told.note == beat.note
    assert 0 < len(told.hearings) < 100


@pytest.mark.parametrize(("count", "length"), [(18, 32), (20, 29), (30, 12)])
def test_many_addresses_with_long_names_fit(count: int, length: int) -> None:
    names = [long_name(number)[:length] for number in range(count)]
    beat = heartbeat(holds=tuple(hold(name, name) for name in names), note="x" * 100)
    told = after_the_wire(beat, node=LONG[:length])
    assert [held.address for held in told.holds] == names
    assert {(held.previous, told.note) for held in told.holds} == {("", "")}  # the price


@pytest.mark.slow
def test_too_many_addresses_take_turns() -> None:
    beat = heartbeat(holds=tuple(hold(long_name(number), long_name(500 + number)) for number in range(300)))
    told = [{held.address for held in after_the_wire(beat, sequence).holds} for sequence in range(1, 301)]
    assert set.union(*told) == {held.address for held in beat.holds}
    assert min(map(len, told)) >= 18


def test_reasons_are_limited_by_their_count_and_long_values_are_cut() -> None:
    reasons = tuple(make_reason(Code.CANNOT_HOLD, f"web{number}", "x" * 300) for number in range(MOST_REASONS + 1))
    heard = CODEC.decode(CODEC.encode(envelope(replace(heartbeat(), reasons=reasons)))).message
    assert heard.reasons == tuple(make_reason(Code.CANNOT_HOLD, f"web{number}", "x" * 100) for number in range(MOST_REASONS))


def test_a_code_of_a_later_release_is_shown_and_damaged_reasons_are_malformed() -> None:
    data = write_heartbeat(replace(heartbeat(), reasons=(make_reason(Code.ON_WIFI, "it burns"),)), 1_000, 1)
    assert read_heartbeat(data.replace(b"on-wifi", b"on-fire"), 0)[0].reasons == (make_reason(Code.OTHER, "it burns"),)
    for count in (0, MOST_REASONS + 1):
        with pytest.raises(WireError, match="reasons"):
            read_heartbeat(data.replace(b"\x01\x07on-wifi", bytes([count]) + b"\x07on-wifi"), 0)
