"""Converts a whole Compose file into services and volumes for an inventory, with the notes for the owner."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence

from picluster.apps.build_keys import read_builds
from picluster.apps.compose.differences import Difference
from picluster.apps.compose.document import Document
from picluster.apps.compose.draft import (
    ConversionTarget,
    DeclaredFile,
    DeclaredVolume,
    ProjectFiles,
    ServiceDraft,
    Stack,
    Volume,
    join_name_parts,
)
from picluster.apps.compose.mounts import choose_mount_point
from picluster.apps.compose.network import (
    add_hosts,
    join_networks,
    list_docker_names,
    list_published_hosts,
    map_host_addresses,
    note_docker_addresses,
    read_networks,
)
from picluster.apps.compose.resources import read_replicas
from picluster.apps.compose.section import ConversionNotes, Section
from picluster.apps.compose.service import ADD_AS_APP, read_service
from picluster.apps.compose.shared_folders import add_image_volumes, add_volumes_from, merge_nested_volumes
from picluster.apps.compose.site_ports import list_exposed_ports, read_labelled_containers
from picluster.apps.compose.start_order import read_dependencies
from picluster.apps.database_files import find_database_files
from picluster.apps.routes.route import LabelledContainer
from picluster.core.frozen import frozen_dataclass
from picluster.errors import InventoryError, Mistake
from picluster.inventory.apps import Weight
from picluster.inventory.images.builds import Build
from picluster.inventory.value_reader import quote_value
from picluster.runtime.places import GATEWAY
from picluster.services.containers.podman_command import format_podman_options

MOST_SERVICES = 100
SHARED_NETWORK_PREFIXES = ("service:", "container:")


@frozen_dataclass
class ConvertedProject:
    """The result of converting a Compose file: its services, volumes, files, secrets and notes."""

    services: tuple[ServiceDraft, ...]
    volumes: tuple[Volume, ...]
    files: Mapping[str, str]
    """The texts to write beside the inventory, by path."""
    secrets: Mapping[str, str]
    """The texts to write into the directory of secrets, readable by nobody else."""
    left: tuple[Mistake, ...]
    """The notes on settings that were not carried over."""
    changed: tuple[Mistake, ...]
    """The notes on settings that work differently than with Docker."""
    own: tuple[str, ...]
    """Keys that need no place in an inventory."""
    executables: Mapping[str, int]
    """The modes of the `files` that are programs."""
    names: tuple[str, ...]
    """The names that the `services` have in the Compose file, in the same order."""
    project: str
    hosts: Mapping[tuple[str, str], str]
    """The addresses of the containers, by network and host name."""
    networks: frozenset[str]
    labelled: tuple[LabelledContainer, ...]
    exposed: Mapping[str, tuple[int, ...]]
    """The TCP ports that the Compose file names for each container, by the service's name there."""
    published_hosts: tuple[tuple[str, str], ...]
    """The networks and host names of containers that publish a port under its own number."""
    without_socket: tuple[str, ...]
    """The services that had Docker's socket."""
    weighed: tuple[tuple[Weight, str], ...]
    """The severity and text of the notes that affect the verdict on whether the app can fail over."""
    docker_names: Mapping[tuple[str, str], str]
    """The addresses of the containers, by network and by generated name, such as `notes-app-1`."""
    exports: Mapping[str, str]
    """The folders of file servers that its containers use, by their mount points."""
    file_texts: Mapping[str, str]
    """The texts of all `files` of its services."""
    data_sources: frozenset[str]
    """The paths beside the Compose file that become a part of a volume."""
    builds: tuple[Build, ...]
    stopped: tuple[str, ...]
    """The services of the Compose file that have no replicas, and are therefore not among `names`."""
    secret_files: tuple[str, ...]
    """The absolute paths of the files under `secrets`."""
    inactive: Mapping[str, str]
    """Why a service of the Compose file is not among `names`, and how to change that."""


