"""Which services a node can run, and the files and images that they bring."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume, mounted_file_path
from picluster.core.model.services import RunMode, Service
from picluster.core.private_values import format_values
from picluster.provision.node_context import NodeContext, NodeImage, SourceFile, list_planned_services
from picluster.provision.steps import MAX_INLINE_BYTES
from picluster.services.containers.install import (
    UNKNOWN,
    ContainerImage,
    format_container_unit,
    unit_path,
)
from picluster.services.containers.private_values import collect_values, values_path
from picluster.services.install.service_files import seed_name
from picluster.services.install.service_resources import (
    ServiceFile,
    get_installed_entries,
    unit_entry,
)
from picluster.services.updates.node_paths import release_path
from picluster.volumes.install import disk_formatting
from picluster.volumes.rules.uncopied_folders import list_uncopied_volumes

PART = "services"


@frozen_dataclass
class _ContainerUnit(ServiceFile):
    def may_show(self, installed: bytes) -> bool:
        """The units of picluster 0.9.0 and earlier have the values of their containers."""
        return b'"values_file"' in installed or not (b'"values_file"' in self.content or b"--env=" in installed)


class NodeServices:
    """The services of one node. Each answer is computed once."""

    def __init__(self, context: NodeContext) -> None:
        self.context = context
        self.all = list_planned_services(context.inventory, context.node)
        self._installed_entries = get_installed_entries(context.facts)
        self._files: dict[str, tuple[ServiceFile, ...]] = {}

    @cached_property
    def runnable(self) -> tuple[Service, ...]:
        """The services that this node can run, and that are therefore kept up to date on it."""
        return tuple(filter(self._can_run, self.all))

    @cached_property
    def expected(self) -> tuple[Service, ...]:
        """The services whose files stay on the node if they are there. A USB stick may be unplugged for a moment, and a
        registry out of reach; without its drop-in the service would start at the next boot."""
        return tuple(filter(self._is_expected, self.all))

    @cached_property
    def images(self) -> tuple[ContainerImage, ...]:
        images = {service.name: find_image(service, self.context) for service in self.runnable}
        return tuple(ContainerImage(PART, name, image) for name, image in images.items() if isinstance(image, NodeImage))

    @cached_property
    def _plain_volumes(self) -> list[Volume]:
        return list_uncopied_volumes(self.context.inventory.services, self.context.node.name)

    def list_folders(self, service: Service) -> list[Volume]:
        """Return the service's volumes on this node that are not copied."""
        return [volume for volume in self._plain_volumes if volume in service.volumes]

    def list_files(self, service: Service) -> tuple[ServiceFile, ...]:
        if service.name not in self._files:
            self._files[service.name] = _build_files(self.context, service)
        return self._files[service.name]

    def _can_run(self, service: Service) -> bool:
        """Tell whether this node has all that the service needs.

        An installed single-instance service counts while its device is unplugged, since that may return any time.
        """
        if service.devices and service.run is RunMode.ONCE and unit_entry(service.unit) in self._installed_entries:
            service = replace(service, devices=())
        return not find_lack(service, self.context)

    def _is_expected(self, service: Service) -> bool:
        """Tell whether the service's files belong here: it can run here, or is installed and its data is not elsewhere."""
        stays = unit_entry(service.unit) in self._installed_entries and not service.describe_missing_data(
            self.context.node.name
        )
        return stays or not find_lack(service, self.context)


def find_lack(service: Service, context: NodeContext) -> str:
    """Return a phrase for the first thing that the node lacks to run the service: a device, memory, its data, a kernel
    module, a usable disk or its image. Return an empty string if it lacks nothing."""
    if missing_devices := [path for path in service.devices if path not in context.facts.devices]:
        return f"it has no {' and no '.join(missing_devices)}"
    memory_mb = context.facts.memory_bytes // MEGABYTE
    if 0 < memory_mb < service.memory_mb:
        return f"it has {memory_mb} MB of memory, but needs {service.memory_mb} MB"
    if data_problem := service.describe_missing_data(context.node.name):
        return data_problem
    if missing_modules := [name for name in list_modules(service) if name in context.facts.missing_modules]:
        return f"its kernel has no module {missing_modules[0]}, which is needed to move volumes. Raspberry Pi OS includes it"
    if disk_problem := disk_formatting.explain_unusable_disk(service, context):
        return disk_problem
    image = find_image(service, context)
    return f"its image is not available: {image}" if isinstance(image, str) else ""


def list_modules(service: Service) -> Iterator[str]:
    for volume in service.volumes:
        if volume.is_copied:
            yield from ("loop", *(["drbd"] if volume.mirrored else []))
            yield from ["btrfs"] if volume.copy_s or volume.disks else []


def find_image(service: Service, context: NodeContext) -> NodeImage | str | None:
    """Return the service's image for this node, a text that says why there is none, or None if it is no container."""
    if service.container is None:
        return None
    images = context.material.images
    return UNKNOWN if images is None else images[service.container.image]


def find_node_path(service: Service, path: str) -> str:
    """Return the path on the node of a file that the service sees at `path`. A container does not see its `node_files`."""
    place = mounted_file_path(service.name, path)
    return place if service.container and any(mount.source == place for mount in service.container.mounts) else path


def list_seed_pieces(context: NodeContext, service: Service) -> Iterator[tuple[str, bytes]]:
    """Yield the archives with the initial files of the service's volumes in small pieces, each as its path and bytes."""
    for seed in service.seeds:
        packed = context.material.service_files.get(seed_name(seed), SourceFile(b"", 0)).content
        for number, offset in enumerate(range(0, len(packed), MAX_INLINE_BYTES)):
            yield f"{seed.archive}.{number}" if number else seed.archive, packed[offset : offset + MAX_INLINE_BYTES]


def _build_files(context: NodeContext, service: Service) -> tuple[ServiceFile, ...]:
    """Build the resources for all files of a service: a container's unit, its files, secrets, certificates and seeds.

    Any user of a container may read its secrets. On the node only root can enter their directory.
    """
    contents = context.material.service_files
    secrets = context.material.service_secrets
    secret_mode = 0o444 if service.container else 0o600
    private = service.container.private_settings if service.container else ()
    files = [(path, contents[source].content, contents[source].mode, path in private) for path, source in service.files]
    files += [(path, secrets[name], secret_mode, True) for path, name in service.secrets]
    entries = [(find_node_path(service, path), content, mode, secret) for path, content, mode, secret in files]
    entries += [(path, text.encode(), 0o644, False) for path, text in service.generated_files]
    entries += [(path, secrets[name], 0o600, True) for path, name in service.certificates if name in secrets]
    entries += [(path, piece, 0o600, True) for path, piece in list_seed_pieces(context, service)]
    image = find_image(service, context)
    if service.container and isinstance(image, NodeImage):
        if values := collect_values(service.container):
            entries.append((values_path(service.name), format_values(values), 0o600, True))
        unit = format_container_unit(service, service.container, image.number, image.volumes, image.health)
        entries.insert(0, (unit_path(service), unit.encode(), 0o644, False))
        if service.container.like_docker:
            entries.insert(1, (release_path(service.unit), image.release.encode(), 0o644, False))
    everywhere = service.run is RunMode.EVERYWHERE
    return tuple(
        (_ContainerUnit if service.container and path == unit_path(service) else ServiceFile)(
            PART, path, content, mode, secret=secret, unit=service.unit, everywhere=everywhere
        )
        for path, content, mode, secret in entries
    )
