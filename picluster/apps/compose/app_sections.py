"""The sections `[apps.NAME]`. Each stands for an address, a volume and the services of a Compose file, and is replaced by
these whenever the controller reads the inventory. The result depends on nothing but the files."""

from __future__ import annotations

import ipaddress
import posixpath
import zlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ConversionTarget, ServiceDraft
from picluster.apps.compose.mounts import find_mount_point_clashes
from picluster.apps.compose.project import ComposeProject, ProjectFileError, load_project_beside
from picluster.apps.compose.saving_warnings import list_late_savings
from picluster.apps.compose.site_ports import find_home_network, find_subnet, select_proxy_ports
from picluster.apps.database_files import list_log_folders
from picluster.apps.links.app_links import LinkedApp, link_apps, read_link_keys
from picluster.apps.mounts.folder_keys import (
    AppFolders,
    check_candidates,
    list_seeded_folders,
    narrow_candidates,
    read_folders,
    settle_shared_volumes,
    warn_of_single_node_folders,
    warn_of_split_folders,
)
from picluster.apps.mounts.layer_volumes import (
    build_layer_volume_keys,
    can_keep_layer,
    place_layers,
    warn_of_ignored_volume_keys,
)
from picluster.core.frozen import replace
from picluster.core.model.containers import (
    Container,
    Seed,
    is_within,
)
from picluster.errors import InventoryError
from picluster.inventory.apps import ORIGIN, AppSource, DataFolder, Weight, part_name
from picluster.inventory.files import read_images_beside
from picluster.inventory.images.known_images import ImageRole, find_known_image, program_of
from picluster.inventory.section import Expansion
from picluster.inventory.service_spec import APP_KEYS, ServiceSpec, read_plain_keys
from picluster.inventory.survival import ALSO
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import Table, quote_value, suggest_option
from picluster.services.containers.inventory import IMAGE
from picluster.services.containers.option_reader import read_options
from picluster.services.timers.inventory import read_timers
from picluster.volumes.inventory import is_path

NEEDS_SOCKET = " needs Docker's socket"
"""Follows the name of a tool for Docker in the reason why it does not work."""
DEFAULT_KEEP = "10 s"
"""The `keep` of an app without that key. Inventories rely on it, whatever `add` writes."""
LEASE_MS = 3_000
FIRST_ADDRESS = ipaddress.IPv4Address("10.88.144.0")
"""The lowest address for containers of apps. It is in Podman's default network, above those of `services import`."""
ADDRESS_COUNT = 111 * 256
VOLUME_KEYS = ("nodes", "keep", "size", "disks", "was")

Sections = dict[KeyPath, Mapping[str, Any]]


@dataclass(slots=True)
class _Draft:
    """A section `[apps.NAME]` with its converted Compose file, before it is linked to the other apps."""

    name: str
    table: Table
    keys: Mapping[str, Any]
    """The keys of the section, as the owner wrote them."""
    project: ComposeProject
    target: ConversionTarget
    imported: ConvertedProject
    address: str
    """The name of its floating address."""
    ip_address: str
    folders: AppFolders
    system_zone: str
    """The time zone of the Pis; empty if the inventory names none."""
    disposable: tuple[str, ...]


class _ContainerAddresses:
    """Assigns each container an IP address that follows from its name, so that an edit of one app changes no other."""

    def __init__(self, taken: Iterable[str]) -> None:
        self._owners = dict.fromkeys(taken, "")

    def __call__(self, service: str) -> str:
        """Reserve and return the IP address of the service's container: the first free one from the hash of its name on."""
        number = zlib.crc32(service.encode())
        while self._owners.setdefault(address := str(FIRST_ADDRESS + number % ADDRESS_COUNT), service) != service:
            number += 1
        return address


