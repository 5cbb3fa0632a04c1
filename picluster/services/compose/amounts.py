"""Times and sizes as compose files write them: `1m30s`, `1.5G` (docs.docker.com/reference/compose-file/extension)."""

from __future__ import annotations

import re

__all__ = ["megabytes", "seconds"]

PART = re.compile(r"(\d{1,18}+(?!\d)(?:\.\d{1,18}+(?!\d))?+)(us|ms|s|m|h|d)?")
SECONDS = {"us": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0, None: 1.0}
SIZE = re.compile(r"(\d{1,18}(?:\.\d{1,18})?)\s*([kmgt]?)i?b?", re.IGNORECASE)
BYTES = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}


def seconds(text: str) -> float | None:
    """None where it is no time."""
    text = text.strip()
    if not re.fullmatch(rf"(?:{PART.pattern})+", text):
        return None
    return sum(float(number) * SECONDS[unit or None] for number, unit in PART.findall(text))


def megabytes(text: str) -> int | None:
    """Rounded up; None where it is no size."""
    found = SIZE.fullmatch(text.strip())
    return -int(-float(found[1]) * BYTES[found[2].lower()] // (1 << 20)) if found else None