def convert_document(
    document: Document, variables: Mapping[str, str], files: ProjectFiles, target: ConversionTarget
) -> ConvertedProject:
    """Convert a parsed Compose file into services, volumes, files, secrets and notes.

    Raises InventoryError with all mistakes of the file, or if nothing in it can be imported. `variables` fill in each
    `${NAME}`, and their `COMPOSE_PROJECT_NAME` overrides the project's name.
    """
    notes = ConversionNotes(document, variables, is_app=target.is_app)
    stack = Stack(notes, files, target)
    top = Section(notes, document.content)
    top.skip("version")
    written_name = top.read_text("name")
    stack.project = variables.get("COMPOSE_PROJECT_NAME") or written_name or stack.project
    all_services = top.read_sections("services")
    if len(all_services) > MOST_SERVICES:
        notes.add_mistake(("services",), f"the file has more than {MOST_SERVICES} services", "Split it into several files")
        notes.raise_if_any()
    services = {name: section for name, section in all_services.items() if _can_convert_service(name, section, stack)}
    stopped = _remove_stopped_services(services, notes)
    stack.network_owners = _resolve_network_owners(services, notes)
    for name in services:
        stack.add_service(name, alone=len(all_services) == 1)
    _read_declared_volumes(top, stack)
    _read_declared_files(top, stack)
    read_networks(top, services, stack)
    read_dependencies(all_services, services, stack)
    builds = read_builds({name: keys for name, keys in all_services.items() if name in (*services, *stopped)}, stack)
    drafts = [_convert_service(name, section, builds, stack) for name, section in services.items()]
    by_name = dict(zip(services, drafts, strict=True))
    _complete_mounts(services, by_name, stack)
    join_networks(by_name, stack)
    labelled = read_labelled_containers(services, by_name, stack)
    _bind_ports_to_floating_address(drafts, target)
    top.report_unread_keys({})
    notes.raise_if_any()
    if not drafts:
        raise InventoryError(notes.unsupported)
    return ConvertedProject(
        tuple(drafts),
        tuple(stack.volumes.values()),
        stack.copies,
        stack.secret_files,
        _sort_notes_by_line(notes.unsupported),
        _sort_notes_by_line(notes.differences),
        tuple(notes.unneeded_keys),
        stack.executables,
        tuple(services),
        stack.project,
        map_host_addresses(stack),
        frozenset(stack.networks),
        labelled,
        {name: list_exposed_ports(section, by_name[name]) for name, section in services.items()},
        tuple(list_published_hosts(by_name, stack)),
        tuple(stack.without_socket),
        tuple(notes.verdict_warnings),
        list_docker_names(stack),
        stack.exports,
        stack.file_texts | stack.copies,
        frozenset(stack.data_sources),
        builds,
        stopped,
        tuple(files.locate_source(secret.file) for secret in stack.declared_files["secrets"].values() if secret.file),
        notes.inactive | dict.fromkeys(stopped, "it has 0 replicas. Give it one in the Compose file"),
    )


def _convert_service(name: str, section: Section, builds: Sequence[Build], stack: Stack) -> ServiceDraft:
    draft = ServiceDraft(stack.service_names[name])
    read_service(name, section, draft, stack, next((build.image for build in builds if draft.name in build.services), ""))
    add_hosts(name, section, draft, stack)
    note_docker_addresses(section, draft, stack)
    _report_unprintable_option(section, draft, stack.notes)
    return draft


def _complete_mounts(services: Mapping[str, Section], drafts: Mapping[str, ServiceDraft], stack: Stack) -> None:
    """Add the mounts that come from other services and from images. Both mappings are by name in the Compose file."""
    for name, section in services.items():
        add_volumes_from(section, drafts[name], drafts, stack)
    for name, draft in drafts.items() if stack.target.is_app else ():
        add_image_volumes(name, draft, stack)
    for draft in drafts.values() if stack.target.is_app else ():
        find_database_files(draft, drafts.values(), stack)
    merge_nested_volumes(list(drafts.values()), stack)


