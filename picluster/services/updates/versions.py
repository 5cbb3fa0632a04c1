"""The planner's part: the version that each group of services should have on a node, and how it differs from the installed
one. A version is what the owner has chosen, not the units that picluster makes of it."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from picluster.agent.install.agent import INVENTORY
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import MOUNTS, is_within, mounted_file_path
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import Service
from picluster.core.private_values import format_values
from picluster.inventory.groups import ServiceGroup
from picluster.inventory.stored import read_installed
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import NodeContext, NodeImage
from picluster.provision.plan import Change
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.resources import TextFile
from picluster.provision.versions import (
    EARLIER_IMAGES,
    OFFERED_SUFFIX,
    AppVersion,
    PartKind,
    Version,
    VersionChange,
    VersionPart,
    VersionPorts,
    stamp_name,
)
from picluster.services.containers.install import image_marker_path
from picluster.services.containers.json_form import collect_version_settings
from picluster.services.containers.private_values import collect_all_values, reveal_service, values_path
from picluster.services.install.service_resources import get_installed_entries, unit_entry

MOST_EARLIER = 100


@frozen_dataclass
class ServiceContent:
    """The files and the image that the controller has for one service."""

    files: Sequence[TextFile]
    image: NodeImage | None
    is_able: bool
    """Whether the node gets these files and this image."""
    is_leaving: bool = False
    """Whether this run removes the service from the node, since its data is elsewhere now."""

    @property
    def release(self) -> str | None:
        """The digest that the image's tag named, or else that of its manifest; None without an image."""
        return (self.image.release or self.image.digest) if self.image else None


