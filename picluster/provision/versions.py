"""The version of services that share their data: as the planner yields it, a node stores it, and a volume names it."""

from __future__ import annotations

import enum
import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, cast

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.model.services import Service

STAMPS = "/var/lib/picluster/stamps"
OFFERED_SUFFIX = ".next"
"""The suffix of the names under which a node keeps a version, and its images, until their trial has ended."""
MOST_REPLACED = 20
EARLIER_IMAGES = "earlier-images"
"""The name of the stamp that lists earlier images (`picluster.volumes.remote.earlier_images`)."""
NIGHTLY_IMAGES = "nightly-images"
"""The name of the stamp with the images of the nightly run (`picluster.services.containers.nightly_images`)."""
CONSENT = "consent-{}"
"""The name of a volume's stamp with the digest of a version that the owner lets start on it once without a trial."""


class PartKind(enum.Enum):
    IMAGE = "image"
    SETTINGS = "settings"
    PLACE = "place"
    """The number of nodes on which the service runs, and which of its volumes are copied."""
    FILE = "file"


@frozen_dataclass
class VersionPart:
    """One thing that the owner has chosen for a service, identified by its digest."""

    service: str
    digest: str
    kind: PartKind
    path: str = ""
    """Where the node has it, if it is a file."""

    @property
    def name(self) -> str:
        """The file's path, or the kind of the part if it is not a file, such as `image`."""
        return self.path or self.kind.value

    def to_stored(self) -> str:
        """Return the part as `SERVICE DIGEST NAME`. The stamps of all releases have this form, and a version's digest is
        made from it."""
        return f"{self.service} {self.digest} {self.name}"

    @classmethod
    def from_stored(cls, text: str) -> VersionPart:
        """Parse a part from `SERVICE DIGEST NAME`, or raise ValueError."""
        service, digest, name = text.split(" ", 2)
        return cls(service, digest, PartKind.FILE, name) if name.startswith("/") else cls(service, digest, PartKind(name))


@frozen_dataclass
class VersionPorts:
    """The `Service.probed_ports` of one container."""

    service: str
    numbers: tuple[int, ...]


