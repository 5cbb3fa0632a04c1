"""The part `services` of the wanted state: what a node needs to run the services of the inventory (docs/guides/services.md).

A single-instance service may only be started by the holder of its address, but Debian starts services when it installs their
package. So the drop-in is written before any package is installed. The node keeps a list of everything that was added, so
that `up` can remove what the inventory no longer has.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from picluster.core.model.containers import Container
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import RunMode, Service, drain_unit, drop_in_path, slice_of
from picluster.inventory.apps import apps_of
from picluster.inventory.groups import group_services_by_data, sort_by_start_order
from picluster.provision.facts import FactsQuery
from picluster.provision.node_context import NodeContext, NodeImage, list_planned_services
from picluster.provision.plan import RESTART_NOTICE, Change
from picluster.provision.resources import Resource, TextFile
from picluster.provision.settings import Packages
from picluster.provision.versions import NIGHTLY_IMAGES, stamp_name
from picluster.services.builds.install import BuildCache
from picluster.services.card.install import DamagedCard, list_verification
from picluster.services.containers import docker_defaults
from picluster.services.containers.container_mounts import plan_container_mounts
from picluster.services.containers.image import WRONG_BOARD
from picluster.services.containers.install import (
    UNKNOWN,
    DataDirectory,
    image_link_path,
    image_marker_path,
    list_container_packages,
    plan_old_image_removal,
    unit_path,
)
from picluster.services.containers.inventory import IMAGE_CHECK
from picluster.services.containers.name_server import DNSMASQ, has_name_server
from picluster.services.containers.private_values import collect_values, values_path
from picluster.services.install import node_services
from picluster.services.install.draining import drain_path, format_drain_unit, needs_drain_unit
from picluster.services.install.logs import LOG_FOLDER, list_allowance_files
from picluster.services.install.node_services import (
    NodeServices,
    find_image,
    find_lack,
    find_node_path,
    list_modules,
    list_seed_pieces,
)
from picluster.services.install.runtime import list_disposable_files, list_runtime_resources
from picluster.services.install.service_resources import (
    DropIn,
    EverywhereUnit,
    Leftovers,
    OnceUnit,
    ServiceFile,
    StartCondition,
    boot_drop_in_path,
    file_entry,
    folders_drop_in_path,
    format_boot_drop_in,
    format_folders_drop_in,
    format_lease_drop_in,
    format_orders_drop_in,
    format_updates_drop_in,
    orders_drop_in_path,
    unit_entry,
)
from picluster.services.install.slurm_limits import is_unavailable
from picluster.services.install.time_zone import list_time_zone_restarts
from picluster.services.install.timers import list_timer_entries, list_timer_resources
from picluster.services.links.install import list_link_modules, list_link_resources
from picluster.services.updates.node_paths import lasting_hook_path, release_path
from picluster.services.updates.versions import GroupVersion, ServiceContent
from picluster.volumes.install import disk_formatting, volume_space
from picluster.volumes.install.volume_space import COPIES

PART = node_services.PART
SNAPSHOT_PACKAGES = ("btrfs-progs",)
"""The packages for volumes that are copied by snapshots."""
MIRROR_PACKAGES = ("drbd-utils", "e2fsprogs")
"""The packages for mirrored volumes."""
UNIT_FILES = "/etc/systemd/"


def build_fact_query(inventory: Inventory, node: Node) -> FactsQuery:
    services = list_planned_services(inventory, node)
    devices = (path for service in services for path in service.devices)
    images = (image_marker_path(service.name) for service in services if service.container)
    return FactsQuery(
        secrets=tuple(images),
        links=tuple(image_link_path(service.name) for service in services if service.container),
        stamps=(*(stamp_name(service.name) for service in services), NIGHTLY_IMAGES),
        devices=tuple(dict.fromkeys(devices)),
        sizes=volume_space.list_image_paths(inventory, node.name),
        space=(COPIES,) if volume_space.list_image_paths(inventory, node.name) else (),
        modules=list_needed_modules(inventory, node),
        disks=disk_formatting.list_disk_serials(services, node.name),
    )


def list_needed_modules(inventory: Inventory, node: Node) -> tuple[str, ...]:
    services = list_planned_services(inventory, node)
    volume_modules = dict.fromkeys(name for service in services for name in list_modules(service))
    return (*volume_modules, *list_link_modules(inventory, services))


def list_start_conditions(context: NodeContext) -> Iterator[Resource]:
    """Yield the drop-ins that keep services from starting without their lease or data, and the runtime that they call.

    The inventory's files for other units of the services' packages are included. All must exist before the packages are
    installed, which start all of their units.
    """
    services = NodeServices(context)
    yield from list_runtime_resources(context, has_services=bool(services.runnable))
    for service in services.runnable:
        if service.run is RunMode.ONCE:
            yield _build_lease_drop_in(services, service)
        if _is_like_docker(service):
            text = format_updates_drop_in(service, has_folders=bool(services.list_folders(service))).encode()
            yield StartCondition(PART, lasting_hook_path(service.unit), text, unit=service.unit)
        if _is_started_by_systemd(service):
            text = format_orders_drop_in(service).encode()
            yield StartCondition(PART, orders_drop_in_path(service.unit), text, unit=service.unit)
        if _needs_boot_drop_in(service):
            yield ServiceFile(
                PART, boot_drop_in_path(service.unit), format_boot_drop_in(service).encode(), unit=service.unit
            )
        if folders := services.list_folders(service):
            text = format_folders_drop_in(service, folders).encode()
            yield StartCondition(PART, folders_drop_in_path(service.unit), text, unit=service.unit)
        yield from (file for file in services.list_files(service) if _is_of_another_unit(file))


def list_service_packages(context: NodeContext) -> tuple[str, ...]:
    runnable = NodeServices(context).runnable
    names = [name for service in runnable for name in service.packages if not is_unavailable(name, context.facts)]
    names += [name for service in runnable if service.container for name in list_container_packages(service.container)]
    names += [DNSMASQ for service in runnable if has_name_server(service)]
    volumes = [volume for service in runnable for volume in service.volumes]
    names += SNAPSHOT_PACKAGES if any(volume.copy_s or volume.disks for volume in volumes) else ()
    names += MIRROR_PACKAGES if any(volume.mirrored for volume in volumes) else ()
    return tuple(dict.fromkeys(names))


def list_service_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield what the node's services need installed: missing packages, disks, data folders, images and files.

    A broken dpkg is repaired by the part `packages`.
    """
    package_names = list_service_packages(context)
    if any(name not in context.facts.packages for name in package_names):
        yield Packages(PART, package_names)
    services = NodeServices(context)
    yield _build_damaged_card(services)
    runnable = services.runnable
    yield from (
        disk_formatting.VolumeDisk(PART, serial) for serial in disk_formatting.list_disk_serials(runnable, context.node.name)
    )
    yield from (
        DataDirectory(PART, path)
        for path in dict.fromkeys(volume.path for service in runnable for volume in service.volumes)
    )
    if any(map(_is_like_docker, runnable)):
        yield from (TextFile(PART, path, text.encode()) for path, text in docker_defaults.FILES.items())
    yield from list_link_resources(context, services.expected)
    if any(service.container for service in runnable):
        yield LOG_FOLDER
    yield from services.images
    for service in runnable:
        yield from list_allowance_files(context, service)
        yield from list_disposable_files(context, service)
        yield from (file for file in services.list_files(service) if not _is_of_another_unit(file))


