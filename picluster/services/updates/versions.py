"""The planner's part: the version that each group of services should have on a node, and how it differs from the installed
one. A version is what the owner has chosen, not the units that picluster makes of it."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from picluster.agent.install.agent import INVENTORY
from picluster.core.model.containers import MOUNTS, is_within, place_of
from picluster.core.model.serialization import plain
from picluster.core.model.services import Service
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.groups import Group
from picluster.provision.facts import Facts, Question
from picluster.provision.node_context import NodeContext, NodeImage
from picluster.provision.plan import Change
from picluster.provision.resources import TextFile
from picluster.provision.steps import Stamp
from picluster.provision.versions import EARLIER_IMAGES, Version, VersionChange, stamp_name
from picluster.services.containers.install import image_marker
from picluster.services.install.service_resources import listed, unit_entry

MOST_EARLIER = 100


@dataclass(frozen=True, slots=True)
class Content:
    """What the controller has for one service."""

    files: Sequence[TextFile]
    image: NodeImage | None
    is_able: bool
    """Whether the node gets them."""

    @property
    def release(self) -> str | None:
        return (self.image.release or self.image.digest) if self.image else None


@dataclass(frozen=True, slots=True, eq=False)
class GroupVersion:
    """The resource that records the version on the node."""

    part: str
    group: Group
    contents: Mapping[str, Content]
    context: NodeContext

    @property
    def question(self) -> Question:
        return Question(stamps=(*map(stamp_name, self.contents), EARLIER_IMAGES))

    def changes(self, facts: Facts) -> Iterator[Change]:
        stamps = [Version.read(facts.stamps.get(stamp_name(name), "")) for name in self.contents]
        before = max(stamps, key=lambda version: version.number)
        installed = [service for service in self.group.services if unit_entry(service.unit) in listed(self.context.facts)]
        recorded = {name: _own(stamp.parts, name) for name, stamp in zip(self.contents, stamps, strict=True)}
        had = {service.name: (before.parts and recorded[service.name]) or self._unrecorded(service) for service in installed}
        wanted = {service.name: self._wanted(service) for service in self.group.services}
        wanted |= {name: parts for name, parts in had.items() if not self.contents[name].is_able}
        parts = tuple(sorted(part for some in wanted.values() for part in some))
        # One that returns gets a new number: its data may have had a service of another name meanwhile.
        returns = any(content.is_able and name not in had for name, content in self.contents.items())
        if all(stamp.parts == parts for stamp in stamps) and not returns:
            return
        earlier = tuple(part for part in dict.fromkeys((*before.parts, *before.earlier)) if part not in parts)
        volumes = tuple(volume.name for volume in self.group.volumes if volume.is_copied)
        # A node that cannot get an image has another digest than the others, and must not count as ahead of them.
        is_whole = all(self.contents[service.name].image for service in self.group.services if service.container)
        number = max(int(self.context.now_s) if is_whole else 0, before.number + 1)
        version = Version(number, _digest(parts), "", tuple(wanted), volumes, parts, earlier[:MOST_EARLIER]).after(*stamps)
        new = [part for name, own in had.items() for part in wanted[name] - own]
        # The other daemons follow the inventory at once, so the earlier version could not come back to its place.
        changed = [] if any(part.endswith(" place") for part in new) else [name for name in had if had[name] != wanted[name]]
        app = self.group.services[0].app
        if has_other_parts := bool(app) and self._has_other_parts(app):
            changed = [name for name in wanted if name in had or self.contents[name].is_able]
        # A service that was removed has left its stamp and its data behind.
        left = {name: own for name, own in recorded.items() if own and name not in had and self.group.volumes}
        untried = [part for name, own in left.items() for part in wanted[name] - own if part.endswith(" image")]
        untried *= not (app and changed)
        untried += [] if changed else [part for part in new if part.endswith(" image")]
        unrecorded = tuple(sorted(part for own in had.values() for part in own))
        generated = {path for service in installed for path, _ in service.generated_files} | {"place"}
        known = {*before.earlier, *facts.stamps.get(EARLIER_IMAGES, "").splitlines()}
        again = [part.split(" ", 2) for part in {*new, *untried} if part in known]
        goes_back = tuple(sorted(f"{name} ({what})" for name, _, what in again if what not in generated))
        meaning = f"{', '.join(goes_back)} goes back to what it had before. If another computer has newer files, copy those"
        no_trial = f"{' and '.join(sorted(part.split()[0] for part in untried))} gets its new image without a trial"
        yield Change(
            self.part,
            f"version of {self.group.services[0].app or self.group.name}",
            "differs" if before.parts else "is not recorded",
            stamps_of(version),
            meaning=". ".join(text for text, applies in ((meaning, goes_back), (no_trial, untried)) if applies),
            version=VersionChange(
                version, before if before.parts else Version(parts=unrecorded), (*changed,), goes_back, has_other_parts
            ),
        )

    def _has_other_parts(self, app: str) -> bool:
        """Whether the node runs the app with other containers, or with other folders of the same volumes."""
        with suppress(KeyError, PiclusterError):
            known = load((self.context.facts.files[INVENTORY].content or b"").decode(errors="replace"), "the inventory")
            old, new = ([one for one in some.services if one.app == app] for some in (known, self.context.inventory))
            if any(unit_entry(one.unit) in listed(self.context.facts) for one in old) and can_exchange(old, new):
                return _layout(old) != _layout(new)
        return False

    def _wanted(self, service: Service) -> set[str]:
        content = self.contents[service.name]
        files = {file.path: (hashlib.sha256(file.content).hexdigest(), file.mode) for file in content.files}
        return _parts(service, content.release, files)

    def _unrecorded(self, service: Service) -> set[str]:
        """From the node's inventory and files: picluster 0.3.0 has recorded no versions."""
        found, content = self.context.facts.files, self.contents[service.name]
        kept = {path for path, _ in (*service.files, *service.secrets)}
        with suppress(KeyError, PiclusterError):
            known = load((found[INVENTORY].content or b"").decode(errors="replace"), "the inventory").services
            service = {other.name: other for other in known}[service.name]
        marker = found.get(image_marker(service.name))
        is_same = not marker or (content.image and marker.digest == content.image.digest)
        files = {file.path: (found[file.path].digest, found[file.path].mode) for file in content.files if file.path in found}
        gone = (path for path, _ in (*service.files, *service.secrets) if path not in kept)
        removed = dict.fromkeys(place_of(service.name, path) if service.container else path for path in gone)
        return _parts(service, content.release if is_same else "another", {**files, **removed})