@dataclass(frozen=True, slots=True, eq=False)
class GroupVersion:
    """The resource that records the version on the node."""

    part: str
    group: ServiceGroup
    contents: Mapping[str, ServiceContent]
    context: NodeContext

    @property
    def question(self) -> FactsQuery:
        """The version stamps of the services and of an open update, and the list of earlier images."""
        return FactsQuery(stamps=(*map(stamp_name, (*self.contents, self.group.name + OFFERED_SUFFIX)), EARLIER_IMAGES))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that records the group's new version, unless the node has recorded this version already.

        It says which services change, and warns of parts that go back to an earlier state and of images that get no trial.
        """
        stamps = {name: Version.from_stamp_text(facts.stamps.get(stamp_name(name), "")) for name in self.contents}
        recorded = max(stamps.values(), key=lambda version: version.number)
        installed = self._find_installed_parts(stamps, is_recorded=bool(recorded.parts))
        wanted_parts = {service.name: self._make_wanted_parts(service) for service in self.group.services}
        wanted_parts |= {name: parts for name, parts in installed.items() if not self.contents[name].is_able}
        parts = _sort_parts(wanted_parts)
        # A service that returns gets a new number: its data may have had a service of another name meanwhile.
        has_returning_service = any(content.is_able and name not in installed for name, content in self.contents.items())
        if all(stamp.parts == parts for stamp in stamps.values()) and not has_returning_service:
            yield from self._plan_ports(stamps, recorded)
            return
        old = self._build_old_version(recorded if recorded.parts else Version(parts=_sort_parts(installed)))
        new = self._build_new_version(parts, recorded, stamps.values())
        new_parts = {part for name in installed for part in wanted_parts[name] - installed[name]}
        if has_other_layout := self._has_other_layout(old):
            changed = tuple(name for name in wanted_parts if name in installed or self.contents[name].is_able)
        elif any(part.kind is PartKind.PLACE for part in new_parts):
            changed = ()  # the daemons follow the inventory at once, so the earlier version could not come back
        else:
            changed = tuple(name for name in installed if installed[name] != wanted_parts[name])
        untried_images = set() if changed else _select_image_parts(new_parts)
        if self.group.volumes and not (self.group.services[0].app and changed):
            for name in wanted_parts.keys() - installed.keys():
                if leftover_parts := stamps[name].parts_of(name):  # it was removed, and has left its stamp and its data
                    untried_images |= _select_image_parts(wanted_parts[name] - leftover_parts)
        returning = (new_parts | untried_images) & {*recorded.earlier, *_read_earlier_images(facts)}
        goes_back = self._name_returning_parts(returning)
        has_data = any(service.mounted_volumes for service in (*self.group.services, *self.group.outside))
        older_images = _select_image_parts(returning) - _find_undone_images(recorded) if has_data else set()
        harmless = self._name_returning_parts(returning - older_images)
        yield Change(
            self.part,
            f"version of {self.group.app_name}",
            "differs" if recorded.parts else "is not recorded",
            make_version_stamps(new.stamp),
            meaning=". ".join(_describe_risks(goes_back, untried_images)),
            version=VersionChange(old, new, changed, goes_back, has_other_layout, harmless),
        )

    def _plan_ports(self, stamps: Mapping[str, Version], recorded: Version) -> Iterator[Change]:
        """Yield the change that adds the ports to the stamps of a version that stays the same."""
        ports = self._list_ports(recorded)
        outdated = {name: replace(stamp, ports=ports) for name, stamp in stamps.items() if stamp.ports != ports}
        if steps := tuple(WriteStamp(stamp_name(name), stamp.to_stamp_text()) for name, stamp in outdated.items()):
            yield Change(self.part, f"ports of {self.group.app_name}", "are not recorded", steps)

    def _list_ports(self, recorded: Version) -> tuple[VersionPorts, ...]:
        """A container that this node does not get keeps the ports that it has."""
        ports = {
            service.name: service.probed_ports if self.contents[service.name].is_able else recorded.ports_of(service.name)
            for service in self.group.services
            if service.container
        }
        return tuple(VersionPorts(name, numbers) for name, numbers in ports.items() if numbers is not None)

    def _build_old_version(self, stamp: Version) -> AppVersion:
        """Return the installed version: this stamp, with the group's services as the node's inventory has them."""
        text = self.context.file_text(INVENTORY)
        inventory = read_installed(text)
        apps = {service.app_name for service in self.group.services}
        services = inventory.services if inventory else ()
        members = tuple(service for service in services if service.app_name in apps or service.name in self.contents)
        return AppVersion(tuple(map(self._reveal_unchanged_values, members)), stamp, text)

    def _reveal_unchanged_values(self, installed: Service) -> Service:
        """A node tells only the digest of a container's private values. If that is as wanted, they are known."""
        values = collect_all_values(self.group.services).get(installed.name, {})
        file = self.context.facts.files.get(values_path(installed.name))
        is_unchanged = file is not None and file.digest == hashlib.sha256(format_values(values)).hexdigest()
        return reveal_service(installed, values) if is_unchanged else installed

    def _build_new_version(
        self, parts: tuple[VersionPart, ...], recorded: Version, replaced: Iterable[Version]
    ) -> AppVersion:
        earlier = tuple(part for part in dict.fromkeys((*recorded.parts, *recorded.earlier)) if part not in parts)
        # A node that cannot get an image has another digest than the others, and must not count as ahead of them.
        has_all_images = all(self.contents[service.name].image for service in self.group.services if service.container)
        stamp = Version(
            number=max(int(self.context.now_s) if has_all_images else 0, recorded.number + 1),
            digest=compute_part_digest(tuple(part.to_stored() for part in parts)),
            services=tuple(service.name for service in self.group.services),
            volumes=tuple(volume.name for volume in self.group.volumes if volume.is_copied),
            parts=parts,
            earlier=earlier[:MOST_EARLIER],
            ports=self._list_ports(recorded),
        )
        text = self.context.material.inventory_text.decode(errors="surrogateescape")
        return AppVersion(self.group.services, stamp.record_predecessors(*replaced), text)

    def _has_other_layout(self, old: AppVersion) -> bool:
        """Tell whether the node runs the app with other containers, or with other folders of the same volumes."""
        if not (app := self.group.services[0].app):
            return False
        before = old.containers_of(app)
        after = [service for service in self.context.inventory.services if service.app == app]
        return (
            any(map(self._is_installed, before))
            and can_exchange_containers(before, after)
            and _collect_layout(before) != _collect_layout(after)
        )

    def _name_returning_parts(self, parts: Iterable[VersionPart]) -> tuple[str, ...]:
        """Return "SERVICE (PART)" for each of these parts that the owner has chosen, to warn that it goes back to an old
        state.

        Generated files and the placement are left out.
        """
        generated = {path for service in self.group.services for path, _ in service.generated_files}
        chosen = (part for part in parts if part.kind is not PartKind.PLACE and part.path not in generated)
        return tuple(sorted(f"{part.service} ({part.name})" for part in chosen))

    def _is_installed(self, service: Service) -> bool:
        """Return whether the service's unit is in the node's list of what picluster has installed."""
        return unit_entry(service.unit) in get_installed_entries(self.context.facts)

    def _make_wanted_parts(self, service: Service) -> frozenset[VersionPart]:
        content = self.contents[service.name]
        files = {file.path: (hashlib.sha256(file.content).hexdigest(), file.mode) for file in content.files}
        return _make_parts(service, content.release, files)

    def _find_installed_parts(
        self, stamps: Mapping[str, Version], *, is_recorded: bool
    ) -> dict[str, frozenset[VersionPart]]:
        """Return the parts of each installed service's version, by name: from its stamp, or else derived from the node's
        files.

        `stamps` has the recorded versions, by service. `is_recorded` says whether the newest of them lists its parts; if
        not, all stamps are ignored.
        """
        installed = {}
        staying = (service for service in self.group.services if not self.contents[service.name].is_leaving)
        for service in filter(self._is_installed, staying):
            parts = stamps[service.name].parts_of(service.name)
            installed[service.name] = (
                frozenset(map(self._add_ports, parts)) if parts and is_recorded else self._derive_installed_parts(service)
            )
        return installed

    def _add_ports(self, part: VersionPart) -> VersionPart:
        """Return a stored part as `_collect_settings` makes it, so that only other ports count as a change."""
        if part.kind is PartKind.SETTINGS and part.digest == compute_part_digest([]):
            for service in self._build_old_version(Version()).services:
                if service.name == part.service and not collect_version_settings(service):
                    return replace(part, digest=compute_part_digest(_collect_settings(service)))
        return part

    def _derive_installed_parts(self, new_service: Service) -> frozenset[VersionPart]:
        """Derive the parts of a service's installed version from the node's inventory and files, if no stamp has them."""
        node_files = self.context.facts.files
        content = self.contents[new_service.name]
        service = next(
            (old for old in self._build_old_version(Version()).services if old.name == new_service.name), new_service
        )
        marker = node_files.get(image_marker_path(service.name))
        has_same_image = not marker or (content.image and marker.digest == content.image.digest)
        files: dict[str, tuple[str, int] | None] = {
            file.path: (node_files[file.path].digest, node_files[file.path].mode)
            for file in content.files
            if file.path in node_files
        }
        for path in (
            dict((*service.files, *service.secrets)).keys() - dict((*new_service.files, *new_service.secrets)).keys()
        ):
            files[mounted_file_path(service.name, path) if service.container else path] = None
        return _make_parts(service, content.release if has_same_image else "another", files)


