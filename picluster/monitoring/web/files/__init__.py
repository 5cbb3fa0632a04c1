"""Static files that the HTTP server returns unchanged or inserts into the status page."""

from __future__ import annotations

from functools import cache

__all__ = ["shipped"]


@cache
def shipped(name: str) -> str:
    from importlib import resources  # noqa: PLC0415  saves memory until somebody opens the page

    return (resources.files(__name__) / name).read_text(encoding="utf-8")
