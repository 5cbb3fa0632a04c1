"""Judges what an edit does to services: where they run, and which folders they see."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.controller.edits.findings import Finding, Notice, RefusalCode, RequiredNodes, RequiredStop, join_unique_names
from picluster.controller.edits.holdings import EditSituation, runners
from picluster.controller.edits.image_folders import judge_node_folders
from picluster.controller.edits.renames import find_replaced_services, list_data_mounts, map_mounted_folders
from picluster.core.model.containers import DATABASE_FOLDERS, LOCAL_DATA, image_folder, is_within
from picluster.core.model.services import RunMode, Service
from picluster.inventory.apps import apps_of
from picluster.provision.plan import Refusal
from picluster.sites.name_report import describe_lost_links
from picluster.sites.settings import HTTP_PORTS, Sites


def judge_services(situation: EditSituation, successors: Mapping[Service, Service]) -> Iterator[Finding]:
    """Yield the notices, stops and refusals for each installed service that the edit removes, renames or changes."""
    replaced = find_replaced_services(situation, successors)
    lost_links = (text for _, old in situation.list_inventories() for text in describe_lost_links(old, situation.asked))
    yield from map(Notice, dict.fromkeys(lost_links))
    for old, nodes in situation.installed_services.items():
        new = successors.get(old)
        if new is None or old in replaced:
            yield Notice(f"{old.name} will be stopped and removed")
        elif old.name != new.name:
            images = {service.container.image for service in (old, new) if service.container}
            has_untried_image = old.volumes and (
                len(images) > 1 or any(old.name in holdings.undone for holdings in situation.seen.values())
            )
            has_untried_image = has_untried_image and not (old.app and old.app == new.app)  # the app's next version is tried
            image_warning = (
                ". Its new image gets no trial run and must not be an earlier version" if has_untried_image else ""
            )
            yield Notice(f"{old.name} will be stopped and restarted as {new.name}{image_warning}")
            if old.volumes and situation.asked.backup:
                yield Notice(f"existing backups keep the name {old.name}: picluster backup --list")
        if new is None or new.name != old.name:
            local_path = f"{LOCAL_DATA}/{old.name}"
            if nodes_with_data := [node for node, holdings in situation.seen.items() if holdings.has_data(local_path)]:
                yield Notice(
                    f"files that {old.name} wrote outside its volumes "
                    f"stay in {local_path} on {join_unique_names(nodes_with_data)}"
                )
        yield from _judge_lease_change(situation, old, new, nodes)
        if new is not None:
            yield from _judge_port_handover(situation, old, new, nodes)
            yield from _name_closed_ports(situation, old, new)
            yield from _judge_mount_changes(situation, old, new)
            yield from judge_node_folders(situation, old, new, nodes)
            yield from _refuse_if_no_node_can_run(situation, old, new, nodes)


def _judge_lease_change(
    situation: EditSituation, old: Service, new: Service | None, nodes: tuple[str, ...]
) -> Iterator[Finding]:
    """Yield findings that stop the service and require all of its nodes, if its address, its `run` or its unit changes.

    Only a common lease prevents two copies, and each node takes the lease that its own inventory names. The address counts
    only for a single-instance service, and the unit only for one with volumes. Other services that use its copied volumes
    after the edit are compared with it too.
    """
    volume_names = {volume.name for volume in old.volumes}
    new_services = [
        service
        for service in situation.asked.services
        if service is new or any(volume.name in volume_names and volume.is_copied for volume in service.volumes)
    ]
    for new_service in new_services:
        is_replaced = new_service.name == old.name and new_service.unit != old.unit and bool(volume_names)
        if is_replaced or (
            RunMode.ONCE in (old.run, new_service.run) and (new_service.address, new_service.run) != (old.address, old.run)
        ):
            if is_replaced:
                setting = "unit"
            elif new_service.run is old.run:
                setting = "address"
            else:
                setting = "run mode"
            yield from (
                RequiredNodes(new_service.name, f"the new {setting} of {new_service.name}", nodes),
                RequiredStop(old.name),
                RequiredStop(new_service.name),
            )


def _judge_port_handover(situation: EditSituation, old: Service, new: Service, nodes: tuple[str, ...]) -> Iterator[Finding]:
    """Yield findings that stop the service first, if it gives up a port that another service takes on one of its nodes.

    An update comes last, so the service would still have the port when the other one starts.
    """
    released_ports = _list_node_ports(situation, old) - _list_node_ports(situation, new)
    for other in situation.asked.services:
        if (
            other is not new
            and released_ports & _list_node_ports(situation, other)
            and {*nodes} & {*runners(situation.asked, other)}
        ):
            yield from (
                RequiredNodes(new.name, "", tuple(node for node in nodes if node in situation.changeable)),
                RequiredStop(old.name),
            )


def _list_node_ports(situation: EditSituation, service: Service) -> set[str]:
    """Return the ports that the service takes at all addresses of a node."""
    if service.answers_at and (sites := situation.asked.setting(Sites)):
        return {str(port) for port in (*HTTP_PORTS, *(site.listen for site in sites.sites if site.listen))}
    return {str(port) for port in service.ports if not port.at}


def _name_closed_ports(situation: EditSituation, old: Service, new: Service) -> Iterator[Notice]:
    """Yield a notice with the ports of an app that stay published, but become private.

    This needs no edit: the nodes may have opened a port that Compose binds to an address outside the subnet.
    """
    private = _list_ports(new, is_open=False) - _list_ports(new, is_open=True)
    if new.app and (closed := _list_ports(old, is_open=True) & private):
        fix = "To keep a port open, remove its IP address in the Compose file"
        if situation.asked.subnet is None:
            fix += ", or set subnet in [network]"
        yield Notice(f"{new.name} closes {join_unique_names(_format_ports(closed))} to your network. {fix}")


def _format_ports(ports: set[tuple[int, str]]) -> Iterator[str]:
    """Yield texts such as "8080/tcp", with consecutive ports as one range."""
    for first, protocol in sorted(port for port in ports if (port[0] - 1, port[1]) not in ports):
        last = first
        while (last + 1, protocol) in ports:
            last += 1
        yield f"{first}/{protocol}" if first == last else f"{first}-{last}/{protocol}"


def _list_ports(service: Service, *, is_open: bool) -> set[tuple[int, str]]:
    """Return the number and protocol of each published port that the network reaches, or of each that it does not."""
    if service.container is None:
        return set()
    door_ports = {(number, "tcp") for number in service.container.door_ports}
    ports = {(port.number, port.protocol) for port in service.ports}
    ranges = (one for one in service.container.network.unmanaged_ports if one.number and bool(one.at) != is_open)
    in_ranges = {(one.number + offset, one.protocol) for one in ranges for offset in range(one.count)}
    return in_ranges | (ports - door_ports if is_open else door_ports)


def _judge_mount_changes(situation: EditSituation, old: Service, new: Service) -> Iterator[Finding]:
    """Yield a refusal if the container would find an empty folder in the place of its data, and a notice for a mount that it
    loses or that moves. A folder that goes into another volume is left to the rules for volumes."""
    yield from _warn_of_unfilled_folders(situation, old, new)
    before = map_mounted_folders(old)
    after = map_mounted_folders(new)
    still_mounted = {place.key for service in situation.asked.services for place in map_mounted_folders(service).values()}
    volume_names = {volume.name for service in situation.asked.services for volume in service.volumes}
    app = apps_of(situation.asked).get(new.app)
    new_beginnings = {(one.volume, f"/{one.path}") for one in (app.data if app else ()) if one.may_begin_empty}
    for mount in list_data_mounts(old):
        volume, folder = before[mount.target].key
        new_volume, new_folder = after[mount.target].key if mount.target in after else ("", "")
        if volume == new_volume and folder == f"/{image_folder(old.app, old.name, mount.target)}" and old.name == new.name:
            if folder != new_folder:
                yield Notice(f"the files in {mount.target} move with {new.name}")
            continue  # its next start moves them
        if volume == new_volume and old.layer and new.layer and folder.startswith(f"/{DATABASE_FOLDERS}/{old.name}/"):
            continue  # it follows a rename, as the layer does
        if (volume, folder) in still_mounted or (volume and (volume not in volume_names or new_volume not in ("", volume))):
            continue
        place = next((f"{volume.path}{new_folder}" for volume in old.volumes if volume.name == new_volume), "")
        is_empty = volume == new_volume and not any(holdings.has_data(place) for holdings in situation.seen.values())
        if volume and is_empty and (new_volume, new_folder) in new_beginnings:
            yield Notice(f"{new.name} starts with an empty {mount.target}. Its existing files stay in {mount.source}")
        elif volume and is_empty:
            reason = f"{new.name} would find an empty folder at {mount.target}, while its data is in {mount.source}"
            advice = f"Keep the old path, or first copy it on the Pi that runs {old.name}: sudo cp -a {mount.source} {place}"
            if new.app:
                advice = f'Set folders = {{ "{new_folder[1:]}" = "{folder[1:]}" }} in [apps.{new.app}]'
                advice += f'. To start empty, use {{ "{new_folder[1:]}" = "" }} instead'
            yield Refusal(RefusalCode.FOLDER_CHANGED, new.name, reason, advice)
        elif not mount.read_only:
            yield Notice(f"{new.name} no longer mounts {mount.source} at {mount.target}. The files stay where they are")


def _warn_of_unfilled_folders(situation: EditSituation, old: Service, new: Service) -> Iterator[Notice]:
    """Yield a notice for each new read-only mount of a folder in a volume, if nothing puts files there."""
    old_targets = map_mounted_folders(old)
    services = (*situation.asked.services, old)
    filled_paths = [mount.source for service in services for mount in list_data_mounts(service) if not mount.read_only]
    filled_paths += [mount.source for mount in list_data_mounts(old)]
    filled_paths += [
        f"{volume.path}/{seed.path}" for seed in new.seeds for volume in new.volumes if volume.name == seed.volume
    ]
    for mount in list_data_mounts(new) if new.app else ():
        is_in_volume = any(is_within(mount.source, volume.path) for volume in new.volumes)
        is_filled = any(is_within(mount.source, path) or is_within(path, mount.source) for path in filled_paths)
        if mount.target not in old_targets and is_in_volume and not is_filled:
            yield Notice(
                f"{mount.target} of {new.name} is a read-only mount of a volume folder that nothing writes to. "
                "If it is on a NAS, add it to shares"
            )


def _refuse_if_no_node_can_run(
    situation: EditSituation, old: Service, new: Service, old_nodes: tuple[str, ...]
) -> Iterator[Refusal]:
    """Yield a refusal if no node could run the service after the edit. Single-instance services that share an address need
    a node that can run them all.

    Nothing is refused if its requirements and nodes are unchanged, and no new service joins it. `old_nodes` could run it
    before the edit.
    """
    together = situation.asked.services_of(new.address, RunMode.ONCE) if new.address and new.run is RunMode.ONCE else (new,)
    installed_names = {service.name for service in situation.installed_services}
    is_edited = _summarize_requirements(old) != _summarize_requirements(new) or set(old_nodes) != set(
        runners(situation.asked, new)
    )
    if not is_edited and all(service.name in installed_names for service in together):
        return
    obstacles = {node.name: _find_obstacle(situation, new, node.name) for node in situation.asked.candidates(new)}
    if all(obstacles.values()):
        if not is_edited or not situation.seen:
            return
    else:
        for other in (
            other
            for other in together
            if not all(_find_obstacle(situation, other, node) for node in runners(situation.asked, other))
        ):
            obstacles = {
                node: why or ((obstacle := _find_obstacle(situation, other, node)) and f"for {other.name}, {obstacle}")
                for node, why in obstacles.items()
            }
    if all(obstacles.values()):
        reason = f"no Pi could run {new.name} any more ({'; '.join(f'{node}: {why}' for node, why in obstacles.items())})"
        yield Refusal(
            RefusalCode.NO_NODE,
            new.name,
            reason,
            "Undo that part of the edit, or make sure that one Pi meets all its requirements",
        )


def _summarize_requirements(service: Service) -> object:
    """Return a comparable value of the settings that decide which nodes can run the service."""
    return service.name, service.address, service.run, service.devices, service.memory_mb, service.volumes


def _find_obstacle(situation: EditSituation, service: Service, node: str) -> str:
    """Return why the node cannot be relied on to run the service, or "" if it can."""
    if why := service.describe_missing_data(node) or situation.unable.get((node, service.name)):
        return why
    if node not in situation.seen:
        return "it is not responding"
    hardware = {
        (other.devices, other.memory_mb) for other in situation.installed_services if other.name == service.name
    } or {((), 0)}
    is_unknown = node not in situation.changeable and (service.devices, service.memory_mb) not in hardware
    return "it is excluded from this run" if is_unknown else ""