def can_exchange_containers(old: Sequence[Service], new: Sequence[Service]) -> bool:
    """Return whether a trial can replace an app's old containers by the new ones: both have the same volumes and addresses.

    Volumes and addresses change at once, so no undo could take them back.
    """

    def collect_requirements(services: Sequence[Service]) -> object:
        volumes = {volume.name for service in services for volume in service.volumes}
        return volumes, {(service.run, service.address) for service in services}

    return collect_requirements(old) == collect_requirements(new)


def has_settings_of(service: Service, version: Version) -> bool:
    """Return whether the service has the settings of that version. It is True if the version has recorded none."""
    digests = {compute_part_digest(collect(service)) for collect in (_collect_settings, collect_version_settings)}
    return all(part.digest in digests for part in version.parts_of(service.name) if part.kind is PartKind.SETTINGS)


def make_version_stamps(version: Version) -> tuple[WriteStamp, ...]:
    """Return the steps that record this version on a node, one stamp for each of its services."""
    return tuple(WriteStamp(stamp_name(name), version.to_stamp_text()) for name in version.services)


def _collect_layout(services: Sequence[Service]) -> object:
    """Return the names of the containers with their mounts, as a value to compare. Files that picluster sends are left
    out."""
    return {
        (service.name, *(mount for mount in service.container.mounts if not is_within(mount.source, MOUNTS)))
        for service in services
        if service.container
    }


def _describe_risks(goes_back: Sequence[str], untried: Collection[VersionPart]) -> Iterator[str]:
    if goes_back:
        advice = "If you updated it from another computer, copy that inventory folder here first"
        yield f"{', '.join(goes_back)} reverts to an earlier version. {advice}"
    if untried:
        yield f"{' and '.join(sorted(part.service for part in untried))} gets its new image without a trial"


def _read_earlier_images(facts: Facts) -> Iterator[VersionPart]:
    """Yield the images that the node's stamp lists as used earlier, each as a part of a version."""
    for line in facts.stamps.get(EARLIER_IMAGES, "").splitlines():
        with suppress(ValueError):  # a damaged line names no image
            yield VersionPart.from_stored(line)


def _make_parts(service: Service, image: str | None, files: Mapping[str, tuple[str, int] | None]) -> frozenset[VersionPart]:
    """Return the parts of a service's version: one digest each for its placement, its settings, its image and every file.

    The digests must stay those of earlier releases, since the data names them. `files` has a digest and a mode by path.
    """
    values = {
        PartKind.PLACE: (service.run.value, [volume.name for volume in service.mounted_volumes if volume.is_copied]),
        PartKind.SETTINGS: _collect_settings(service),
        PartKind.IMAGE: image,
    }
    parts = [VersionPart(service.name, compute_part_digest(value), kind) for kind, value in values.items()]
    parts += [VersionPart(service.name, compute_part_digest(value), PartKind.FILE, path) for path, value in files.items()]
    return frozenset(parts)


def _collect_settings(service: Service) -> object:
    """The stored form leaves out the ports of a container that has no other setting. Their change needs a trial too.

    A stamp with the stored form is replaced like any other, and its data still admits the version that follows it.
    """
    settings = collect_version_settings(service)
    return to_plain(service.ports) if service.container and service.ports and not settings else settings


def _select_image_parts(parts: Iterable[VersionPart]) -> set[VersionPart]:
    return {part for part in parts if part.kind is PartKind.IMAGE}


def _find_undone_images(version: Version) -> set[VersionPart]:
    """Return the images that a rollback has taken back, which first came after the present ones."""
    ages = {part: age for age, part in enumerate(version.earlier)}
    present = {part.service: ages.get(part, 0) for part in _select_image_parts(version.parts)}
    return {part for part in _select_image_parts(ages) if ages[part] < present.get(part.service, 0)}


def _sort_parts(by_service: Mapping[str, Iterable[VersionPart]]) -> tuple[VersionPart, ...]:
    return tuple(sorted((part for parts in by_service.values() for part in parts), key=VersionPart.to_stored))


def compute_part_digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:16]