def expand_apps(root: Table, content: Mapping[str, Any]) -> Expansion:
    """Return a copy of the parsed inventory in which each section `[apps.NAME]` is replaced by sections for its address, its
    volume and the services of its Compose file, together with the apps' records and warnings.

    Raises InventoryError.
    """
    addresses = _ContainerAddresses(_find_fixed_addresses(content))
    drafts = []
    for name, table in root.named_sections("apps", "immich").items():
        if draft := _read_app(name, table, content["apps"][name], addresses, content):
            drafts.append(draft)
    root.findings.raise_if_any()
    expanded = {kind: value for kind, value in content.items() if kind != "apps"}
    origins: dict[KeyPath, KeyPath] = {}
    apps: list[AppSource] = []
    all_folders = [draft.folders for draft in drafts]
    site_targets = list(_list_site_targets(content))
    taken_volumes = {folder.volume for folders in all_folders for folder in folders.volume_folders}
    taken_volumes.update(content["volumes"] if isinstance(content.get("volumes"), dict) else ())
    _link_drafts(drafts)
    for draft in drafts:
        _warn_of_unused_shares(draft)
        _warn_of_clashing_exports(draft, apps)
        sections = _collect_sections(draft, all_folders, _choose_default_nodes(draft, content))
        specs = _add_layers(draft, list(_build_service_specs(draft, all_folders, site_targets)), taken_volumes)
        for volume in {spec.layer.volume for spec in specs if spec.layer} - taken_volumes:
            nodes = _list_possible_nodes(draft, content, all_folders, sections)
            sections["volumes", volume] = build_layer_volume_keys(
                volume, {"keep": DEFAULT_KEEP}, draft.keys, nodes, is_only_volume=not draft.folders.volume_folders
            )
        volumes = [keys for (kind, _), keys in sections.items() if kind == "volumes"]
        warn_of_ignored_volume_keys(draft.table, draft.keys, volumes)
        for (kind, name), keys in sections.items():
            named_sections = expanded.get(kind, {})
            if isinstance(named_sections, dict) and name not in named_sections:
                expanded[kind] = named_sections | {name: keys}
            else:
                fix = "Delete that section, or rename one of the two"
                root.findings.add(draft.table.path, f"its name conflicts with [{kind}.{name}]", fix)
            origins |= _map_mistake_locations((kind, name), draft)
        app = _build_app_source(draft, sections, tuple(specs), draft.folders.volume_folders)
        doubt = warn_of_split_folders(draft.table, app, apps)
        apps.append(replace(app, heaviest=app.heaviest or doubt, node_folders=draft.folders.node_folders))
    for folders in all_folders:
        check_candidates(folders, expanded)
    root.findings.raise_if_any()
    unsupported_notes = (note for draft in drafts for note in draft.imported.left)
    return Expansion(expanded, origins, tuple(settle_shared_volumes(apps)), (*unsupported_notes, *root.findings.warnings))


def _find_fixed_addresses(content: Mapping[str, Any]) -> Iterator[str]:
    """Yield the addresses that the inventory itself gives to containers. Their sections are checked later."""
    for outer in (content, *_list_sections(content, "apps")):
        for section in _list_sections(outer, "services"):
            yield _preview_changes(Container(""), section).network.address


def _list_sections(parent: Mapping[str, Any], kind: str) -> list[Mapping[str, Any]]:
    """Return the contents of the sections `[KIND.NAME]` below `parent`, skipping values that are no sections."""
    sections = parent[kind].values() if isinstance(parent.get(kind), dict) else ()
    return [section for section in sections if isinstance(section, dict)]


