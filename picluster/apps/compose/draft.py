"""The state of a Compose file's conversion: each service so far, and the volumes, files and secrets that they share."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network, IPv6Network
from itertools import chain, count
from typing import Protocol

from picluster.apps.compose.section import ConversionNotes
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model import containers
from picluster.core.model.containers import (
    Container,
    Host,
    Network,
    Port,
    Spelling,
)
from picluster.core.model.services import STOP_S, Check, Service
from picluster.inventory.apps import LONGEST_NAME, part_name
from picluster.inventory.service_spec import START_S, MountSpec, ServiceSpec
from picluster.inventory.toml.positions import KeyPath
from picluster.runtime.places import CONTAINERS

FIRST_CONTAINER = IPv4Address("10.88.128.1")
"""The first address for imported containers, in the middle of Podman's default network, 10.88.0.0/16. Containers without a
fixed address get the lowest ones."""


class ProjectFiles(Protocol):
    """The files beside the compose file. Paths are relative to it, or begin with `~`."""

    def is_file(self, path: str) -> bool | None:
        """Return True for a file, False for a folder, and None if nothing has that name."""

    def locate_source(self, path: str) -> str:
        """Return the absolute path on this computer of something that a build reads."""

    def has_source(self, path: str) -> bool:
        """Return whether this computer has that file. Unlike `is_file`, it never fetches one from a Docker host."""

    def is_only_fetched(self, path: str) -> bool:
        """Return whether a file outside the project's folder has come from another machine, and is not at that path here."""

    def is_private(self, path: str) -> bool:
        """Return whether only its owner may read this file."""

    def is_executable(self, path: str) -> bool: ...

    def read_text(self, path: str) -> str | None:
        """Return the text of the file, or None if it is missing, too long, or not text."""

    def read_bytes(self, path: str) -> bytes | None:
        """Return the content of the file, or None if it is missing, too long, or may not be read."""

    def read_beginning(self, path: str, size: int) -> bytes | None:
        """Return the first bytes of a file, and no bytes for a folder with files. None means that nothing here tells what
        the path will have: it is missing, empty or unreadable."""


@frozen_dataclass
class ConversionTarget:
    """The settings for converting a Compose file: where its services go, and what the inventory has already."""

    name: str
    """The name of the floating address, with which all other names begin."""
    node: str
    """The node that gets the data."""
    project: str = ""
    """The name by which Docker keeps the volumes: that of the compose file's folder."""
    folder: str = ".."
    """The folder of the compose file, relative to that of the inventory."""
    services: Collection[str] = ()
    """The service names that the inventory has already."""
    volumes: Collection[str] = ()
    first_container: IPv4Address = FIRST_CONTAINER
    """Containers get addresses from this one on."""
    place: str = "/compose"
    """The absolute path of the compose file's folder."""
    folders: Collection[containers.Volume] = ()
    """The volumes that the inventory has already."""
    is_app: bool = False
    """Whether the file is read again at each `up`. Then no name depends on how many services it has."""
    main: str = ""
    """The service of the file that has the app's own name."""
    own_ports: bool = False
    """Whether ports can be open at the floating address alone."""
    home: IPv4Network | None = None
    """The network of the home's devices, or a guess at it."""
    subnet: IPv4Network | IPv6Network | None = None
    """The network that the inventory names. A port that is bound to an address outside it stays private."""
    address: str = ""
    """The floating IP address, if it is known."""
    shares: Collection[str] = ()
    """Folders that each node mounts."""
    container_address: Callable[[str], str] | None = None
    """A function that returns a container's address for its service's name. It overrides `first_container`."""
    has_network_changes: bool = False
    """Whether the inventory may put a container into another network, in which a fixed address would be wrong."""
    neighbours: Mapping[tuple[str, str], str] = field(default_factory=dict)
    """The addresses of the containers of other files, by Docker's name of a network, and their host name in it. A
    network without a name stands for any that the file declares."""
    site_ports: Collection[tuple[str, int]] = ()
    """The keys `service` and `port` of its sites. The reverse proxy runs on other nodes too, so the loopback is not
    enough."""
    images: Mapping[str, str] = field(default_factory=dict)
    """The list of images, with what they declare."""
    part_images: Mapping[str, str] = field(default_factory=dict)
    """The images that the inventory sets, by service of the Compose file."""


