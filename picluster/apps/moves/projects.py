"""Docker's Compose projects as values, from `docker container inspect`."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port
from picluster.services.containers.image import list_exposed_tcp_ports

COMPOSE_LABEL_PREFIX = "com.docker.compose."
KEPT_LABEL = "picluster.kept"
"""This marks the copy that an export has made of a container before it replaced that."""
MOVED_NETWORK = "moved-to-picluster"
"""No such network exists. Docker connects a stopped container to it all the same, and then refuses to start that."""
Volumes = Mapping[str, Mapping[str, Any]]
"""The answers of `docker volume inspect`, by the names of the volumes."""


@frozen_dataclass
class OldMount:
    """A bind mount or volume of a Docker container."""

    source: str
    target: str
    is_volume: bool
    """Whether this is a Docker volume, and not a bind mount."""
    is_written: bool
    mounted_from: str = ""
    """The disk, share or driver that Docker mounts at `source`, and only while a container runs."""
    volume: str = ""
    """Docker's name of the volume."""
    volume_options: tuple[tuple[str, str], ...] = field(default=(), repr=False)


@frozen_dataclass
class OldNetwork:
    """A container's place in one of Docker's networks."""

    name: str
    aliases: tuple[str, ...] = ()
    """All names by which other members find the container, without its ID. The default bridge has none."""
    address: str = ""
    """The container's IPv4 address. A stopped container has one only if that is fixed."""
    gateway: str = ""
    is_address_fixed: bool = False


@frozen_dataclass
class OldContainer:
    """A container on a Docker host."""

    id: str
    name: str
    part: str
    """The name of its service in the Compose file, or else the container's name."""
    image: str
    """The image, as the Compose file names it."""
    image_id: str
    is_running: bool
    has_failed: bool
    restart: str
    """The restart policy, as `docker update --restart` takes it."""
    mounts: tuple[OldMount, ...]
    exposed: tuple[int, ...]
    settings: str = field(repr=False)
    """The container's arguments and variables, one on each line."""
    labels: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    working_folder: str = "/"
    published: tuple[Port, ...] = ()
    """The published TCP ports. The number is 0 if Docker chooses it at each start."""
    host_network: bool = False
    ports: tuple[Port, ...] = ()
    """The published TCP and UDP ports. Where Docker chooses the number, it is the present one, or 0 while stopped."""
    networks: tuple[OldNetwork, ...] = ()
    network_owner: str = ""
    """The ID or name of the container whose network it uses."""
    links: tuple[tuple[str, str], ...] = ()
    """The containers that `--link` names, each with its alias."""
    variables: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    """All its variables, also those of its image. They may be secret."""
    arguments: tuple[str, ...] = field(default=(), repr=False)
    process_id: int = 0
    """The ID of its first process on the machine, or 0 while it is stopped."""
    health: str = ""
    """`starting`, `healthy` or `unhealthy`. It is empty without a health check, and while the container is stopped."""
    inspected: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)
    """The whole answer of `docker container inspect`."""

    @property
    def is_blocked(self) -> bool:
        return MOVED_NETWORK in ((self.inspected.get("NetworkSettings") or {}).get("Networks") or {})

    @property
    def can_be_blocked(self) -> bool:
        """A container in another one's network takes no connection. It is blocked only if that other one is."""
        return not self.is_blocked and not self.network_owner


@frozen_dataclass
class OldProject:
    """A Compose project on a Docker host, or a group of containers from `docker run`."""

    name: str
    """A container of `docker run` is a project of its own, together with those that it is tied to."""
    folder: str
    files: tuple[str, ...]
    """The Compose files, relative to `folder`."""
    containers: tuple[OldContainer, ...]
    environment_files: tuple[str, ...] = ()
    """The files of `--env-file`."""
    is_compose: bool = True

    def select_parts(self, parts: Collection[str]) -> OldProject:
        """Return a copy of the project with only the containers of these Compose services."""
        return replace(self, containers=tuple(container for container in self.containers if container.part in parts))

    def find_container(self, name_or_id: str) -> OldContainer | None:
        return next(
            (container for container in self.containers if name_or_id in (container.name, container.id, container.id[:12])),
            None,
        )

    def container_of(self, part: str) -> OldContainer | None:
        return next((container for container in self.containers if container.part == part), None)


