"""The part `services` of the wanted state: what a node needs to run the services of the inventory (docs/guides/services.md).

A service that runs once may only be started by the holder of its address, but Debian starts services when it installs their
package. So the drop-in is written before any package is installed. The node keeps a list of everything that was added, so
that `up` can remove what the inventory no longer has.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from picluster.core.model.containers import Container, Volume, place_of
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Run, Service, drain_unit, drop_in_path, slice_of
from picluster.core.units import MEGABYTE
from picluster.inventory.apps import apps_of
from picluster.inventory.groups import groups_of, in_order
from picluster.provision.facts import Question
from picluster.provision.node_context import NodeContext, NodeImage, Source, services_of
from picluster.provision.resources import Resource, TextFile
from picluster.provision.settings import Packages
from picluster.provision.steps import SMALL_BYTES
from picluster.provision.versions import stamp_name
from picluster.services.containers import docker_defaults
from picluster.services.containers.container_mounts import mounts_of
from picluster.services.containers.image import RELEASE_LINE
from picluster.services.containers.install import (
    UNKNOWN,
    ContainerImage,
    DataDirectory,
    image_marker,
    old_images,
    packages_of,
    unit_path,
    unit_text,
)
from picluster.services.containers.inventory import IMAGE_CHECK
from picluster.services.containers.name_server import DNSMASQ, HOOK, has_name_server
from picluster.services.install.draining import drain_path, drain_text, is_drained
from picluster.services.install.service_files import seed_name
from picluster.services.install.service_resources import (
    DropIn,
    Everywhere,
    Leftovers,
    Once,
    ServiceFile,
    StartCondition,
    drop_in_text,
    file_entry,
    folders_drop_in_path,
    folders_drop_in_text,
    listed,
    orders_drop_in_path,
    orders_drop_in_text,
    unit_entry,
    updates_drop_in_path,
    updates_drop_in_text,
)
from picluster.services.install.slurm_limits import is_unavailable
from picluster.services.install.step_script import format_network_hook, list_script_resources
from picluster.services.updates.versions import Content, GroupVersion
from picluster.volumes.install import disk_formatting, volume_space
from picluster.volumes.install.volume_space import COPIES
from picluster.volumes.rules.folders import plain_volumes

PART = "services"
COPYING, MIRRORING = ("btrfs-progs",), ("drbd-utils", "e2fsprogs")
"""Packages for volumes that are copied by snapshots, and for mirrored ones."""
UNIT_FILES = "/etc/systemd/"


def question(inventory: Inventory, node: Node) -> Question:
    """The facts that decide what services need on a node."""
    services = services_of(inventory, node)
    devices = (path for service in services for path in service.devices)
    images = (image_marker(service.name) for service in services if service.container)
    return Question(
        secrets=tuple(images),
        stamps=tuple(stamp_name(service.name) for service in services),
        devices=tuple(dict.fromkeys(devices)),
        sizes=volume_space.files(inventory, node.name),
        space=(COPIES,) if volume_space.files(inventory, node.name) else (),
        modules=needed_modules(inventory, node),
        disks=disk_formatting.serials(services, node.name),
    )


def needed_modules(inventory: Inventory, node: Node) -> tuple[str, ...]:
    """The modules of the kernel that the services of this node need."""
    return tuple(dict.fromkeys(name for service in services_of(inventory, node) for name in _modules(service)))


def conditions(context: NodeContext) -> Iterator[Resource]:
    """Drop-ins that prevent services from starting without their lease or their data, and what the inventory says of other
    units of their packages. They must exist before the packages are installed, which start all of their units."""
    yield from list_script_resources(context, has_services=bool(_able(context)))
    for service in _able(context):
        if _has_update_condition(service):
            text = updates_drop_in_text().encode()
            yield StartCondition(PART, updates_drop_in_path(service.unit), text, unit=service.unit)
        if service.run is Run.ONCE:
            yield _drop_in(context, service)
        if _is_started_by_systemd(service):
            text = orders_drop_in_text(service).encode()
            yield StartCondition(PART, orders_drop_in_path(service.unit), text, unit=service.unit)
        if folders := _folders(context, service):
            text = folders_drop_in_text(service, folders).encode()
            yield StartCondition(PART, folders_drop_in_path(service.unit), text, unit=service.unit)
        yield from (file for file in _files(context, service) if _is_of_another_unit(file))


def packages(context: NodeContext) -> tuple[str, ...]:
    """The distribution's packages for services on this node."""
    able = _able(context)
    found = [name for service in able for name in service.packages if not is_unavailable(name, context.facts)]
    found += [name for service in able if service.container for name in packages_of(service.container)]
    found += [DNSMASQ for service in able if has_name_server(service)]
    volumes = [volume for service in able for volume in service.volumes]
    found += COPYING if any(volume.copy_s or volume.disks for volume in volumes) else ()
    found += MIRRORING if any(volume.mirrored for volume in volumes) else ()
    return tuple(dict.fromkeys(found))