def _read_app(
    name: str, table: Table, keys: Mapping[str, Any], addresses: _ContainerAddresses, content: Mapping[str, Any]
) -> _Draft | None:
    """Read a section `[apps.NAME]` and convert its Compose file. If that fails, record the mistakes and return None.

    `keys` is the section's raw content, and `table` its reader, which collects the mistakes. `content` is the whole parsed
    inventory.
    """
    path = table.read_string("compose", f'"{name}/compose.yml"', required=True)
    address = table.read_string("address", '"192.168.1.60"', required=True)
    shares = (
        tuple(map(_normalize_absolute_path, table.read_strings("shares", '["/mnt/nas"]', is_path)))
        if keys.get("shares", []) != []
        else ()
    )
    _check_app_keys(table, keys)
    if path is None or address is None:
        return None
    ip_address = _resolve_ip_address(address, content)
    own_ports = ":" not in ip_address
    target = ConversionTarget(name, "", is_app=True, own_ports=own_ports, shares=shares, container_address=addresses)
    target = replace(target, home=find_home_network(content.get("network"), ip_address) if own_ports else None)
    target = replace(target, subnet=find_subnet(content.get("network")), address=ip_address)
    site_ports = tuple(site for site in _list_site_targets(content) if f"{site[0]}/".startswith((f"{name}/", f"{name}-")))
    target = replace(target, main=table.read_string("main", '"server"') or "", site_ports=site_ports)
    target = replace(target, images=read_images_beside(table.findings.source), part_images=_read_image_overrides(keys))
    if any("network" in part or "options" in part for part in _list_sections(keys, "services")):
        target = replace(target, has_network_changes=True)
    try:
        project = _apply_leave_out(table, keys, load_project_beside(table.findings.source, path))
        imported = project.convert_to_services(target, table.findings.source)
    except InventoryError as error:
        table.findings.include(error.mistakes)
    except ProjectFileError as error:
        table.add("compose", error.problem, f"{error.fix}. To remove the app, run picluster services remove {name}")
    else:
        if target.main and target.main not in (*imported.names, *imported.stopped):
            wrong = f"the Compose file has no service {quote_value(target.main)}"
            table.add("main", wrong, suggest_option(target.main, imported.names))
        address_name = name if build_address_keys(keys) else address
        folders = read_folders(table, keys, address_name, imported, shares)
        zone = str(system.get("time_zone", "")) if isinstance(system := content.get("system"), dict) else ""
        disposable = _read_disposable_paths(table, keys)
        return _Draft(name, table, keys, project, target, imported, address_name, ip_address, folders, zone, disposable)
    return None


def _apply_leave_out(table: Table, keys: Mapping[str, Any], project: ComposeProject) -> ComposeProject:
    """Return the project without the services that the key `leave_out` names, and warn of wrong names in `table`. If no
    service would be left, that is recorded as a mistake, and the project is returned whole."""
    names = table.read_strings("leave_out", '["watchtower"]', may_be_empty=True) if "leave_out" in keys else ()
    for name in (name for name in names if name not in project.parts):
        table.warn("leave_out", f"the Compose file has no service {quote_value(name)}", suggest_option(name, project.parts))
    if set(project.parts) <= set(names):
        table.add("leave_out", "all services in the Compose file are excluded", "Remove a service from leave_out")
        return project
    return project.leave_out(names)


def _read_image_overrides(app: Mapping[str, Any]) -> dict[str, str]:
    """Return the valid images that the sections `[apps.NAME.services.PART]` set, by service of the Compose file."""
    parts = app["services"].items() if isinstance(app.get("services"), dict) else ()
    images = {name: keys.get("image") for name, keys in parts if isinstance(keys, dict)}
    return {name: image for name, image in images.items() if isinstance(image, str) and IMAGE.fullmatch(image)}


def _normalize_absolute_path(path: str) -> str:
    return posixpath.normpath(f"/{path.lstrip('/')}")


def _check_app_keys(table: Table, keys: Mapping[str, Any]) -> None:
    """Check these keys before they go into other sections, in which one mistake would cause others."""
    if (origin := table.read_string("from", '"me@oldpi:immich"')) is not None and not ORIGIN.fullmatch(origin):
        table.add(
            "from",
            f"{quote_value(origin)} does not specify a Docker host",
            'Specify the host and project, as in "me@oldpi:immich"',
        )
    if "without" in keys:
        table.read_names("without", '["database"]')
    if not isinstance(keys.get("keep", ""), str):
        table.read_string("keep", quote_value(DEFAULT_KEEP))
    if isinstance(keys.get("address"), str) and build_address_keys(keys):
        try:
            ipaddress.ip_address(keys["address"])
        except ValueError:
            table.add(
                "address", f"{quote_value(keys['address'])} is not an IP address", 'Use an address such as "192.168.1.60"'
            )


