"""The version of services that share their data: as the planner yields it, a node stores it, and a volume names it."""

from __future__ import annotations

import json
from dataclasses import dataclass

from picluster.core.model.serialization import plain, rebuilt

STAMPS = "/var/lib/picluster/stamps"
OFFERED = ".next"
"""Ends the names under which a node keeps a version, and its images, until their trial has ended."""


@dataclass(frozen=True, slots=True)
class Version:
    number: int = 0
    """When it was installed, in seconds since 1970; always higher than that of the version which it replaces."""
    digest: str = ""
    """Of its parts: the same on all nodes. Empty for data that names no version."""
    update: str = ""
    """The ID of the update that brought it; empty if it was installed directly."""
    services: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    """The names of those that are copied."""
    parts: tuple[str, ...] = ()
    """`SERVICE DIGEST WHAT` for its `image`, `settings` and `place`, and for the path of each file."""
    earlier: tuple[str, ...] = ()
    """Parts that were replaced, the latest first."""

    def can_use(self, data: Version) -> bool:
        """A later version may migrate data; an earlier one must never see it."""
        return not data.digest or self.digest == data.digest or self.number > data.number

    @property
    def mark(self) -> str:
        return f"{self.update or '-'} {self.number} {self.digest}"

    @classmethod
    def of_mark(cls, mark: str) -> Version:
        """A word may stand before it. The marks of picluster 0.3.0 have only the update's ID."""
        update, number, digest = ("", "", "", *mark.split())[-3:]
        return cls(int(number), digest, update.strip("-")) if number.isdecimal() else cls()

    def written(self) -> str:
        return json.dumps(plain(self))

    @classmethod
    def read(cls, text: str) -> Version:
        """A damaged stamp counts as none, so that `up` writes it again."""
        try:
            return rebuilt(cls, json.loads(text))
        except (ValueError, TypeError):
            return cls()


@dataclass(frozen=True, slots=True)
class VersionChange:
    """What a change of a plan means for one node."""

    version: Version
    before: Version
    changed: tuple[str, ...] = ()
    """The installed services whose parts differ. Empty if their earlier version could not come back."""
    goes_back: tuple[str, ...] = ()
    """The services that get a part which they had before."""


def stamp_name(service: str) -> str:
    return f"version-{service}"