def _sort_notes_by_line(notes: Sequence[Mistake]) -> tuple[Mistake, ...]:
    """Return the notes in the order of their lines, without duplicates."""
    return tuple(sorted(dict.fromkeys(notes), key=lambda note: note.line or 0))


def _bind_ports_to_floating_address(services: Sequence[ServiceDraft], target: ConversionTarget) -> None:
    """Let the services open their ports only at the floating address. Does nothing without `target.own_ports`, or if any
    container may look for them on its node, since it has the host's network or a name for the gateway."""
    is_node_called = any(
        draft.host_network or any(host.address == GATEWAY for host in draft.network.hosts) for draft in services
    )
    for draft in services if target.own_ports and not is_node_called else ():
        if draft.ports:
            draft.has_ports_at_address = True


def _remove_stopped_services(services: dict[str, Section], notes: ConversionNotes) -> tuple[str, ...]:
    """Remove the services with `replicas: 0`, and return their names. If no service would be left, all stay."""
    names = tuple(name for name, section in services.items() if read_replicas(section) == "0")
    if len(names) == len(services):
        return ()
    for name in names:
        section = services.pop(name)
        notes.add_difference(section.path, "it has 0 replicas, so it does not run", "The files in its mounts are kept")
        section.skip(*section.keys)
    return names


def _resolve_network_owners(services: dict[str, Section], notes: ConversionNotes) -> dict[str, str]:
    """Map each service that uses the network of another container to the service that owns that network.

    A service whose network is not in the file is noted and removed from `services`: that network may be a VPN.
    """
    names = {f"container:{section.read_text('container_name')}": name for name, section in services.items()}
    names |= {f"service:{name}": name for name in services}
    modes = {name: section.read_text("network_mode") or "" for name, section in services.items()}
    owners = {name: names.get(mode, "") for name, mode in modes.items() if mode.startswith(SHARED_NETWORK_PREFIXES)}
    for name in [name for name, owner in owners.items() if not owner or owner in owners]:
        section = services.pop(name)
        problem = (
            f"{name} is skipped: it uses the network of a container, such as a VPN, and this file does not define "
            "that network"
        )
        notes.add_unsupported(
            section.path_of("network_mode"),
            problem,
            "Put both in one file and set network_mode: service:NAME",
            Weight.DOES_NOT_WORK,
        )
        section.skip(*section.keys)
    return {name: owner for name, owner in owners.items() if name in services}


def propose_stack_name(document: Document, folder: str) -> str:
    """Return the default inventory name for a Compose file: that of its only service, its key `name`, or its folder."""
    written_name = document.content.get("name")
    services = document.content["services"]
    if isinstance(services, dict) and len(services) == 1:
        return join_name_parts(str(next(iter(services))), "")
    return join_name_parts(written_name if isinstance(written_name, str) and written_name else folder, "")


def _report_unprintable_option(section: Section, draft: ServiceDraft, notes: ConversionNotes) -> None:
    """Add a mistake for the first of a service's Podman options or peers that has an unprintable character."""
    options = (*format_podman_options(draft.container), *draft.peers)
    if unreadable := [option for option in options if not option.isprintable()]:
        notes.add_mistake(
            section.path,
            f"{quote_value(unreadable[0])} contains characters that are not allowed in an option",
            "Remove them",
        )


