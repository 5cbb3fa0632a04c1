"""The verbs that a feature adds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

__all__ = ["Verbs"]


@dataclass(frozen=True, slots=True)
class Verbs:
    """The verbs of a feature. Its package `verbs` has a module for each, like those of `picluster.cli`."""

    after: str
    """The verb after which they are listed in the help."""
    lines: Mapping[str, str]
