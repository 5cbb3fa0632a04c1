"""The version of services that share their data: as the planner yields it, a node stores it, and a volume names it."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace

from picluster.core.model.serialization import plain, rebuilt

STAMPS = "/var/lib/picluster/stamps"
OFFERED = ".next"
"""Ends the names under which a node keeps a version, and its images, until their trial has ended."""
MOST_REPLACED = 20
EARLIER_IMAGES = "earlier-images"
"""A stamp (`picluster.provision.remote.edits.earlier_images`)."""
CONSENT = "consent-{}"
"""By volume, a stamp with the digest of a version that the owner lets start on it without a trial, once."""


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
    replaces: tuple[str, ...] | None = None
    """The digests of the versions that this card had before, the latest first. None in a stamp of 0.4.0."""

    @property
    def images(self) -> tuple[str, ...]:
        return _images(self.parts)

    @property
    def earlier_images(self) -> tuple[str, ...]:
        return tuple(image for image in _images(self.earlier) if image not in self.images)

    @property
    def undone_images(self) -> tuple[str, ...]:
        """Those that a rollback has taken back: they are later ones."""
        earlier = _images(self.earlier)
        return earlier[: max((earlier.index(image) for image in self.images if image in earlier), default=0)]

    def after(self, *before: Version) -> Version:
        """This version, installed in the place of those."""
        digests = (digest for version in before for digest in (version.digest, *(version.replaces or ())) if digest)
        return replace(self, replaces=tuple(dict.fromkeys(digests))[:MOST_REPLACED])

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
    is_whole: bool = False
    """Whether an app gets other containers or folders, so that all of it takes part."""


def stamp_name(service: str) -> str:
    return f"version-{service}"


def _images(parts: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(part.split()[1] for part in parts if part.split()[2:] == ["image"])
