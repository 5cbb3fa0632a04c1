"""Whether services survive a dead Pi, as far as the inventory tells."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import field
from typing import Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import COMMON_DEVICES, Container, Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import RunMode, Service
from picluster.core.texts.amounts import join_first_few
from picluster.inventory.apps import DataFolder, Weight, apps_of, explain_external_volume
from picluster.inventory.images.known_images import ImageRole, LateSaving, find_known_image, find_late_saving_of_service

BEFORE_RESERVATIONS = ", but "
ALSO = ". Also, "
APP_SURVIVES = "can fail over"
ATTACHED_DEVICE = re.compile(r"/dev/(?:tty[A-Z]\w+|serial.*|hidraw\d+|usb/.+|bus/usb/\d+/\d+)")
"""Serial ports and single USB devices."""
DEVICE_FOLDERS = ("/dev", "/dev/bus", "/dev/bus/usb")
DAEMON_SOCKET = re.compile(r"(?:/var)?/run/.+\.sock")
SPARE_MB = 1_000
"""The least space that a program needs for its data, if it demands some free space besides."""


@frozen_dataclass
class BuildFindings:
    """What `up` would say of an app's builds."""

    refusals: tuple[str, ...] = ()
    reservations: tuple[str, ...] = ()


@frozen_dataclass
class AppNeeds:
    """What an app expects beyond its Compose file, and may not find. Only the controller's inventory has this."""

    app: str
    conflict: str = ""
    """The reason why it may not run beside another app."""
    missing_files: tuple[str, ...] = ()
    """The files without which `up` refuses it, relative to the inventory."""
    reservations: tuple[str, ...] = ()
    """Facts about its data that do not prevent a failover."""
    external_volumes: tuple[DataFolder, ...] = ()
    """The external volumes that would start empty, although the owner has not said so."""
    obstacles: tuple[str, ...] = ()
    """Why it does not work, each with its fix."""
    doubts: tuple[str, ...] = ()
    """Why it may not work, each with its fix."""
    check_builds: Callable[[], BuildFindings] = field(default=BuildFindings, compare=False)
    """Reads the sources, which takes too long to do for each command."""


class Folder(Protocol):
    """The files beside the inventory."""

    @property
    def images(self) -> Mapping[str, str]:
        """The list of the images that `up` has looked up."""

    def read_text(self, name: str) -> str | None: ...


def find_app_needs(inventory: Inventory, app: str) -> AppNeeds:
    return next((one for one in inventory.settings if isinstance(one, AppNeeds) and one.app == app), AppNeeds(app))


def list_possible_hosts(inventory: Inventory, service: Service) -> list[str]:
    """Return the names of the nodes that can run a service.

    A single-instance service needs the data of all other services at its address too.
    """
    floating = inventory.configuration.find_address(service.address or "") if service.run is RunMode.ONCE else None
    nodes = (node.name for node in inventory.candidates(service) if not service.describe_missing_data(node.name))
    return [name for name in nodes if floating is None or floating.is_home(name)]


def is_database_without_storage(container: Container) -> bool:
    """Return whether a container, which has no volume, is a database with neither a tmpfs nor another mount."""
    is_database = find_known_image(container.image).role is ImageRole.DATABASE
    return is_database and not container.tmpfs and not container.unmanaged_mounts


def required_free_space_mb(images: Iterable[str]) -> int:
    """Return the most free space that any of these images needs in order to start, or 0 if none is known to."""
    return max((find_known_image(image).free_mb for image in images), default=0)


def can_survive_node_failure(inventory: Inventory, name: str, services: Sequence[Service]) -> bool:
    """Return whether the named app or service is placed, and has its data, so that it outlives a dead Pi."""
    return not (_find_worst_problem(inventory, name, services) or find_app_needs(inventory, name).doubts)


def count_survived_failures(inventory: Inventory, services: Sequence[Service]) -> int:
    """Return how many Pis may fail, whichever they are, while these services keep a Pi with their data and a majority."""
    if _find_failover_obstacle(inventory, services):
        return 0
    configuration = inventory.configuration
    counts = [len(list_possible_hosts(inventory, service)) - 1 for service in services]
    if any(service.address for service in services):
        counts.append(len(configuration.electorate) - configuration.majority)
    return min(counts)


def find_loss_s(services: Iterable[Service]) -> int:
    """Return how many seconds of their changes these services may lose with their Pi."""
    return max((volume.copy_s for service in services for volume in service.volumes), default=0)