@frozen_dataclass
class Version:
    """What a node records of a version, in one stamp for each service."""

    number: int = 0
    """When it was installed, in seconds since 1970; always higher than that of the version which it replaces."""
    digest: str = ""
    """The digest of the version's parts, which is the same on all nodes. It is empty for data that names no version."""
    update: str = ""
    """The ID of the update that brought it; empty if it was installed directly."""
    services: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    """The names of the services' volumes that are copied."""
    parts: tuple[VersionPart, ...] = ()
    earlier: tuple[VersionPart, ...] = ()
    """Parts that were replaced, the latest first."""
    replaces: tuple[str, ...] | None = None
    """The digests of the versions that this card had before, the latest first. None if the stamp does not tell."""
    ports: tuple[VersionPorts, ...] = ()
    """They are no part of the digest, and a stamp may lack them."""
    is_removal: bool = False
    """Whether it has only taken the access of a user or a device away."""

    @property
    def images(self) -> tuple[str, ...]:
        return _list_image_digests(self.parts)

    @property
    def earlier_images(self) -> tuple[str, ...]:
        """The digests of the images that earlier versions had, and that this one does not have."""
        return tuple(image for image in _list_image_digests(self.earlier) if image not in self.images)

    @property
    def undone_images(self) -> tuple[str, ...]:
        """The digests of the images that a rollback has taken back. They were replaced, but are newer than the present
        ones."""
        earlier = _list_image_digests(self.earlier)
        return earlier[: max((earlier.index(image) for image in self.images if image in earlier), default=0)]

    def parts_of(self, service: str) -> frozenset[VersionPart]:
        """Return the parts of this version, such as the image and files, that belong to one service."""
        return frozenset(part for part in self.parts if part.service == service)

    def ports_of(self, service: str) -> tuple[int, ...] | None:
        return next((ports.numbers for ports in self.ports if ports.service == service), None)

    def record_predecessors(self, *predecessors: Version) -> Version:
        """Return a copy of this version whose `replaces` lists the given versions and those that they had replaced."""
        digests = (digest for version in predecessors for digest in (version.digest, *(version.replaces or ())) if digest)
        return replace(self, replaces=tuple(dict.fromkeys(digests))[:MOST_REPLACED])

    @property
    def mark(self) -> str:
        """The text by which a volume names the version that wrote its data: update ID, number and digest."""
        return f"{self.update or '-'} {self.number} {self.digest}"

    @classmethod
    def from_mark(cls, mark: str) -> Version:
        """Parse a volume's version mark, before which another word may stand. Returns the empty version for an invalid mark,
        and for one that has only the update's ID."""
        update, number, digest = ("", "", "", *mark.split())[-3:]
        return cls(int(number), digest, update.strip("-")) if number.isdecimal() else cls()

    def to_stored(self) -> dict[str, Any]:
        """Return the version as the JSON object that all releases read."""
        fields = cast("dict[str, Any]", to_plain(replace(self, parts=(), earlier=())))
        fields["parts"] = [part.to_stored() for part in self.parts]
        fields["earlier"] = [part.to_stored() for part in self.earlier]
        if not self.ports:
            del fields["ports"]
        if not self.is_removal:
            del fields["is_removal"]
        return fields

    @classmethod
    def from_stored(cls, fields: Mapping[str, Any]) -> Version:
        """Build a version from its stored JSON object, or raise TypeError or ValueError."""
        return replace(
            from_plain(cls, {**fields, "parts": [], "earlier": []}),
            parts=tuple(VersionPart.from_stored(str(text)) for text in fields.get("parts", ())),
            earlier=tuple(VersionPart.from_stored(str(text)) for text in fields.get("earlier", ())),
        )

    def to_stamp_text(self) -> str:
        """Return the version as the JSON text of its stamp on a node."""
        return json.dumps(self.to_stored())

    @classmethod
    def from_stamp_text(cls, text: str) -> Version:
        """Parse the JSON text of a stamp. A damaged stamp gives the empty version, so that `up` writes it again."""
        try:
            return cls.from_stored(json.loads(text))
        except (ValueError, TypeError):
            return cls()


@frozen_dataclass
class AppVersion:
    """One version of an app on a node: its containers, files and images.

    A lone service is an app of one. Apps that share their data have their versions together.
    """

    services: tuple[Service, ...]
    stamp: Version
    """This identifies the images, the settings and the content of the files."""
    inventory: str = ""
    """The node's inventory that has these services, in its stored format."""

    @property
    def images(self) -> dict[str, str]:
        """The reference of each container's image, by service."""
        return {service.name: service.container.image for service in self.services if service.container}

    def files_of(self, service: str) -> set[str]:
        """Return the paths on the node of the files that this version installs for a service."""
        return {part.path for part in self.stamp.parts_of(service) if part.kind is PartKind.FILE}

    def containers_of(self, app: str) -> tuple[Service, ...]:
        """Return the services of this version that belong to an app."""
        return tuple(service for service in self.services if service.app == app)


@frozen_dataclass
class VersionChange:
    """How the version that a node should have differs from the installed one."""

    old: AppVersion
    new: AppVersion
    changed: tuple[str, ...] = ()
    """The installed services whose parts differ. Empty if their earlier version could not come back."""
    goes_back: tuple[str, ...] = ()
    """The services that get a part which they had before."""
    has_other_layout: bool = False
    """Whether an app gets other containers or folders, so that all of it takes part."""
    harmless_returns: tuple[str, ...] = ()
    """Those of `goes_back` that put no older program on data: files, settings, the images of apps without data, and those
    that a rollback has taken back."""


def stamp_name(service: str) -> str:
    return f"version-{service}"


def _list_image_digests(parts: Iterable[VersionPart]) -> tuple[str, ...]:
    """Return the digests of those parts of a version that are container images, in their order."""
    return tuple(part.digest for part in parts if part.kind is PartKind.IMAGE)