@frozen_dataclass
class Volume:
    """A folder of data that the Compose file mounts."""

    name: str
    path: str
    """The path of the data on the node."""
    origin: str
    """Where the data is now, on the machine that has it; empty where that cannot be told."""
    folder: str = ""
    """The path of this data within the one volume of an app. It depends on no other mount."""
    is_external: bool = False


@frozen_dataclass
class DeclaredVolume:
    """A volume that the compose file declares."""

    name: str
    """The name of the volume in Docker."""
    path: str = ""
    """The directory of the data, if the Compose file names one."""
    external: bool = False
    share: str = ""
    """The type of the file system, if the data is on a file server that each node mounts at `path`."""
    export: str = ""
    """The file server and its folder, as /etc/fstab names them."""


@frozen_dataclass
class DeclaredFile:
    """A file that the compose file declares below `configs` or `secrets`."""

    file: str
    """The path relative to the Compose file; empty if the Compose file itself has the content."""
    content: str = ""
    variable: str = ""
    """The variable that `content` comes from."""


@dataclass(slots=True)
class ServiceDraft:
    """One service while it is translated. Most fields become those of its `ServiceSpec`."""

    name: str
    container: Container = field(default_factory=lambda: Container(""))
    ports: list[Port] = field(default_factory=list)
    private_ports: set[int] = field(default_factory=set)
    """The numbers of those of its `ports` that were closed to the house, and are needed only by a site."""
    has_ports_at_address: bool = False
    published: dict[tuple[int, str], int] = field(default_factory=dict)
    """Ports of the node, by port in the container and protocol."""
    mounts: list[MountSpec] = field(default_factory=list)
    devices: list[str] = field(default_factory=list)
    environment: dict[str, str] = field(default_factory=dict)
    passwords: dict[str, str] = field(default_factory=dict, repr=False)
    """The variables that are kept among the secrets."""
    files: dict[str, str] = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict)
    shares: list[str] = field(default_factory=list)
    packages: list[str] = field(default_factory=list)
    networks: frozenset[str] = frozenset()
    """Docker's names of the networks in which it knows the other containers."""
    peers: dict[str, str] = field(default_factory=dict)
    """The addresses of the containers in its networks, by host name."""
    implied_peers: set[str] = field(default_factory=set)
    """The names of the peers that become `Network.implied_hosts`."""
    after: tuple[str, ...] = ()
    check: Check | None = None
    restart: str = ""
    memory_mb: int = 0
    log_allowance_mb: int | None = None
    start_s: int = START_S
    stop_s: int = STOP_S
    spelling: Spelling = field(default_factory=Spelling)
    writable_files: list[tuple[KeyPath, str, str]] = field(default_factory=list)
    """Mounts that may be settings or data: where each is written, its source and its target."""
    written_paths: list[tuple[KeyPath, str, str]] = field(default_factory=list)
    """The same for all mounts that may be a file which it writes. A path within a named volume has no source."""
    database_files: list[str] = field(default_factory=list)
    """The targets of those that may be SQLite databases, and get a folder for their logs."""
    plain_command: list[str] = field(default_factory=list, repr=False)
    """The entry point and the command, before passwords are taken out of them."""

    @property
    def image(self) -> str:
        return self.container.image

    @property
    def host_network(self) -> bool:
        """Whether the container uses the node's network instead of its own."""
        return self.container.uses_host_network

    @property
    def oneshot(self) -> bool:
        """Whether the container does its work once and exits."""
        return self.container.oneshot

    @property
    def network(self) -> Network:
        return self.container.network

    @network.setter
    def network(self, network: Network) -> None:
        self.container = replace(self.container, network=network)

    def build_spec(self, address: str) -> ServiceSpec:
        """Return the finished specification of the service, which follows the floating address with the name `address`."""
        peers = [
            Host(name, peer_address) for name, peer_address in self.peers.items() if not set(name) & set(": ")
        ]  # no host has such a name
        hosts = (*self.network.hosts, *(peer for peer in peers if peer.name not in self.implied_peers))
        implied_hosts = tuple(peer for peer in peers if peer.name in self.implied_peers)
        container = replace(
            self.container,
            environment=tuple(self.environment.items()),
            shares=tuple(self.shares),
            network=replace(self.network, hosts=hosts, implied_hosts=implied_hosts),
            spelling=replace(self.spelling, extra_hosts=len(self.network.hosts)),
        )
        return ServiceSpec(
            self.name,
            address=address,
            container=container,
            ports=tuple(self.ports),
            has_ports_at_address=self.has_ports_at_address,
            mounts=tuple(self.mounts),
            packages=tuple(self.packages),
            devices=tuple(dict.fromkeys(self.devices)),
            files=tuple(self.files.items()),
            secrets=tuple(self.secrets.items()),
            after=self.after,
            check=self.check,
            memory_mb=self.memory_mb,
            start_s=self.start_s,
            stop_s=self.stop_s,
            restart=self.restart,
        )