def describe_survival(
    inventory: Inventory,
    name: str,
    services: Sequence[Service],
    *,
    with_loss: bool = True,
    obstacle: str = "",
    doubt: str = "",
    folder: Folder | None = None,
) -> str:
    """Return a line that says whether the named app or service survives a dead Pi, and with what loss, or why not.

    Whether an app works is left to `up`, which starts and rehearses it. `obstacle` is a cause of failure that the inventory
    does not show, and `doubt` a possible one. A service that is no app needs the `folder`.
    """
    app = apps_of(inventory).get(name)
    needs = find_app_needs(inventory, name)
    objection = _find_worst_problem(inventory, name, services, obstacle)
    if doubts := ALSO.join(filter(None, (doubt, *needs.doubts))):
        objection = f"{objection}{ALSO}{doubts}" if objection else f"may not work on these Pis: {doubts}"
    if objection:
        return f"! {name} {objection}."
    if folder and not app and (unread := [service for service in services if _may_have_image_volume(service, folder)]):
        subject = f"the image {unread[0].container and unread[0].container.image}"
        return f"? {name} can fail over. picluster up finds out whether {subject} keeps data, and then replicates it."
    loss = _describe_loss(inventory, name, services, folder, with_keep=with_loss)
    needed_paths = [path for service in services for path in list_needed_paths(service)]
    condition = f", if each of its Pis has {' and '.join(dict.fromkeys(needed_paths))}" if needed_paths else ""
    reservations = [*_warn_of_written_shares(services), *_warn_of_device_folders(services)]
    reservations += [*needs.reservations, *needs.check_builds().reservations]
    reservations += [app.heaviest[1]] if app and app.heaviest else []
    remark = BEFORE_RESERVATIONS + ALSO.join(reservations) if reservations else ""
    return f"✓ {name} {APP_SURVIVES if app else 'survives a dead Pi'}{loss}{condition}{remark}."


def _may_have_image_volume(service: Service, folder: Folder) -> bool:
    """Tell whether only an image that has not been looked up knows if the service has any data to lose."""
    container = service.container
    if container is None or service.run is not RunMode.ONCE or service.volumes or container.image_volume_mode:
        return False
    return not (folder.images if "@" in container.image else container.image in folder.images)  # a digest gets no entry


def _describe_loss(
    inventory: Inventory, name: str, services: Sequence[Service], folder: Folder | None, *, with_keep: bool
) -> str:
    """Return the clause on what a takeover loses, or "". Without `with_keep`, it has only what programs save late."""
    lost_s = find_loss_s(services)
    if app := apps_of(inventory).get(name):
        savings = list(app.late_savings)
    else:
        read_file = folder.read_text if folder else lambda _name: None
        moving = (service for service in services if service.run is RunMode.ONCE)
        savings = [(one.name, saving) for one in moving if (saving := find_late_saving_of_service(one, read_file))]
    losses = [_describe_unsaved_data(saving, part if len(services) > 1 else "", lost_s) for part, saving in savings]
    if lost_s and with_keep:
        losses.append(f"about the last {lost_s} s of its {'other ' if losses else ''}changes")
    return f", and loses {', and '.join(losses)}" if losses else ""


def _describe_unsaved_data(saving: LateSaving, container: str, keep_s: int) -> str:
    data = f"the {saving.data} of {container}" if container else f"its {saving.data}"
    if saving.interval_s is None:
        return f"{data} since the last save (at an unknown interval)"
    if math.isinf(saving.interval_s):
        return f"up to all of {data}"
    total_s = saving.interval_s + keep_s
    duration = f"{total_s:.0f} s" if total_s < 120 else f"{math.ceil(total_s / 60)} min"
    return f"up to the last {duration} of {data}"


def _warn_of_written_shares(services: Iterable[Service]) -> Iterator[str]:
    paths = dict.fromkeys(
        mount.source
        for container in (service.container for service in services if service.container)
        for mount in container.mounts
        if not mount.read_only and any(is_within(mount.source, share) for share in container.shares)
    )
    if paths:
        yield f"picluster neither copies nor backs up what it writes to {join_first_few(list(paths))}"


def _warn_of_device_folders(services: Iterable[Service]) -> Iterator[str]:
    containers = [service.container for service in services if service.container]
    sources = {mount.source for container in containers for mount in container.mounts}
    sources |= {mount.source for container in containers for mount in container.unmanaged_mounts}
    if folders := sorted(sources.intersection(DEVICE_FOLDERS)):
        yield f"{folders[0]} has only the devices of the Pi that runs it"


def list_needed_paths(service: Service) -> Iterator[str]:
    """Yield the devices, sockets and shares that a node must have for the service, except a container's `COMMON_DEVICES`."""
    container = service.container
    if container is None:
        yield from service.devices
        return
    sources = [*service.devices, *(mount.source for mount in container.mounts)]
    sources += [mount.source for mount in container.unmanaged_mounts]
    sources += [device.source for device in container.devices]
    yield from (path for path in sources if path.startswith("/dev/") and path.split("/")[2] not in COMMON_DEVICES)
    yield from (path for path in sources if DAEMON_SOCKET.fullmatch(path))
    yield from container.shares