def _warn_of_unused_shares(draft: _Draft) -> None:
    """Warn of each path in the key `shares` from which the Compose file mounts nothing."""
    mounted_shares = [path for service in draft.imported.services for path in service.shares]
    for share in (share for share in draft.target.shares if not any(is_within(path, share) for path in mounted_shares)):
        folders = [volume.origin for volume in draft.imported.volumes if volume.origin.startswith("/")]
        fix = f"Correct the path, or {folders[0]} will go into its volume" if folders else "Delete it"
        draft.table.warn("shares", f"the Compose file mounts nothing in {share}", fix)


def _warn_of_clashing_exports(draft: _Draft, earlier_apps: Sequence[AppSource]) -> None:
    """Warn if the app and an earlier one expect different network shares at one mount point, also in the app's verdict.

    Neither mount point changes by itself, since only the owner knows what the nodes have mounted there.
    """
    for clash in find_mount_point_clashes(draft.name, draft.imported.exports, earlier_apps):
        problem = f"it expects {clash.export} at {clash.place}, where {clash.other_app} expects another share"
        fix = f'Add "{clash.free_place}" to its shares, and mount it there'
        draft.table.warn("shares", problem, fix)
        draft.imported = replace(draft.imported, weighed=((Weight.DOUBTFUL, f"{problem}. {fix}"), *draft.imported.weighed))


def _list_site_targets(content: Mapping[str, Any]) -> Iterator[tuple[str, int]]:
    """Yield the service and the port of each site of the parsed inventory that has a port."""
    sites = content.get("sites")
    for site in sites.values() if isinstance(sites, dict) else ():
        if isinstance(site, dict) and type(site.get("port")) is int:
            yield str(site.get("service")), site["port"]


def _resolve_ip_address(address: str, content: Mapping[str, Any]) -> str:
    """Return the IP address behind the name of a floating address or of another app; any other text is returned
    unchanged."""
    sections = (
        named_sections.get(address)
        for kind in ("addresses", "apps")
        if isinstance(named_sections := content.get(kind), dict)
    )
    return next((str(section.get("address")) for section in sections if isinstance(section, dict)), address)


def _link_drafts(drafts: Sequence[_Draft]) -> None:
    """Give the containers of all apps their links to the containers of other apps, by changing the drafts in place."""
    apps = []
    for draft in drafts:
        changes = draft.keys["services"] if isinstance(draft.keys.get("services"), dict) else {}
        parts = zip(draft.imported.names, draft.imported.services, strict=True)
        containers = {service.name: _preview_changes(service.container, changes.get(part)) for part, service in parts}
        apps.append(
            LinkedApp(draft.name, draft.imported, draft.address, draft.ip_address, read_link_keys(draft.table), containers)
        )
    link_apps(apps)


def _preview_changes(container: Container, keys: object) -> Container:
    """Return the container with the options and variables of a section, which is checked later.

    `keys` is that section's raw content; whatever has the wrong type is ignored. Its `environment` replaces all variables of
    the container.
    """
    if isinstance(keys, dict) and isinstance(options := keys.get("options"), list):
        container = read_options(container, [str(option) for option in options])
    if isinstance(keys, dict) and isinstance(variables := keys.get("environment"), dict):
        container = replace(container, environment=tuple(variables.items()))
    return container