def _layout(parts: Sequence[Service]) -> object:
    return {
        (one.name, *(mount for mount in one.container.mounts if not is_within(mount.source, MOUNTS)))
        for one in parts
        if one.container
    }


def can_exchange(old: Sequence[Service], new: Sequence[Service]) -> bool:
    """Whether a trial can put these parts of an app in the place of those. Volumes and addresses change at once."""

    def needs(parts: Sequence[Service]) -> object:
        return {volume.name for one in parts for volume in one.volumes}, {(one.run, one.address) for one in parts}

    return needs(old) == needs(new)


def stamps_of(version: Version) -> tuple[Stamp, ...]:
    return tuple(Stamp(stamp_name(name), version.written()) for name in version.services)


def paths_of(service: str, *versions: Version) -> set[str]:
    """The files that the service has in any of them."""
    return {part.split(" ", 2)[2] for version in versions for part in _own(version.parts, service) if " /" in part}


def _parts(service: Service, image: str | None, files: Mapping[str, object]) -> set[str]:
    """Settings without a value are left out, so that a release with a new one changes nothing."""
    container = plain(service.container and replace(service.container, image=""))
    settings = [item for item in container.items() if item[1]] if isinstance(container, dict) else []
    values = {
        "place": (service.run.value, [volume.name for volume in service.volumes if volume.is_copied]),
        "settings": settings and (settings, plain(service.ports), service.devices),
        "image": image,
    }
    return {f"{service.name} {_digest(value)} {what}" for what, value in {**values, **files}.items()}


def _own(parts: Iterable[str], service: str) -> set[str]:
    return {part for part in parts if part.startswith(f"{service} ")}


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:16]
