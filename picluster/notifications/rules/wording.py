"""Joins the parts of a message, and makes text from nodes and services safe to send."""

from __future__ import annotations


def sentences(*parts: str) -> str:
    """Each part once, and with a full stop unless it ends with a command, which people copy."""
    distinct = [part for part in dict.fromkeys(parts) if part]
    ended = [part if part.endswith(".") else f"{part}." for part in distinct]
    if distinct and ": picluster " in distinct[-1]:
        ended[-1] = distinct[-1]
    return " ".join(ended)


def one_line(text: str, most_bytes: int) -> str:
    """Without control characters, and shortened to so many bytes of UTF-8."""
    encoded = " ".join("".join(letter if letter.isprintable() else " " for letter in text).split()).encode()
    return encoded.decode() if len(encoded) <= most_bytes else encoded[: most_bytes - 3].decode(errors="ignore") + "…"
