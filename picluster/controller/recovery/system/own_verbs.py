"""Runs another verb of this program as a process of its own, for one that may go on by sudo."""

from __future__ import annotations

from picluster.core.portable.processes import interact
from picluster.core.system.sudo_user import program


def run_verb(*words: str) -> int:
    """At this terminal; returns its exit code."""
    return interact([*program(), *words])