class Stack:
    """The state that all services of a Compose file share while it is converted."""

    def __init__(self, notes: ConversionNotes, files: ProjectFiles, target: ConversionTarget) -> None:
        self.notes = notes
        self.files = files
        self.target = target
        self.project = normalize_project_name(target.project)
        """The project name, after which Docker names the volumes."""
        self.service_names: dict[str, str] = {}
        """The inventory's name of each converted service, by its name in the Compose file."""
        self.container_addresses: dict[str, str] = {}
        """The address of each container that has a network of its own, by service."""
        self.is_solitary = False
        """Whether the file has one container, which no other one can call by name or address."""
        self.aliases: dict[str, tuple[str, ...]] = {}
        """The host names by which other containers reach each service."""
        self.networks_by_service: dict[str, frozenset[str]] = {}
        """Docker's names of the networks that a service is in, for each service with a network of its own."""
        self.internal_networks: set[str] = set()
        """The networks that have no way to the outside."""
        self.networks: set[str] = set()
        """Docker's names of the networks that other compose files may use too."""
        self.network_owners: dict[str, str] = {}
        """The service whose network a service uses instead of its own, both named as in the Compose file."""
        self.new_addresses: dict[str, str] = {}
        """The new address for each fixed container address of the Compose file."""
        self.dependencies: dict[str, list[str]] = {}
        """The inventory's names of the services that each service waits for."""
        self.awaited_services: set[str] = set()
        """Services for whose health check others wait."""
        self.oneshots: set[str] = set()
        """Services for whose end others wait."""
        self.without_socket: list[str] = []
        """The names in the inventory of services that had Docker's socket."""
        self.has_restart_key = False
        """Whether any service has the key `restart`."""
        self.declared_volumes: dict[str, DeclaredVolume] = {}
        """Volumes, by their name in the compose file."""
        self.exports: dict[str, str] = {}
        """The folders of file servers that containers use, by their mount points."""
        self.declared_files: dict[str, dict[str, DeclaredFile]] = {"configs": {}, "secrets": {}}
        self.volumes: dict[str, Volume] = {}
        """The volumes, by the present path of their data."""
        self.data_sources: set[str] = set()
        """The paths beside the Compose file that become a part of a volume."""
        self.copies: dict[str, str] = {}
        """Files to write beside the inventory, by their path there."""
        self.executables: dict[str, int] = {}
        """The file modes of the `copies` that are programs."""
        self.secret_files: dict[str, str] = {}
        """The texts to write into the directory of secrets, by file name."""
        self.file_texts: dict[str, str] = {}
        """The mounted files that need no copy, by their path from the inventory."""

    def register_volume(self, origin: str, name_suffix: str, path: str = "", *, known: bool = True, folder: str = "") -> str:
        """Return the name of the volume for the data at `origin`, adding the volume if it is new.

        A new one is named after the stack and `name_suffix`. `path` is its place on the node, by default /srv/NAME; `folder`
        is its place in an app's volume, by default made from `origin`. If `known` is false, `origin` only identifies the
        volume, and is no path at which data can be found.
        """
        if origin not in self.volumes:
            taken_names = {*self.target.volumes, *(volume.name for volume in self.volumes.values())}
            name = choose_unused_name(join_name_parts(self.target.name, name_suffix), taken_names)
            parts = [part for part in (folder or origin).split("/") if part not in ("", ".", "..", "~")]
            self.volumes[origin] = Volume(
                name, path or f"/srv/{name}", origin if known else "", "/".join(parts) or "project"
            )
        return self.volumes[origin].name

    def add_service(self, name: str, *, alone: bool) -> None:
        """Choose and record an unused inventory name for a Compose service. `alone` says that the file has no other
        service."""
        stack_name = self.target.name
        preferred_name = (
            part_name(stack_name, name, self.target.main)
            if self.target.is_app
            else join_name_parts(stack_name, "" if alone else name)
        )
        self.service_names[name] = choose_unused_name(preferred_name, {*self.target.services, *self.service_names.values()})

    def list_site_ports(self, service: str) -> list[int]:
        """Return the ports of the sites that name this service of the inventory, and not only its app."""
        app = self.target.name
        spellings = [f"{app}/{part}" for part, name in self.service_names.items() if name == service]
        return [port for site_service, port in self.target.site_ports if site_service in spellings]

    def register_mounted_file(self, path: str) -> str:
        """Record a mounted file, and return its path from the inventory's folder. A copy is planned if it is outside that
        folder.

        An unreadable file gets no copy, but the copy's path is still returned.
        """
        relative_path = posixpath.normpath(posixpath.join(self.target.folder, path))
        is_elsewhere = relative_path.startswith(("../", "/")) or path.startswith(("/", "~"))
        if not is_elsewhere and not self.files.is_only_fetched(path):
            self.file_texts[relative_path] = self.files.read_text(path) or ""
            return relative_path
        inner_path = "/".join(part for part in path.split("/") if part not in ("", ".", "..", "~"))
        copy_path = f"{self.target.name}/{inner_path}"
        text = self.files.read_text(path)
        if text is None and self.target.is_app and (content := self.files.read_bytes(path)):
            text = content.decode(errors="surrogateescape")
        if text is not None:
            self.copies[copy_path] = text
            if self.files.is_executable(path):
                self.executables[copy_path] = 0o700 if self.files.is_private(path) else 0o755
        return copy_path


