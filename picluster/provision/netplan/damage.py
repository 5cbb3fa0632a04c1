"""Decides whether a power cut has damaged a file of netplan. The content of a missing file is None."""

from __future__ import annotations

from typing import Literal


def has_text(content: bytes | None) -> bool:
    """A power cut can leave zeros in place of any block."""
    return content is not None and content != b"" and b"\0" not in content


def choose_repair(content: bytes | None, copy: bytes, *, was_starting: bool) -> Literal["restore", "forget"] | None:
    """Tell what to do with the copy of a file.

    Unless a start of NetworkManager was interrupted, it was the owner who deleted or shortened the file.
    """
    if not has_text(copy):
        return None
    if content is None:
        return "restore" if was_starting else "forget"
    is_cut_short = was_starting and content != copy and copy.startswith(content)
    return "restore" if is_cut_short or not has_text(content) else None