def _list_compatibility_warnings(draft: _Draft, sections: Sections) -> Iterator[tuple[Weight, str]]:
    """Yield each reason why the app cannot start or fail over on the Pis, as its severity and its text."""
    yield from draft.imported.weighed
    yield from warn_of_single_node_folders(draft.folders)
    for service in draft.imported.services:
        known = find_known_image(service.image)
        added_mounts = str(sections["services", service.name].get("volumes"))
        if "docker.sock" in added_mounts or any(mount.path.endswith(".sock") for mount in service.mounts):
            continue
        has_lost_socket = service.name in draft.imported.without_socket
        if known.instead and has_lost_socket:
            yield Weight.DOES_NOT_WORK, explain_docker_tool(service.image)
        elif len(draft.imported.services) > 1:
            continue
        elif known.role is ImageRole.SOCKET_PROXY and has_lost_socket:
            yield Weight.DOES_NOT_WORK, "it only forwards Docker's socket, which nodes do not have"
        elif known.instead not in ("", "sites"):  # a proxy can have its routes in files
            problem = f"{program_of(service.image)} manages Docker, which nodes do not run"
            yield Weight.DOES_NOT_WORK, f"{problem}. Instead, use {known.instead}"


def _find_heaviest(warnings: Sequence[tuple[Weight, str]]) -> tuple[Weight, str] | None:
    """One cause is enough to withhold a check mark. Reservations come with one, so all are named."""
    heaviest = max(warnings, key=lambda warning: warning[0], default=None)
    if heaviest and heaviest[0] is Weight.DOUBTFUL:
        return Weight.DOUBTFUL, ALSO.join(dict.fromkeys(text for _, text in warnings))
    return heaviest


def explain_docker_tool(image: str) -> str:
    """Return why the image is of no use on the Pis and what does its job, or "" unless it is a known tool for Docker."""
    instead = find_known_image(image).instead
    return instead and f"{program_of(image)}{NEEDS_SOCKET}, which nodes do not have. Instead, use {instead}"


