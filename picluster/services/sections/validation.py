"""Finds the mistakes of services, whether they come from sections or from Compose files.

`check_spec` looks at one alone. `check_placement` checks that all can run where the inventory wants them: next to their
data, and each with ports of its own.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from picluster.core.model.containers import Container, Port
from picluster.core.model.services import RunMode, Service
from picluster.inventory.service_spec import ServiceSpec
from picluster.inventory.system import SECRET
from picluster.inventory.value_reader import Table, quote_value, suggest_option
from picluster.services.containers.inventory import IMAGE, RESTART, VARIABLE
from picluster.services.sections.reader import DEVICES_EXAMPLE, IMAGE_EXAMPLE, MOUNT_ADVICE
from picluster.volumes.inventory import is_path


def check_placement(sections: Mapping[str, Table], candidates: Mapping[Service, Sequence[str]]) -> None:
    """Record in `sections` where services cannot reach their volumes, or would need the same port on one node.

    `candidates` are the nodes of each service, without regard to its data.
    """
    for service, nodes in candidates.items():
        _check_volumes(sections[service.name], service, nodes)
    _check_shared_copied_volumes(sections, tuple(candidates))
    possible_nodes = {
        service: _list_possible_nodes(service, nodes, tuple(candidates)) for service, nodes in candidates.items()
    }
    _check_port_clashes(sections, possible_nodes)


def _list_possible_nodes(service: Service, candidates: Sequence[str], services: Sequence[Service]) -> list[str]:
    """Return the candidates that have the data which the service needs.

    A single-instance service goes only where its address goes, which needs the data of all services at that address.
    """
    moving_together = (
        [other for other in services if other.address == service.address] if service.run is RunMode.ONCE else [service]
    )
    return [node for node in candidates if not any(other.describe_missing_data(node) for other in moving_together)]


def _check_volumes(section: Table, service: Service, candidates: Sequence[str]) -> None:
    """Record a mistake for each volume that is on none of the candidates, or whose copying does not suit the service's
    `run`."""
    for volume in service.volumes:
        if not volume.nodes:
            continue  # The volume's own section reports this.
        if not set(volume.nodes) & set(candidates):
            problem = f"{service.name} can run on {', '.join(candidates)}, but its data is on {', '.join(volume.nodes)}"
            section.add("volumes", problem, f"Add one of its address's candidate nodes to [volumes.{volume.name}]")
        elif service.run is RunMode.ONCE and len(volume.nodes) > 1 and not volume.is_copied:
            problem = (
                f"{service.name} is single-instance, but would find different data on each of {', '.join(volume.nodes)}"
            )
            section.add(
                "volumes", problem, f'Add keep = "10 s" to [volumes.{volume.name}] to replicate it, or list only one node'
            )
        elif service.run is RunMode.EVERYWHERE and volume.is_copied:
            problem = f"{service.name} runs everywhere, but only one node at a time can change a copied volume"
            keys = " and ".join(
                (["keep"] if not volume.disks or len(volume.nodes) > 1 else []) + (["disks"] if volume.disks else [])
            )
            section.add("volumes", problem, f"Delete {keys} in [volumes.{volume.name}] so that each node has its own data")


def _check_shared_copied_volumes(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    """Record a mistake if services with different addresses share a copied volume, which only one node can use at a time.

    `sections` has each service's inventory table by name, and receives the mistakes.
    """
    owners: dict[str, Service] = {}
    for service in services:
        for volume in service.volumes:
            other = owners.setdefault(volume.name, service)
            if volume.is_copied and other.address != service.address:
                problem = f"{other.name} uses {volume.name} too, but has a different address, so it may run on another node"
                sections[service.name].add(
                    "volumes", problem, f"Give both the same address, or give {service.name} its own volume"
                )


def _check_port_clashes(sections: Mapping[str, Table], possible_nodes: Mapping[Service, Sequence[str]]) -> None:
    """Record a mistake if two services that may run on one node want the same port, unless each has it at its own address.

    `possible_nodes` maps each service to check to the nodes on which it may run. `sections` has each service's inventory
    table by name, and receives the mistakes.
    """
    owners: dict[str, list[tuple[Service, Port]]] = {}
    for service, nodes in possible_nodes.items():
        for port in service.ports:
            rivals = [
                (other, other_port)
                for other, other_port in owners.get(str(port), ())
                if other is not service and port.collides(other_port)
            ]
            conflicts = [
                (other, other_port, node) for other, other_port in rivals for node in nodes if node in possible_nodes[other]
            ]
            for other, other_port, node in conflicts[:1]:
                fix = "Choose another port, or run the two on different candidate nodes"
                if port.at != other_port.at:
                    unbound_service = other if port.at else service
                    fix = f'Choose another port, or add ports_at = "address" to [services.{unbound_service.name}]'
                sections[service.name].add("ports", f"{service.name} and {other.name} both need port {port} on {node}", fix)
            owners.setdefault(str(port), []).append((service, port))


PATH_ADVICE = "Use a path without .. or special characters"


def check_spec(section: Table, spec: ServiceSpec, volumes: Collection[str], held_address: str) -> None:
    """Validate one service's spec, and record its mistakes at the keys of `section`.

    `held_address` is the IPv4 address that moves with the service, if any. `volumes` names the volumes that it may use.
    """
    if spec.address is None and spec.run is RunMode.ONCE and "address" not in section:
        problem = "a single-instance service needs a floating address"
        section.add("address", problem, 'Add a line such as address = "web", or set run = "everywhere"')
    if spec.container is not None:
        _check_container(section, spec, spec.container)
    _check_ports(section, spec, held_address)
    _check_data(section, spec, volumes)
    _check_files(section, spec)
    for path in spec.devices:
        if not path.startswith("/dev/") or ".." in path.split("/"):
            section.add(
                "devices",
                f"{quote_value(path)} is not a device",
                f"Use a path under /dev, such as devices = {DEVICES_EXAMPLE}",
            )
    if spec.is_rehearsed and spec.run is not RunMode.ONCE:
        section.add("rehearse", "a service that runs everywhere has no takeover to rehearse", "Delete it")
    if spec.restart and not spec.has_restart_policy:
        section.add("restart", "this key is only for an app's containers that are not oneshot", "Delete it")
    elif spec.restart and not RESTART.fullmatch(spec.restart):
        section.add(
            "restart",
            f"{quote_value(spec.restart)} is not a restart policy",
            'Write "always", "no", "on-failure" or "on-failure:3"',
        )


def _check_container(section: Table, spec: ServiceSpec, container: Container) -> None:
    """Record mistakes in the container's image, environment and shares, and keys that its `oneshot` or network rules
    out."""
    if not IMAGE.fullmatch(container.image):
        section.add(
            "image",
            f"{quote_value(container.image)} is not an image",
            f"Specify its name and tag, such as image = {IMAGE_EXAMPLE}",
        )
    for key, value in {"ready": container.ready, "check": spec.check, "ports": spec.ports, "dump": spec.dump}.items():
        if container.oneshot and (value or key in section):
            problem = "this key needs a container that keeps running, but a oneshot container exits"
            section.add(key, problem, f"Delete either {key} or oneshot")
    if container.network_owner and (spec.ports or "ports" in section):
        section.add("ports", "it has no network of its own", f"Move the ports to [services.{container.network_owner}]")
    for name, text in container.environment:
        if not VARIABLE.fullmatch(name):
            section.add("environment", f"{quote_value(name)} is not a variable name", "Use letters, digits and underscores")
        if set(text) & set("\r\0"):
            section.add(
                "environment",
                f"the value of {name} contains control characters",
                "Put it in a file and list the file in `files`",
            )
    for path in container.shares:
        if not is_path(path):
            section.add("shares", f"{quote_value(path)} is not a path", 'Use a path such as "/mnt/nas"')


def _check_ports(section: Table, spec: ServiceSpec, held_address: str) -> None:
    """Record a mistake if `ports`, `ports_at` or `door_ports` need a network or an address that the service lacks.

    `held_address` is the IPv4 address that moves with the service, or empty if it has none.
    """
    is_mapped = spec.container is not None and not spec.container.uses_host_network
    if spec.has_ports_at_address and not (is_mapped and held_address):
        problem = "only a single-instance container with its own network and an IPv4 address can set this"
        section.add("ports_at", problem, "Delete the line")
    for port in spec.ports:
        if port.number != port.inside and not is_mapped:
            problem = f'"{port.number}:{port.inside}" specifies two ports, but the service uses the node\'s network'
            section.add("ports", problem, f'Write "{port.inside}"')
    if spec.container and not all(is_mapped and held_address and 0 < number < 65_536 for number in spec.door_ports):
        problem = "these must be ports of a single-instance container with its own network and an IPv4 address"
        section.add("door_ports", problem, 'Use a list such as ["3000"], or delete the line')


def _check_data(section: Table, spec: ServiceSpec, volumes: Collection[str]) -> None:
    """Record mistakes in the service's `volumes`, `seeds` and `dump`, such as unknown volumes and invalid paths."""
    for mount in filter(None, (*spec.mounts, spec.layer)):
        if not mount.volume and mount.path:
            if not is_path(mount.path):
                section.add("volumes", f"{quote_value(mount.path)} is not a path", PATH_ADVICE)
        elif mount.volume not in volumes:
            fix = (
                suggest_option(mount.volume, tuple(volumes))
                if volumes
                else f"Add a section [volumes.{mount.volume or 'data'}]"
            )
            section.add("volumes", f"{quote_value(mount.volume)} is not a volume", fix)
        elif not is_path(f"/{mount.path}"):
            section.add("volumes", f"{quote_value(mount.path)} is not a folder", PATH_ADVICE)
        if mount.target and not is_path(mount.target):
            section.add("volumes", f"{quote_value(str(mount))} is not a valid volume mount", MOUNT_ADVICE)
    used_volumes = {mount.volume for mount in spec.mounts if mount.volume in volumes}
    for seed in spec.seeds:
        if seed.volume not in used_volumes or not seed.path or not is_path(f"/{seed.path}") or not seed.source:
            problem = f"{quote_value(f'{seed.volume}/{seed.path}')} is not a folder in one of its volumes"
            section.add("seeds", problem, 'Use a path such as "home/config"')
    if spec.dump and not used_volumes:
        section.add(
            "dump", "the service has no volume to write it to", 'Add one, such as volumes = ["home"], or delete dump'
        )