def files(context: NodeContext) -> Iterator[Resource]:
    """Missing packages, and the files of services. A broken dpkg is repaired by the part `packages`."""
    if any(name not in context.facts.packages for name in packages(context)):
        yield Packages(PART, packages(context))
    able = _able(context)
    yield from (disk_formatting.VolumeDisk(PART, serial) for serial in disk_formatting.serials(able, context.node.name))
    yield from (DataDirectory(PART, path) for path in dict.fromkeys(volume.path for some in able for volume in some.volumes))
    if any(service.app for service in able):
        yield from (TextFile(PART, path, text.encode()) for path, text in docker_defaults.FILES.items())
    if any(map(has_name_server, able)):
        yield TextFile(PART, HOOK, format_network_hook().encode())
    yield from _images(context)
    for service in able:
        yield from (file for file in _files(context, service) if not _is_of_another_unit(file))


def handlers(context: NodeContext) -> Iterator[Resource]:
    """Removes what has left the inventory, and restarts or reloads services whose files changed. This follows the agent,
    which has read the inventory by then, and no longer starts a service that left it."""
    expected = {entry for service in _expected(context) for entry in _entries(service)}
    expected |= {file_entry(folders_drop_in_path(some.unit)) for some in _expected(context) if _folders(context, some)}
    expected |= {file_entry(path) for some in _expected(context) for path, _ in _seed_pieces(context, some)}
    yield Leftovers(PART, frozenset(expected))
    yield from _versions(context)
    for service in in_order(_able(context)):
        brought = _files(context, service)
        # A container sees the file that was there at its start.
        restart_for = tuple(file for file in brought if service.container or file.path.startswith(UNIT_FILES))
        if any(volume.is_copied for volume in service.volumes):
            restart_for += (_drop_in(context, service),)  # it opens the volume
        reload_for = tuple(file for file in brought if file not in restart_for)
        handler: Everywhere | Once = Everywhere(PART, service.unit, restart_for, reload_for, service=service.name)
        if service.run is Run.ONCE:
            is_new = drop_in_path(service.unit) not in context.facts.files
            handler = Once(PART, service.unit, restart_for, reload_for, slice=slice_of(service.name), is_new=is_new)
        yield replace(handler, restart_meaning=f"{service.name} is unavailable while it restarts")
        if is_drained(service):
            unit = drain_unit(service.name)
            drain = ServiceFile(PART, drain_path(service.name), drain_text(service).encode(), unit=unit)
            yield from (drain, Everywhere(PART, unit, (drain,), service=service.name))
    yield from old_images(PART, _images(context), context.facts)


def notes(context: NodeContext) -> Iterator[str]:
    """Services that cannot run on this node, and why; and data that no volume has."""
    services = services_of(context.inventory, context.node)
    lacks = {service: why_not for service in services if (why_not := _lack(service, context))}
    yield from dict.fromkeys(f"cannot run {service.title}: {why_not}" for service, why_not in lacks.items())
    for service in services:
        if service not in lacks and service.container and isinstance(image := _image(service, context), NodeImage):
            yield from _container_notes(service, service.container, image, context)


