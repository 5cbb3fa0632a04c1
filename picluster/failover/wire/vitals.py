"""Encodes and decodes a board's vitals in a heartbeat: a fixed row of numbers, each with a value for "unknown".

    u8 length (0: none were measured), then, with every bit set where a reading is missing:
    u16 temperature in tenths of a degree above −273.2 °C, u32 throttled, u16 clock MHz, u16 its limit, u16 load, u8 memory,
    u8 swap, u8 pressure on processor, memory and disk, u8 disk used, u8 disk read-only, u32 disk errors, u8 disk wear,
    u32 link Mbit/s, u32 its limit, u8 full duplex, u32 link errors, u8 clock synchronised, u32 uptime in seconds, u16 fan,
    u16 supply in mA, u16 lateness in tenths of a millisecond; and, only where one of them is known, u32 bytes received and
    u32 bytes sent a second, u16 pieces of jobs; and, only where it is known, u16 security updates; and, only
    where one of them is known, u32 seconds since the last nightly run and u8 its result

A reading that is too large for its field is sent as the largest valid value. Readings change every few seconds, while
heartbeats go to all nodes several times a second: so the results of encoding and decoding are cached.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import fields
from functools import lru_cache
from typing import Any, cast

from picluster.core.model.vitals import Vitals
from picluster.failover.wire.fields import make_malformed_error

_COLDEST_C = -273.2
_WIDTHS = {
    "temperature_c": "H",
    "throttled": "I",
    "clock_mhz": "H",
    "clock_limit_mhz": "H",
    "load_percent": "H",
    "memory_percent": "B",
    "swap_percent": "B",
    "processor_pressure_percent": "B",
    "memory_pressure_percent": "B",
    "disk_pressure_percent": "B",
    "disk_percent": "B",
    "disk_read_only": "B",
    "disk_errors": "I",
    "disk_wear_percent": "B",
    "link_mbps": "I",
    "link_limit_mbps": "I",
    "link_full_duplex": "B",
    "link_errors": "I",
    "clock_synchronised": "B",
    "uptime_s": "I",
    "fan_rpm": "H",
    "supply_ma": "H",
    "lateness_ms": "H",
}
"""The struct code of each reading. The list is explicit since it is the format: a new reading in `Vitals` has to be added
here, too."""
_ACTIVITY = {"received_bytes_per_s": "I", "sent_bytes_per_s": "I", "job_pieces": "H"}
_UPDATES = {"security_updates": "H"}
_NIGHTLY = {"nightly_age_s": "I", "nightly_result": "B"}
_ALL = _WIDTHS | _ACTIVITY | _UPDATES | _NIGHTLY
_ROWS = {
    row.size: (row, tuple(names), tuple(added))
    for names, added in (
        (_ALL, _NIGHTLY),
        (_WIDTHS | _ACTIVITY | _UPDATES, _UPDATES),
        (_WIDTHS | _ACTIVITY, _ACTIVITY),
        (_WIDTHS, {}),
    )
    for row in [struct.Struct("!" + "".join(names.values()))]
}
"""The row layouts by length, the longest first, each with its readings and those that the next shorter one lacks."""
_UNKNOWN = {name: (1 << 8 * struct.calcsize(width)) - 1 for name, width in _ALL.items()}
_FLAGS = ("disk_read_only", "link_full_duplex", "clock_synchronised")
_FROM_WIRE: dict[str, Callable[[int], float | bool]] = {
    "temperature_c": lambda tenths: round(tenths / 10 + _COLDEST_C, 1),
    "lateness_ms": lambda tenths: tenths / 10,
    **dict.fromkeys(_FLAGS, bool),
}
_TO_WIRE: dict[str, Callable[[float], float]] = {
    "temperature_c": lambda celsius: (celsius - _COLDEST_C) * 10,
    "lateness_ms": lambda milliseconds: milliseconds * 10,
}
"""Conversions for readings that are not whole numbers."""


@lru_cache(maxsize=4)
def write_vitals(vitals: Vitals | None) -> bytes:
    """Encode a board's sensor readings as a length byte and the shortest row that has all known ones. None becomes a single
    zero byte."""
    if vitals is None:
        return b"\0"
    row, names = next(
        (row, names)
        for row, names, added in _ROWS.values()
        if not added or any(getattr(vitals, name) is not None for name in added)
    )
    return bytes((row.size,)) + row.pack(*(_encode_reading(name, getattr(vitals, name), _UNKNOWN[name]) for name in names))


def _encode_reading(name: str, reading: float | None, unknown: int) -> int:
    """Convert a reading to the integer in its field, clamped to the field's range. A missing reading becomes the marker
    `unknown`."""
    if reading is None:
        return unknown
    return max(0, min(round(_TO_WIRE.get(name, float)(reading)), unknown - 1))


def read_vitals(body: bytes, offset: int) -> tuple[Vitals | None, int]:
    """Decode the sensor readings at `offset`. Return them, or None if none were measured, and the offset after them."""
    length = body[offset]
    end = offset + 1 + length
    if not length:
        return None, end
    if length not in _ROWS or end > len(body):
        raise make_malformed_error(f"vitals of {length} bytes at byte {offset}")
    return _read_row(body[offset + 1 : end]), end


@lru_cache(maxsize=256)
def _read_row(row: bytes) -> Vitals:
    """Decode a row of sensor readings, whose length selects its layout. Raises WireError if it is invalid."""
    layout, names, added = _ROWS[len(row)]
    numbers = dict(zip(names, layout.unpack(row), strict=True))
    if added and all(numbers[name] == _UNKNOWN[name] for name in added):
        raise make_malformed_error("the vitals have room for readings that were not measured")
    if any(numbers[flag] not in (0, 1, _UNKNOWN[flag]) for flag in _FLAGS):
        raise make_malformed_error("a sensor flag is neither 0 nor 1")
    readings = {name: _FROM_WIRE.get(name, int)(number) for name, number in numbers.items() if number != _UNKNOWN[name]}
    return Vitals(**cast("Any", readings))


if [field.name for field in fields(Vitals)] != list(_UNKNOWN):
    raise AssertionError("the vitals and their format differ")