def is_attached_device(path: str) -> bool:
    """Tell whether a path leads to hardware that somebody has connected to one Pi, such as a stick or a HAT."""
    return bool(ATTACHED_DEVICE.fullmatch(path))


def describe_survival_of_all(inventory: Inventory, folder: Folder | None = None) -> list[str]:
    """Return a line for each app and other service on whether it survives a dead Pi; those that do not come last."""
    groups: dict[str, list[Service]] = {}
    for service in inventory.services:
        groups.setdefault(service.app_name, []).append(service)
    names = sorted(groups, key=lambda name: not can_survive_node_failure(inventory, name, groups[name]))
    return [describe_survival(inventory, name, groups[name], folder=folder) for name in names]


def _find_worst_problem(inventory: Inventory, name: str, services: Sequence[Service], obstacle: str = "") -> str:
    """Return why an app or service cannot start or survive a dead Pi; an empty string if nothing is known to prevent it.

    The text is the rest of a sentence that begins with the name.
    """
    app = apps_of(inventory).get(name)
    weight, note = app.heaviest if app and app.heaviest else (None, "")
    cause = note if weight is Weight.DOES_NOT_WORK else obstacle or _find_space_shortage(services)
    needs = find_app_needs(inventory, name)
    if cause := needs.conflict or cause or ALSO.join(needs.obstacles):
        return f"does not work on these Pis: {cause}"
    if refusals := needs.check_builds().refusals:
        return f"cannot be built: {ALSO.join(refusals)}"
    if paths := needs.missing_files:
        return f"cannot start yet: it needs {join_first_few(paths)}. Create the missing paths"
    if folders := needs.external_volumes:
        return f"cannot start yet: {'. '.join(explain_external_volume(name, folders[0]))}"
    cause = note if weight is Weight.LOSES_DATA else _find_failover_obstacle(inventory, services)
    return cause and f"does not survive a dead Pi: {cause}"


def _find_space_shortage(services: Sequence[Service]) -> str:
    """Return cause and fix if a volume is too small for its program to start, or else an empty string."""
    for service in services:
        free_mb = required_free_space_mb([service.container.image]) if service.container else 0
        for volume in service.volumes if free_mb else ():
            if 0 < volume.size_mb < free_mb + SPARE_MB and not volume.disks and not volume.grows:
                section = "apps" if volume.name == service.app else "volumes"
                cause = f"{service.name} will not start with less than {format_size(free_mb * MEGABYTE)} free"
                return f"{cause}. Set a larger size in [{section}.{volume.name}]"
    return ""


def _find_failover_obstacle(inventory: Inventory, services: Sequence[Service]) -> str:
    """Return why these services cannot fail over and how to fix that, or an empty string if they can. The obstacles are
    voters that cannot lose one, a service with fewer than two possible hosts, a USB stick, and a database without a volume;
    only the first is named."""
    configuration = inventory.configuration
    if any(service.address for service in services) and not configuration.has_quorum(configuration.voters[1:]):
        return "without it the voters have no majority. Add a third Pi, or a witness: picluster node add"
    for service in services:
        if len(homes := list_possible_hosts(inventory, service)) < 2:
            return _explain_single_host(inventory, service, homes)
        if sticks := list(filter(is_attached_device, list_needed_paths(service))):
            return f"it runs only where {sticks[0]} is plugged in. That Pi must be one of {', '.join(homes)}"
        if service.container and not service.volumes and is_database_without_storage(service.container):
            return f"the database {service.name} has no volume, so it would start empty. Give it one"
    return ""


def _explain_single_host(inventory: Inventory, service: Service, homes: Sequence[str]) -> str:
    """Return why fewer than two nodes can run a service, and what to change in the inventory. `homes` has the one node that
    can run it, or is empty."""
    services_at_address = (
        inventory.services_of(service.address) if service.address and service.run is RunMode.ONCE else (service,)
    )
    owners: dict[Volume, Service] = {volume: other for other in (*services_at_address, service) for volume in other.volumes}
    for volume, owner in owners.items():
        if len(volume.nodes) < 2:
            is_app_volume = volume.name == owner.app
            subject = "its data" if is_app_volume else f"the volume {volume.name}"
            section = "apps" if is_app_volume else "volumes"
            keep = "" if volume.is_copied or owner.run is RunMode.EVERYWHERE else ', and keep = "10 s"'
            return f"{subject} is only on {volume.nodes[0]}. Add a second node to `nodes` in [{section}.{volume.name}]{keep}"
    if len(inventory.candidates(service)) < 2:
        key = f"nodes in [apps.{service.app}]" if service.app else f"candidates in [addresses.{service.address}]"
        return f"only {homes[0]} may run it. Add a second node{f' to {key}' if service.address else ''}"
    return f"{f'only {homes[0]}' if homes else 'no single node'} has all of its data. Give all of its volumes the same nodes"