def unable(context: NodeContext) -> tuple[tuple[str, str], ...]:
    """The services that cannot run on this node, each with the reason."""
    lacks = ((service.name, _lack(service, context)) for service in services_of(context.inventory, context.node))
    return tuple((name, why) for name, why in lacks if why)


def _versions(context: NodeContext) -> Iterator[GroupVersion]:
    """Files of other units are needed before packages, and a file of several services cannot go back for one of them."""
    services, able = services_of(context.inventory, context.node), _able(context)
    brought = {service.name: _files(context, service) for service in services}
    users = Counter(file.path for some in brought.values() for file in some if not _is_of_another_unit(file))

    def content(service: Service) -> Content:
        image, unit = _image(service, context), unit_path(service) if service.container else ""
        own = [file for file in brought[service.name] if users[file.path] == 1 and file.path != unit]
        return Content(own, image if isinstance(image, NodeImage) else None, service in able)

    for group in groups_of(services):
        if any(service in able for service in group.services):
            yield GroupVersion(PART, group, {service.name: content(service) for service in group.services}, context)


def _container_notes(service: Service, container: Container, image: NodeImage, context: NodeContext) -> Iterator[str]:
    paths = [mount.target for mount in mounts_of(service, container, image.volumes).local]
    if paths and service.app in apps_of(context.inventory):  # the list of images lacks it yet, as in a dry run
        yield f"the image of {service.name} has data in {' and '.join(paths)}, which goes into the volume of {service.app}"
    elif paths:
        problem = f"{service.name} keeps data in {' and '.join(paths)} without a volume, so it is not copied or backed up"
        yield f'{problem}. Add "VOLUME:{paths[0]}" to its volumes, or "--tmpfs={paths[0]}" to its options'
    if container.ready == IMAGE_CHECK and not image.health and image is not UNKNOWN:
        yield f"the image of {service.name} has no HEALTHCHECK, so nothing waits for it. Write a command as its key ready"
    if container.limits.memory_mb and not context.counts_memory:
        yield f"the memory limit of {service.name} has no effect until the kernel counts memory. See picluster doctor"


def _lack(service: Service, context: NodeContext) -> str:
    """What the node lacks for the service; empty where it lacks nothing."""
    if missing := [path for path in service.devices if path not in context.facts.devices]:
        return f"it has no {' and no '.join(missing)}"
    memory_mb = context.facts.memory_bytes // MEGABYTE
    if 0 < memory_mb < service.memory_mb:
        return f"it has {memory_mb} MB of memory, but needs {service.memory_mb} MB"
    if away := service.data_elsewhere(context.node.name):
        return away
    if without := [name for name in _modules(service) if name in context.facts.missing_modules]:
        return f"its kernel has no module {without[0]}, which volumes that move need. Raspberry Pi OS has it"
    if without_disk := disk_formatting.lack(service, context):
        return without_disk
    image = _image(service, context)
    return f"its image is not available: {image}" if isinstance(image, str) else ""


def _modules(service: Service) -> Iterator[str]:
    """The modules of the kernel that its volumes need."""
    for volume in service.volumes:
        if volume.is_copied:
            yield from ("loop", *(["drbd"] if volume.mirrored else []))
            yield from ["btrfs"] if volume.copy_s or volume.disks else []


def _image(service: Service, context: NodeContext) -> NodeImage | str | None:
    """The image for this node, or why there is none; None where the service is no container."""
    if service.container is None:
        return None
    found = context.material.images
    return UNKNOWN if found is None else found[service.container.image]


def _images(context: NodeContext) -> tuple[ContainerImage, ...]:
    found = ((service.name, _image(service, context)) for service in _able(context))
    return tuple(ContainerImage(PART, name, image) for name, image in found if isinstance(image, NodeImage))


def _able(context: NodeContext) -> tuple[Service, ...]:
    """An installed service that runs once is kept up to date while its device is unplugged, since it may return any time."""
    services, there = services_of(context.inventory, context.node), listed(context.facts)
    waiting = {service.name for service in services if service.run is Run.ONCE and unit_entry(service.unit) in there}
    return tuple(
        service
        for service in services
        if not _lack(replace(service, devices=()) if service.name in waiting else service, context)
    )