def list_local_volume_names(containers: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return the names of the containers' volumes with the driver `local`, whose details `parse_docker_projects` needs.

    Docker cannot describe the volumes of a plugin that is switched off.
    """
    mounts = (mount for container in containers for mount in container["Mounts"])
    return sorted({mount["Name"] for mount in mounts if mount["Type"] == "volume" and mount["Driver"] == "local"})


def parse_docker_projects(containers: Iterable[Mapping[str, Any]], volumes: Volumes) -> list[OldProject]:
    """Group the output of `docker container inspect` into projects, sorted by name.

    Containers of `docker compose run` are left out, and so are the copies that an export has kept.
    """
    groups: dict[str, list[Mapping[str, Any]]] = {}
    for container in containers:
        if _get_compose_label(container, "oneoff") != "True" and KEPT_LABEL not in (container["Config"].get("Labels") or {}):
            groups.setdefault(_get_compose_label(container, "project"), []).append(container)
    loose_containers = [_parse_container(container, volumes) for container in groups.pop("", ())]
    projects = {name: _parse_project(name, group, volumes) for name, group in groups.items()}
    for project in _group_loose_containers(loose_containers):
        name = project.name
        while name in projects:
            name += "-container"
        projects[name] = replace(project, name=name)
    return [projects[name] for name in sorted(projects)]


def _group_loose_containers(containers: Sequence[OldContainer]) -> Iterator[OldProject]:
    """Yield a project for each group of connected containers that were started without Compose.

    `--link`, `--volumes-from` and `--network container:` tie containers together. The oldest container that serves no other
    names the group, so neither a stop nor a later job changes the name.
    """
    all_loose = OldProject("", "", (), tuple(sorted(containers, key=lambda container: container.name)), is_compose=False)
    groups = {container.part: frozenset([container.part]) for container in all_loose.containers}
    serving_parts: set[str] = set()
    for container in containers:
        lenders = [entry.partition(":")[0] for entry in container.inspected["HostConfig"].get("VolumesFrom") or ()]
        for reference in (container.network_owner, *lenders, *(name for name, _ in container.links)):
            if other := all_loose.find_container(reference):
                if reference not in lenders:
                    serving_parts.add(other.part)
                group = groups[container.part] | groups[other.part]
                groups |= dict.fromkeys(group, group)
    for group in dict.fromkeys(groups.values()):
        oldest = min(
            all_loose.select_parts(group - serving_parts or group).containers, key=lambda member: member.inspected["Created"]
        )
        yield replace(all_loose.select_parts(group), name=re.sub(r"[^a-z0-9_-]", "-", oldest.name.lower()))


def _get_compose_label(container: Mapping[str, Any], name: str) -> str:
    """Return the container's label `com.docker.compose.NAME`, or an empty string.

    An image that Compose has built passes three labels on to containers of `docker run`. These do not count.
    """
    labels = container["Config"].get("Labels") or {}
    names = {key.removeprefix(COMPOSE_LABEL_PREFIX) for key in labels if key.startswith(COMPOSE_LABEL_PREFIX)}
    return "" if names == {"project", "service", "version"} else str(labels.get(COMPOSE_LABEL_PREFIX + name, ""))


def _parse_project(name: str, containers: Sequence[Mapping[str, Any]], volumes: Volumes) -> OldProject:
    """Build a Compose project from its inspected containers. The newest one's labels give its folder and files."""
    newest = max(containers, key=lambda container: container["Created"])
    folder = _get_compose_label(newest, "project.working_dir")
    files = _get_compose_label(newest, "project.config_files").split(",")
    relative_files = (posixpath.relpath(posixpath.join(folder, file), folder) for file in files if file and folder)
    members = sorted((_parse_container(container, volumes) for container in containers), key=lambda member: member.name)
    environment_files = filter(None, _get_compose_label(newest, "project.environment_file").split(","))
    return OldProject(name, folder, tuple(relative_files), tuple(members), tuple(environment_files))


def _parse_container(container: Mapping[str, Any], volumes: Volumes) -> OldContainer:
    """Build an `OldContainer` from one entry of `docker container inspect`."""
    state = container["State"]
    settings = container["Config"]
    policy = container["HostConfig"]["RestartPolicy"]
    retry_suffix = f":{policy['MaximumRetryCount']}" if policy.get("MaximumRetryCount") else ""
    mounts = (mount for mount in container["Mounts"] if mount["Type"] in ("bind", "volume"))
    network_mode = container["HostConfig"].get("NetworkMode", "")
    requested_ports = container["HostConfig"].get("PortBindings") or {}
    open_ports = (container.get("NetworkSettings") or {}).get("Ports")
    return OldContainer(
        container["Id"],
        container["Name"].lstrip("/"),
        _get_compose_label(container, "service") or container["Name"].lstrip("/"),
        settings["Image"],
        container["Image"],
        bool(state["Running"]),
        bool(state["Restarting"] or (state["ExitCode"] and not state["Running"])),
        (policy["Name"] or "no") + retry_suffix,
        tuple(_read_mount(mount, container, volumes) for mount in mounts),
        tuple(list_exposed_tcp_ports(settings)),
        "\n".join([*(container.get("Args") or ()), *(settings.get("Env") or ())]),
        settings.get("Labels") or {},
        settings.get("WorkingDir") or "/",
        tuple(port for port in read_ports(requested_ports) if port.protocol == "tcp"),
        network_mode == "host",
        ports=read_ports(open_ports or requested_ports),
        networks=tuple(_read_networks(container)),
        network_owner=network_mode.partition("container:")[2],
        links=tuple(_read_links(container)),
        variables=read_variables(settings),
        arguments=tuple(container.get("Args") or ()),
        process_id=state.get("Pid", 0),
        health=(state.get("Health") or {}).get("Status", "") if state["Running"] else "",
        inspected=container,
    )


def read_variables(settings: Mapping[str, Any]) -> dict[str, str]:
    """Return the environment variables in the `Config` of a container or image. A name without `=` is not set."""
    return dict(line.split("=", 1) for line in settings.get("Env") or () if "=" in line)


def read_ports(bindings_by_port: Mapping[str, Any]) -> tuple[Port, ...]:
    """Parse Docker's port bindings into distinct published ports. The number is 0 where Docker has yet to choose it.

    `bindings_by_port` maps a container's port, such as `80/tcp`, to a list of `HostIp` and `HostPort`. A wildcard address
    becomes empty.
    """
    ports = []
    for port, bindings in bindings_by_port.items():
        inside, _, protocol = port.partition("/")
        for binding in bindings or ():
            number = binding.get("HostPort", "")
            address = binding.get("HostIp", "")
            address = "" if address in ("0.0.0.0", "::") else address  # noqa: S104
            ports.append(Port(int(number) if number.isdecimal() else 0, int(inside), protocol or "tcp", address))
    return tuple(dict.fromkeys(ports))


def _read_links(container: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield (container name, alias) for each `--link` of an inspected container.

    The default bridge has them as `/db:/web/alias`, and other networks as `db:alias`.
    """
    endpoints = ((container.get("NetworkSettings") or {}).get("Networks") or {}).values()
    for link in sorted({link for section in (container["HostConfig"], *endpoints) for link in section.get("Links") or ()}):
        name, _, alias = link.partition(":")
        yield name.lstrip("/"), posixpath.basename(alias or name)


def _read_networks(container: Mapping[str, Any]) -> Iterator[OldNetwork]:
    """Yield the Docker networks of an inspected container, with its aliases and address in each, except `host` and
    `none`."""
    for name, endpoint in ((container.get("NetworkSettings") or {}).get("Networks") or {}).items():
        if name in ("host", "none", MOVED_NETWORK):
            continue
        names = [container["Name"].lstrip("/"), *(endpoint.get("Aliases") or ()), *(endpoint.get("DNSNames") or ())]
        aliases = () if name == "bridge" else tuple(alias for alias in dict.fromkeys(names) if alias != container["Id"][:12])
        fixed_address = (endpoint.get("IPAMConfig") or {}).get("IPv4Address", "")
        address = endpoint.get("IPAddress") or fixed_address
        yield OldNetwork(name, aliases, address, endpoint.get("Gateway", ""), bool(fixed_address))


def _read_mount(mount: Mapping[str, Any], container: Mapping[str, Any], volumes: Volumes) -> OldMount:
    """Build an `OldMount` from an inspected mount, with the folder on the host that the container really sees.

    The `Source` of a volume tells neither its options nor its subpath.
    """
    source = mount["Source"]
    target = posixpath.normpath(mount["Destination"])
    if mount["Type"] != "volume":
        return OldMount(source, target, False, mount["RW"])
    if mount["Driver"] != "local":
        return OldMount(source, target, True, mount["RW"], f"the driver {mount['Driver']}", mount["Name"])
    options = volumes[mount["Name"]].get("Options") or {}
    device = options.get("device", "")
    mounted_from = ""
    if {"bind", "rbind"} & set(options.get("o", "").split(",")) and device.startswith("/"):
        source = device
    elif options.get("type") != "tmpfs":  # Docker forgets that one at each stop too
        mounted_from = device
    for request in container["HostConfig"].get("Mounts") or ():
        subpath = (request.get("VolumeOptions") or {}).get("Subpath")
        if subpath and posixpath.normpath(request["Target"]) == target:
            source = posixpath.join(source, subpath)
    return OldMount(source, target, True, mount["RW"], mounted_from, mount["Name"], tuple(options.items()))
