"""Static files that the HTTP server returns unchanged or inserts into the status page."""

from __future__ import annotations

from functools import cache
from importlib import resources

__all__ = ["shipped"]


@cache
def shipped(name: str) -> str:
    """The text of the file of this name, `page.css`."""
    return (resources.files(__name__) / name).read_text(encoding="utf-8")
