"""Times and modes as compose files write them: `1m30s`, `0755` (docs.docker.com/reference/compose-file/extension)."""

from __future__ import annotations

import re

PART = re.compile(r"(\d{1,18}+(?!\d)(?:\.\d{1,18}+(?!\d))?+)(us|ms|s|m|h|d)?")
SECONDS = {"us": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0, None: 1.0}


def seconds(text: str) -> float | None:
    """None where it is not a time."""
    text = text.strip()
    if not re.fullmatch(rf"(?:{PART.pattern})+", text):
        return None
    return sum(float(number) * SECONDS[unit or None] for number, unit in PART.findall(text))


def file_mode(text: str) -> int | None:
    """As YAML reads a number: octal only with `0` or `0o` before it. None where it is none."""
    if re.fullmatch(r"0o?[0-7]{1,5}", text):
        return int(text.replace("o", ""), 8)
    return int(text) if re.fullmatch(r"[0-9]{1,4}", text) else None