def choose_first_address(services: Iterable[Service]) -> IPv4Address:
    """Return the address for the next imported container. Apps have a range of their own."""
    taken_addresses = []
    for container in (service.container for service in services if service.container and not service.app):
        with suppress(ValueError):  # it has no fixed address
            taken_addresses.append(IPv4Address(container.network.address))
    return max((address + 1 for address in taken_addresses if address in IPv4Network(CONTAINERS)), default=FIRST_CONTAINER)


def normalize_project_name(name: str) -> str:
    """Return a folder's name as Docker spells it in a project name: in lower case, and without special characters."""
    return re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-")


def choose_unused_name(name: str, taken_names: Collection[str]) -> str:
    """Return the name if it is free, or else the name with the first free number, such as `web-2`."""
    numbered_names = (f"{name[: LONGEST_NAME - 1 - max(3, len(str(number)))]}-{number}" for number in count(2))
    return next(choice for choice in chain([name], numbered_names) if choice not in taken_names)


def join_name_parts(name: str, suffix: str) -> str:
    """Return `name-suffix` as a valid inventory name. If the suffix begins with the name, the name is not repeated."""
    suffix = _slugify(suffix)
    name = _slugify(name) or "stack"
    full_name = suffix if suffix == name or suffix.startswith(f"{name}-") else f"{name}-{suffix}".strip("-")
    return full_name[:LONGEST_NAME].strip("-")


def _slugify(text: str) -> str:
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")