def _can_convert_service(name: str, section: Section, stack: Stack) -> bool:
    """Return whether the service has an image, and either no profiles or an active one.

    If not, a note or a mistake is recorded, and all its keys count as read. An unknown `network_mode` only gets a note.
    """
    notes = stack.notes
    network = section.read_text("network_mode") or ""
    has_image = "image" in section or name in stack.target.part_images or (stack.target.is_app and "build" in section)
    active_profiles = {name.strip() for name in notes.variables.get("COMPOSE_PROFILES", "").split(",")}
    if not has_image and "build" in section:
        problem = f"{name} is skipped: only the images of apps are built"
        notes.add_unsupported(section.path_of("build"), problem, ADD_AS_APP, Weight.DOES_NOT_WORK)
    elif not has_image:
        notes.add_mistake(section.path, "it has no image", "Add image: with the name of an image")
    elif (profiles := section.read_texts("profiles")) and not {"*", *profiles} & active_profiles:
        notes.inactive[name] = f"its profile {profiles[0]} is off. Add it to COMPOSE_PROFILES in the app's .env"
        problem = f"{name} is skipped: Compose starts it only with --profile"
        notes.add_unsupported(
            section.path_of("profiles"), problem, f"If it should run, add COMPOSE_PROFILES={profiles[0]} to .env"
        )
    else:
        if network not in ("", "host", "bridge", "default", "none") and not network.startswith(SHARED_NETWORK_PREFIXES):
            notes.add_unsupported(
                section.path_of("network_mode"),
                f"picluster does not support the network {network}",
                "It now uses the default network",
            )
        return True
    section.skip(*section.keys)
    return False


def _read_declared_volumes(top: Section, stack: Stack) -> None:
    """Record the top-level `volumes` in `stack`, and note the drivers and devices that work differently here."""
    for name, section in top.read_sections("volumes").items():
        options = section.read_section("driver_opts")
        device = options.read_text("device") or ""
        kind = options.read_text("type") or "none"
        mount_options = options.read_text("o") or ""
        is_external = section.is_section("external") or section.read_flag("external")
        legacy_name = section.read_section("external").read_text("name") if section.is_section("external") else ""
        docker_name = section.read_text("name") or legacy_name or (name if is_external else f"{stack.project}_{name}")
        export = ""
        driver = section.read_text("driver") or "local"
        is_bind = device.startswith("/") and bool({"bind", "rbind"} & set(mount_options.split(",")))
        if driver != "local":
            options.skip(*options.keys)
        if is_share := kind not in ("none", "bind", "tmpfs", "ext4") and not is_bind:
            server = match[1] if device.startswith(":") and (match := re.search(r"\baddr=([^,]+)", mount_options)) else ""
            export = posixpath.normpath(f"{server}{device}")
            device = choose_mount_point(name, stack.target.shares)
            fix = f"Mount {'it' if export == '.' else export} at {device} on each of its Pis, in /etc/fstab"
            stack.notes.add_documented_difference(options.path, Difference.SHARES, fix)
        elif device.startswith("/dev/"):
            fix = f"Mount it on the node and set that directory as the path of the volume {name}"
            stack.notes.add_unsupported(options.path, f"the data is on the disk {device}", fix, Weight.DOUBTFUL)
            device = ""
        elif kind == "tmpfs":
            stack.notes.add_difference(options.path, "the data was in memory", "It is now on the node's disk")
            device = ""
        elif device and not device.startswith("/"):
            problem = f"picluster does not recognise the device {quote_value(device)}"
            stack.notes.add_unsupported(
                options.path, problem, f"Set its directory on the node as the path of the volume {name}"
            )
        elif driver != "local":
            stack.notes.add_unsupported(
                section.path_of("driver"),
                f"picluster does not support the driver {driver}",
                "The data is now on the node's disk",
                Weight.DOUBTFUL,
            )
        section.skip("external", "labels", "name")
        path = posixpath.normpath(device) if device.startswith("/") else ""
        stack.declared_volumes[name] = DeclaredVolume(docker_name, path, is_external, kind if is_share else "", export)


def _read_declared_files(top: Section, stack: Stack) -> None:
    """Record the top-level `configs` and `secrets` in `stack`, each with its path or its content."""
    for kind in ("configs", "secrets"):
        for name, section in top.read_sections(kind).items():
            variable = section.read_text("environment")
            content = section.variables.get(variable or "", "") or section.read_text("content") or ""
            if section.read_flag("external"):
                stack.notes.add_unsupported(
                    section.path_of("external"), "it exists only in Swarm", "Set file: to the path of a file"
                )
            section.skip("name", "labels")
            stack.declared_files[kind][name] = DeclaredFile(section.read_text("file") or "", content, variable or "")