def _build_damaged_card(services: NodeServices) -> DamagedCard:
    with_image = {image.service for image in services.images}
    return DamagedCard(PART, tuple(service.name for service in services.all if service.name not in with_image))


def list_service_handlers(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that remove what has left the inventory, and update, restart or reload changed services.

    They come after the agent, which has read the inventory by then, and no longer starts a service that left it.
    """
    services = NodeServices(context)
    expected = (entry for service in services.expected for entry in _list_expected_entries(services, service))
    yield Leftovers(PART, frozenset(expected))
    if context.facts.build_contexts:
        yield BuildCache(PART, tuple(service.container.image for service in services.all if service.container))
    yield from _list_group_versions(services)
    for service in sort_by_start_order(services.runnable):
        service_files = services.list_files(service)
        # A container sees the file that was there at its start.
        restart_for = tuple(file for file in service_files if service.container or file.path.startswith(UNIT_FILES))
        restart_for += tuple(list_disposable_files(context, service))
        if any(volume.is_copied for volume in service.volumes):
            restart_for += (_build_lease_drop_in(services, service),)  # it opens the volume
        reload_for = tuple(file for file in service_files if file not in restart_for)
        handler: EverywhereUnit | OnceUnit = EverywhereUnit(
            PART, service.unit, restart_for, reload_for, service=service.name
        )
        if service.run is RunMode.ONCE:
            is_new = drop_in_path(service.unit) not in context.facts.files
            handler = OnceUnit(PART, service.unit, restart_for, reload_for, slice=slice_of(service.name), is_new=is_new)
        yield replace(handler, restart_meaning=RESTART_NOTICE.format(service.name))
        yield from list_time_zone_restarts(context, service)
        if needs_drain_unit(service):
            unit = drain_unit(service.name)
            drain = ServiceFile(PART, drain_path(service.name), format_drain_unit(service).encode(), unit=unit)
            yield from (drain, EverywhereUnit(PART, unit, (drain,), service=service.name))
    for service in services.runnable:
        yield from list_timer_resources(context, service)
    yield from plan_old_image_removal(PART, services.images, context.facts)
    yield from list_verification(context, _build_damaged_card(services))


def list_service_notes(context: NodeContext) -> Iterator[str]:
    """Yield remarks for the plan: which services cannot run on this node and why, and warnings about its containers."""
    services = list_planned_services(context.inventory, context.node)
    lacks = {service: lack for service in services if (lack := find_lack(service, context))}
    yield from dict.fromkeys(f"cannot run {service.app_name}: {lack}" for service, lack in lacks.items())
    for module in list_link_modules(context.inventory, services):
        if module in context.facts.missing_modules:
            yield f"its kernel has no module {module}, so its apps cannot reach others by name. Raspberry Pi OS includes it"
    for service in services:
        if service not in lacks and service.container and isinstance(image := find_image(service, context), NodeImage):
            yield from _list_container_notes(service, service.container, image, context)


def list_unrunnable_services(context: NodeContext) -> tuple[tuple[str, str], ...]:
    lacks = (
        (service.name, find_lack(service, context)) for service in list_planned_services(context.inventory, context.node)
    )
    return tuple((name, lack) for name, lack in lacks if lack)


def list_services_left_behind(context: NodeContext) -> Iterator[Change]:
    """Yield a change without steps for each app or service that this node should have as the inventory says, and cannot get.

    A node that merely is not suited for a service is none of these, unless it holds the service's address, or has the
    service with another image: then that would go on as it was.
    """
    services = NodeServices(context)
    held_addresses = context.facts.agent.holds if context.facts.agent else ()
    unmet = {}
    for service in (service for service in services.all if service not in services.runnable):
        lack = find_lack(service, context)
        image = find_image(service, context)
        if isinstance(image, str) and lack.endswith(image):
            is_left = not image.startswith(WRONG_BOARD) or image_marker_path(service.name) in context.facts.files
        else:
            is_left = service in services.expected and service.address in held_addresses
        if is_left:
            unmet[service.app_name] = f"{service.app_name} differs from the inventory because {lack}"
    return (Change(PART, name, "cannot be installed", (), unmet=text) for name, text in unmet.items())


def _list_group_versions(services: NodeServices) -> Iterator[GroupVersion]:
    """Yield a version resource for each group of services that is updated together and can run on this node.

    Two kinds of files are in no version: those of other units are needed before packages, and a file of several services
    cannot go back for one of them.
    """
    context = services.context
    runnable_names = {service.name for service in services.runnable}
    expected_names = {service.name for service in services.expected}
    files_by_service = {service.name: services.list_files(service) for service in services.all}
    user_counts = Counter(
        file.path for service_files in files_by_service.values() for file in service_files if not _is_of_another_unit(file)
    )

    def collect_content(service: Service) -> ServiceContent:
        """Return the files and the image that make up the service's version, and whether it can run here."""
        image = find_image(service, context)
        derived_paths = (
            (unit_path(service), release_path(service.unit), values_path(service.name)) if service.container else ()
        )
        versioned_files = [
            file for file in files_by_service[service.name] if user_counts[file.path] == 1 and file.path not in derived_paths
        ]
        return ServiceContent(
            versioned_files,
            image if isinstance(image, NodeImage) else None,
            is_able=service.name in runnable_names,
            is_leaving=service.name not in expected_names,
        )

    for group in group_services_by_data(services.all):
        if any(service.name in runnable_names for service in group.services):
            yield GroupVersion(PART, group, {service.name: collect_content(service) for service in group.services}, context)


def _list_container_notes(service: Service, container: Container, image: NodeImage, context: NodeContext) -> Iterator[str]:
    """Yield remarks on the container's data without a volume, a missing HEALTHCHECK, and a memory limit without effect."""
    paths = [mount.target for mount in plan_container_mounts(service, container, image.volumes).local]
    if paths and service.app in apps_of(context.inventory):  # the list of images lacks it yet, as in a dry run
        yield f"the image of {service.name} has data in {' and '.join(paths)}, which goes into the volume of {service.app}"
    elif paths and service.run is RunMode.ONCE:
        yield f"the image of {service.name} has data in {' and '.join(paths)}, which gets a volume"
    elif paths:
        problem = f"{service.name} keeps data in {' and '.join(paths)} without a volume, so it is not copied or backed up"
        yield f'{problem}. Add "VOLUME:{paths[0]}" to its volumes, or "--tmpfs={paths[0]}" to its options'
    if container.ready == IMAGE_CHECK and not image.health and image is not UNKNOWN:
        yield f"the image of {service.name} has no HEALTHCHECK, so nothing waits until it is ready. Set a command in `ready`"
    if container.limits.memory_mb and not context.has_memory_accounting:
        yield f"the memory limit of {service.name} has no effect until memory accounting is enabled. See picluster doctor"


def _is_started_by_systemd(service: Service) -> bool:
    """Tell whether the service runs everywhere as a `.service` unit. Other units take no command as a start condition."""
    return service.run is RunMode.EVERYWHERE and service.unit.endswith(".service")


def _needs_boot_drop_in(service: Service) -> bool:
    """Tell whether the service runs everywhere with a unit of the owner's choice, which may lack an [Install] section."""
    return service.run is RunMode.EVERYWHERE and not (service.container or service.answers_at)


def _is_like_docker(service: Service) -> bool:
    return service.container is not None and service.container.like_docker


def _list_expected_entries(services: NodeServices, service: Service) -> Iterator[str]:
    """Yield the service's files and units as entries of the node's list, so that `Leftovers` does not remove them."""
    if services.list_folders(service):
        yield file_entry(folders_drop_in_path(service.unit))
    yield from (file_entry(path) for path, _ in list_seed_pieces(services.context, service))
    yield from (file_entry(file.path) for file in list_allowance_files(services.context, service))
    yield from (file_entry(file.path) for file in list_disposable_files(services.context, service))
    yield from list_timer_entries(services.context, service)
    yield unit_entry(service.unit)
    if service.run is RunMode.ONCE:
        yield file_entry(drop_in_path(service.unit))
    if _is_started_by_systemd(service):
        yield file_entry(orders_drop_in_path(service.unit))
    if _needs_boot_drop_in(service):
        yield file_entry(boot_drop_in_path(service.unit))
    if _is_like_docker(service):
        yield file_entry(lasting_hook_path(service.unit))
        yield file_entry(release_path(service.unit))
    if service.container:
        yield file_entry(unit_path(service))
    if collect_values(service.container):
        yield file_entry(values_path(service.name))
    yield from (file_entry(find_node_path(service, path)) for path, _ in (*service.files, *service.secrets))
    yield from (file_entry(path) for path, _ in (*service.generated_files, *service.certificates))
    if needs_drain_unit(service):
        yield from (unit_entry(drain_unit(service.name)), file_entry(drain_path(service.name)))


def _build_lease_drop_in(services: NodeServices, service: Service) -> DropIn:
    """Return the systemd drop-in that ties the service to the lease of its address, and opens its volumes."""
    text = format_lease_drop_in(service, has_folders=bool(services.list_folders(service)))
    return DropIn(PART, drop_in_path(service.unit), text.encode(), unit=service.unit)


def _is_of_another_unit(file: ServiceFile) -> bool:
    """Tell whether the file lies below /etc/systemd, and configures something else than its service's own unit."""
    return file.path.startswith(UNIT_FILES) and f"/{file.unit}" not in file.path