def _check_files(section: Table, spec: ServiceSpec) -> None:
    """Record invalid or duplicate paths and names in the service's `files`, `node_files` and `secrets`."""
    for key, files in (("files", spec.files), ("node_files", spec.node_files)):
        for path, source in files:
            _check_file_path(section, key, path)
            if not source or source.startswith("/") or ".." in source.split("/"):
                problem = f"{quote_value(source)} is not a file in the inventory's folder"
                section.add(key, problem, "Use a path relative to the inventory's folder, without ..")
    for path, secret in spec.secrets:
        _check_file_path(section, "secrets", path)
        if not SECRET.fullmatch(secret):
            problem = f"{quote_value(secret)} is not the name of a file in the cluster's secrets"
            section.add("secrets", problem, "Use letters, digits, dots, hyphens and underscores")
    for path in dict(spec.node_files).keys() & dict((*spec.files, *spec.secrets)).keys():
        section.add("node_files", f"{quote_value(path)} is also in files or secrets", "Delete one of the two")


def _check_file_path(section: Table, key: str, path: str) -> None:
    """Record a mistake at `key` unless `path` is a plain absolute path of a file."""
    if not path.startswith("/") or ".." in path.split("/") or path.endswith("/") or not path.isprintable():
        section.add(
            key, f"{quote_value(path)} is not an absolute file path", 'Use a path such as "/etc/dnsmasq.d/home.conf"'
        )