def _expected(context: NodeContext) -> Iterator[Service]:
    """Services whose files stay on the node if they are there. A USB stick may be unplugged for a moment, and a registry
    out of reach; without its drop-in the service would start at the next boot."""
    there = listed(context.facts)
    for service in services_of(context.inventory, context.node):
        stays = unit_entry(service.unit) in there and not service.data_elsewhere(context.node.name)
        if stays or not _lack(service, context):
            yield service


def _is_started_by_systemd(service: Service) -> bool:
    """Other kinds of units take no command as a start condition."""
    return service.run is Run.EVERYWHERE and service.unit.endswith(".service")


def _has_update_condition(service: Service) -> bool:
    return service.container is not None and service.container.like_docker


def _entries(service: Service) -> Iterator[str]:
    yield unit_entry(service.unit)
    if service.run is Run.ONCE:
        yield file_entry(drop_in_path(service.unit))
    if _is_started_by_systemd(service):
        yield file_entry(orders_drop_in_path(service.unit))
    if _has_update_condition(service):
        yield file_entry(updates_drop_in_path(service.unit))
    if service.container:
        yield file_entry(unit_path(service))
    yield from (file_entry(_path(service, path)) for path, _ in (*service.files, *service.secrets))
    yield from (file_entry(path) for path, _ in (*service.generated_files, *service.certificates))
    if is_drained(service):
        yield from (unit_entry(drain_unit(service.name)), file_entry(drain_path(service.name)))


def _path(service: Service, path: str) -> str:
    """The path on the node of a file that the service sees at `path`. A container does not see its `node_files`."""
    place = place_of(service.name, path)
    return place if service.container and any(mount.source == place for mount in service.container.mounts) else path


def _folders(context: NodeContext, service: Service) -> list[Volume]:
    return [volume for volume in plain_volumes(context.inventory.services, context.node.name) if volume in service.volumes]


def _drop_in(context: NodeContext, service: Service) -> DropIn:
    text = drop_in_text(service, has_folders=bool(_folders(context, service)))
    return DropIn(PART, drop_in_path(service.unit), text.encode(), unit=service.unit)


def _is_of_another_unit(file: ServiceFile) -> bool:
    return file.path.startswith(UNIT_FILES) and f"/{file.unit}" not in file.path


def _seed_pieces(context: NodeContext, service: Service) -> Iterator[tuple[str, bytes]]:
    for seed in service.seeds:
        packed = context.material.service_files.get(seed_name(seed), Source(b"", 0)).content
        for number, at in enumerate(range(0, len(packed), SMALL_BYTES)):
            yield f"{seed.archive}.{number}" if number else seed.archive, packed[at : at + SMALL_BYTES]


def _files(context: NodeContext, service: Service) -> tuple[ServiceFile, ...]:
    """The files that the inventory adds for a service, secrets last. Any user of a container may read its secrets; on the
    node only root can enter their directory."""
    contents, secrets = context.material.service_files, context.material.service_secrets
    private = 0o444 if service.container else 0o600
    files = [(path, contents[source].content, contents[source].mode, False) for path, source in service.files]
    files += [(path, secrets[name], private, True) for path, name in service.secrets]
    found = [(_path(service, path), content, mode, secret) for path, content, mode, secret in files]
    found += [(path, text.encode(), 0o644, False) for path, text in service.generated_files]
    found += [(path, secrets[name], 0o600, True) for path, name in service.certificates if name in secrets]
    found += [(path, piece, 0o600, True) for path, piece in _seed_pieces(context, service)]
    image = _image(service, context)
    if service.container and isinstance(image, NodeImage):
        unit = unit_text(service, service.container, image.number, image.volumes, image.health)
        unit += f"{RELEASE_LINE}{image.release}\n" * bool(service.app and image.release)
        found.insert(0, (unit_path(service), unit.encode(), 0o644, False))
    everywhere = service.run is Run.EVERYWHERE
    return tuple(
        ServiceFile(PART, path, content, mode, secret=secret, unit=service.unit, everywhere=everywhere)
        for path, content, mode, secret in found
    )
