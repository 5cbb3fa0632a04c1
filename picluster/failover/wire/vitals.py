"""Encodes and decodes a board's vitals in a heartbeat: a fixed row of numbers, each with a value for "unknown".

    u8 length (0: none were measured), then, with every bit set where a reading is missing:
    u16 temperature in tenths of a degree above −273.2 °C, u32 throttled, u16 clock MHz, u16 its limit, u16 load, u8 memory,
    u8 swap, u8 pressure on processor, memory and disk, u8 disk used, u8 disk read-only, u32 disk errors, u8 disk wear,
    u32 link Mbit/s, u32 its limit, u8 full duplex, u32 link errors, u8 clock synchronised, u32 uptime in seconds, u16 fan,
    u16 supply in mA, u16 lateness in tenths of a millisecond; and, only where one of them is known, u32 bytes received and
    u32 bytes sent a second, u16 pieces of jobs

Agents of 0.1.0 refuse a row with the last three, so these are not sent to them (`picluster.agent.messenger`).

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
from picluster.failover.wire.fields import malformed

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
"""Explicit, since this is the format: a new reading in `Vitals` has to be added here, too."""
_LATER = {"received_bytes_per_s": "I", "sent_bytes_per_s": "I", "job_pieces": "H"}
"""Readings that 0.1.0 did not have."""
_ROW = struct.Struct("!" + "".join(_WIDTHS.values()))
_LONG_ROW = struct.Struct(_ROW.format + "".join(_LATER.values()))
_UNKNOWN = {name: (1 << 8 * struct.calcsize(width)) - 1 for name, width in (_WIDTHS | _LATER).items()}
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
    if vitals is None:
        return b"\0"
    numbers = [_number(name, getattr(vitals, name), unknown) for name, unknown in _UNKNOWN.items()]
    if all(getattr(vitals, name) is None for name in _LATER):
        return bytes((_ROW.size,)) + _ROW.pack(*numbers[: len(_WIDTHS)])
    return bytes((_LONG_ROW.size,)) + _LONG_ROW.pack(*numbers)


def _number(name: str, reading: float | None, unknown: int) -> int:
    if reading is None:
        return unknown
    return max(0, min(round(_TO_WIRE.get(name, float)(reading)), unknown - 1))


def read_vitals(body: bytes, at: int) -> tuple[Vitals | None, int]:
    """The vitals that begin there, and where they end."""
    length = body[at]
    end = at + 1 + length
    if not length:
        return None, end
    if length not in (_ROW.size, _LONG_ROW.size) or end > len(body):
        raise malformed(f"vitals of {length} bytes at byte {at}")
    return _read_row(body[at + 1 : end]), end


@lru_cache(maxsize=256)
def _read_row(row: bytes) -> Vitals:
    numbers = dict(zip(_UNKNOWN, (_ROW if len(row) == _ROW.size else _LONG_ROW).unpack(row), strict=False))
    if len(numbers) > len(_WIDTHS) and all(numbers[name] == _UNKNOWN[name] for name in _LATER):
        raise malformed("the vitals have room for readings that nobody measured")
    if any(numbers[flag] not in (0, 1, _UNKNOWN[flag]) for flag in _FLAGS):
        raise malformed("a flag of the vitals is neither 0 nor 1")
    known = {name: _FROM_WIRE.get(name, int)(number) for name, number in numbers.items() if number != _UNKNOWN[name]}
    return Vitals(**cast("Any", known))


if [field.name for field in fields(Vitals)] != list(_UNKNOWN):
    raise AssertionError("the vitals and their format differ")