def build_address_keys(app: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keys of the floating address that an app's section defines; none if it only names another address."""
    candidates = {"candidates": app["nodes"]} if "nodes" in app else {}
    return {"address": app["address"], **candidates, "lease_ms": LEASE_MS} if set(app["address"]) & set(".:") else {}


def _choose_default_nodes(draft: _Draft, content: Mapping[str, Any]) -> list[str]:
    """Return up to two nodes that can hold the app's address, for the volume of an app without the key `nodes`.

    Such an app has a volume if, for example, only its image declares data.
    """
    tables = {
        kind: sections if isinstance(sections := content.get(kind), dict) else {} for kind in ("nodes", "addresses", "apps")
    }
    apps_at_address = [
        app for name, app in tables["apps"].items() if draft.address in (name, app.get("address")) and "nodes" in app
    ]
    members = [name for name, keys in tables["nodes"].items() if isinstance(keys, dict) and keys.get("role") != "witness"]
    floating = tables["addresses"].get(draft.address)
    if apps_at_address:
        candidates = apps_at_address[0]["nodes"]
    elif isinstance(floating, dict):
        candidates = floating.get("candidates", members)
    else:
        candidates = members
    return list(candidates)[:2] if isinstance(candidates, list | dict) else []


def _find_seeds(draft: _Draft, service: ServiceDraft, all_folders: Sequence[AppFolders]) -> Iterator[Seed]:
    """Yield a seed, the content that `up` copies into the volume, for each path beside the Compose file that the container
    sees."""
    for place, is_written in list_seeded_folders(draft.folders, service.mounts, all_folders):
        source = draft.project.make_path_relative_to_inventory(draft.table.findings.source, place.origin)
        yield Seed(place.volume, place.path, source, read_only=not is_written)


def _collect_sections(draft: _Draft, all_folders: Sequence[AppFolders], default_nodes: list[str]) -> Sections:
    """Sort the owner's keys of the app into the sections of its address, its volume and its services.

    `default_nodes` keep the volume if the owner has named no `nodes`.
    """
    sections = Sections()
    if address := build_address_keys(draft.keys):
        sections["addresses", draft.name] = narrow_candidates(draft.name, address, all_folders)
    volume = draft.keys.get("volume", draft.name)
    if any(folder.volume == volume for folder in draft.folders.volume_folders):
        volume_keys = {key: draft.keys[key] for key in VOLUME_KEYS if key in draft.keys}
        sections["volumes", volume] = {"keep": DEFAULT_KEEP, "nodes": default_nodes} | volume_keys
    changes = _read_service_overrides(draft)
    for part, service in zip(draft.imported.names, draft.imported.services, strict=True):
        sections["services", service.name] = changes.get(part, {})
    return sections


def _build_service_specs(
    draft: _Draft, all_folders: Sequence[AppFolders], sites: Sequence[tuple[str, int]]
) -> Iterator[ServiceSpec]:
    """Yield the final specification of each service of the app, with its mounts in the app's volume.

    `sites` has the service name and port that each site leads to, which decide the ports opened for the reverse proxy.
    """
    places = draft.folders.places
    for part, service in zip(draft.imported.names, draft.imported.services, strict=True):
        mounts = [
            mount.moved_to(places[mount.volume].volume, places[mount.volume].path) if mount.volume in places else mount
            for mount in service.mounts
        ]
        yield replace(
            service.build_spec(draft.address),
            app=draft.name,
            mounts=(*mounts, *list_log_folders(service, mounts)),
            seeds=tuple(_find_seeds(draft, service, all_folders)),
            door_ports=_find_proxy_ports(draft, part, service, sites) if draft.target.own_ports else (),
            is_held="from" in draft.keys,
            is_rehearsed=None if draft.table.read_flag("rehearse", default=True) else False,
            **read_plain_keys(draft.table, ServiceSpec(service.name), APP_KEYS),
        )


def _add_layers(draft: _Draft, specs: Sequence[ServiceSpec], taken_volumes: Collection[str]) -> list[ServiceSpec]:
    """An app without a volume gets one under the usual name, so that its layers stay when it mounts its first folder."""
    overrides = draft.keys["services"] if isinstance(draft.keys.get("services"), dict) else {}
    names = [
        service.name
        for part, service in zip(draft.imported.names, draft.imported.services, strict=True)
        if can_keep_layer(_preview_changes(service.container, overrides.get(part)), overrides.get(part))
    ]
    own_volume = str(draft.keys.get("volume", draft.name))
    spare = part_name(draft.name, "layers") if own_volume in taken_volumes else own_volume
    return place_layers(specs, () if "/" in draft.disposable else names, own_volume, spare)


def _list_possible_nodes(
    draft: _Draft, content: Mapping[str, Any], all_folders: Sequence[AppFolders], sections: Sections
) -> list[str]:
    """Return the candidates of the app's address that have its data. A volume for its layers rules out none of them."""
    members = [
        name for name, keys in content.get("nodes", {}).items() if isinstance(keys, dict) and keys.get("role") != "witness"
    ]
    owner = content["apps"].get(draft.address, {})
    addresses = content.get("addresses")
    keys = addresses.get(draft.address) if isinstance(addresses, dict) else None
    if address_keys := "address" in owner and build_address_keys(owner):
        keys = narrow_candidates(draft.address, address_keys, all_folders)
    candidates = keys.get("candidates", members) if isinstance(keys, dict) else members
    nodes = [node for node in candidates if node in members] if isinstance(candidates, list | dict) else members
    volumes = content["volumes"] if isinstance(content.get("volumes"), dict) else {}
    for name in {folder.volume for folder in draft.folders.volume_folders}:
        keys = sections.get(("volumes", name), volumes.get(name))
        if isinstance(keys, dict) and isinstance(keys.get("nodes"), list):
            nodes = [node for node in nodes if node in keys["nodes"]] or nodes
    return nodes


def _find_proxy_ports(draft: _Draft, part: str, service: ServiceDraft, sites: Sequence[tuple[str, int]]) -> tuple[int, ...]:
    """Return the container's unpublished ports that sites lead to, which have to be opened for the reverse proxy.

    A site names a container; or the app, if that has only one container, or one with the app's name. `part` is the
    container's name in the Compose file.
    """
    services = draft.imported.services
    site_ports = [port for name, port in sites if name == f"{draft.name}/{part}" or name == service.name != draft.name]
    if len(services) == 1 or service.name == draft.name:
        published = {port for other in services for port in other.published.values()}
        site_ports += [port for name, port in sites if name == draft.name and port not in published]
    return (*select_proxy_ports(service, site_ports), *sorted(service.private_ports))


def _read_service_overrides(draft: _Draft) -> Mapping[str, Mapping[str, Any]]:
    """Return the sections `[apps.NAME.services.PART]` by part, and record a mistake for each unknown part.

    They have keys that a Compose file cannot express, which are checked with the service. Unknown parts are returned too. If
    `services` has anything but sections, that is a mistake and the result is empty.
    """
    changes = draft.keys.get("services", {})
    names = draft.imported.names
    if not isinstance(changes, dict) or not all(isinstance(keys, dict) for keys in changes.values()):
        draft.table.add("services", "expected sections", f"Put the keys under [apps.{draft.name}.services.{names[0]}]")
        return {}
    for name in changes.keys() - {*names, *draft.imported.stopped}:
        place = (*draft.table.path, "services", name)
        draft.table.findings.add(place, f"the Compose file has no service {quote_value(name)}", suggest_option(name, names))
    return changes


def _map_mistake_locations(path: KeyPath, draft: _Draft) -> dict[KeyPath, KeyPath]:
    """Map the key paths of a generated section to the keys of `[apps.NAME]` at which its mistakes are reported."""
    app_path = draft.table.path
    if path[0] == "services":
        names = [service.name for service in draft.imported.services]
        return {
            path: (*app_path, "services", draft.imported.names[names.index(path[1])]),
            (*path, "address"): (*app_path, "address"),
        }
    return {path: app_path, (*path, "candidates"): (*app_path, "nodes")}


def _build_app_source(
    draft: _Draft, sections: Sections, specs: tuple[ServiceSpec, ...], data_folders: tuple[DataFolder, ...]
) -> AppSource:
    imported = draft.imported
    project = draft.project
    overrides = {part: sections["services", spec.name] for part, spec in zip(imported.names, specs, strict=True)}
    return AppSource(
        draft.name,
        imported.project,
        str(project.folder),
        tuple(project.files.used_paths),
        specs,
        data_folders,
        imported.changed,
        imported.files,
        tuple(imported.executables),
        imported.secrets,
        next((path[1] for path in sections if path[0] == "volumes"), ""),
        draft.target.main,
        _find_heaviest(list(_list_compatibility_warnings(draft, sections))),
        dict(zip(imported.names, (spec.name for spec in specs), strict=True)),
        draft.keys.get("from", ""),
        tuple(draft.keys.get("without", ())),
        tuple(project.names),
        (*imported.hosts, *imported.docker_names),
        posixpath.normpath(draft.keys["compose"]),
        {path: keys for path, keys in sections.items() if path[0] != "services"},
        imported.exports,
        timers=read_timers(draft.table, dict(zip(imported.names, specs, strict=True)), draft.system_zone, imported.stopped),
        log_allowances_mb={
            service.name: service.log_allowance_mb for service in imported.services if service.log_allowance_mb is not None
        },
        optional_files=project.summarize_optional_files(imported),
        disposable=draft.disposable,
        late_savings=tuple(list_late_savings(project, imported, overrides)),
        builds=imported.builds,
        secret_files=imported.secret_files,
        inactive={
            **imported.inactive,
            **dict.fromkeys(project.left_out, "it is in leave_out. Delete it there"),
        },
    )


def _read_disposable_paths(table: Table, keys: Mapping[str, Any]) -> tuple[str, ...]:
    if keys.get("disposable", []) == []:
        return ()
    paths = table.read_strings("disposable", '["/app/thumbnails"]', lambda path: path.startswith("/"))
    return tuple(map(_normalize_absolute_path, paths))
