"""Checks what the real start of a service needs of this node, and its copy does not get."""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import MOUNTS, NetworkMode, Port, is_within
from picluster.core.model.services import Service
from picluster.core.system.programs import run
from picluster.errors import BackupError
from picluster.services.containers.name_server import has_name_server
from picluster.services.rehearsals.copy_settings import list_node_mounts
from picluster.services.rehearsals.copy_units import NAME
from picluster.services.rehearsals.system.node_ports import KINDS, is_port_taken

SHARE_S = 30.0
INSTALL = "Run picluster up"
_run = partial(run, most_s=120.0, kind=BackupError)


@frozen_dataclass
class UnmetNeed:
    """Something without which a service cannot start on this node."""

    service: str
    cause: str
    fix: str


def find_unmet_need(services: Sequence[Service], inventory_names: Collection[str]) -> UnmetNeed | None:
    """Return the first path, port, program or address that these services need and this node cannot give them, or None.

    The services must not be running here. `inventory_names` are all services of the inventory. Raises BackupError or
    OSError.
    """
    checks = (check_paths, check_ports, _check_programs)
    unmet_needs = (need for check in checks for service in services for need in check(service))
    return next(unmet_needs, None) or next(_check_addresses(services, inventory_names), None)


def list_published_ports(service: Service) -> list[Port]:
    """Return the ports of the node that Podman takes for the service, with ranges expanded. Only a container on a bridge
    network has any."""
    if service.container is None or service.container.network.mode is not NetworkMode.BRIDGE:
        return []
    ports = list(service.ports)
    for span in service.container.network.unmanaged_ports:
        if span.number and span.protocol in KINDS:
            ports += [Port(span.number + step, span.inside + step, span.protocol, span.at) for step in range(span.count)]
    return ports


def describe_taken_port(service: str, port: Port) -> UnmetNeed:
    fix = f"Stop that program (sudo ss -lnp --{port.protocol} sport {port.number} shows it there), or choose another port"
    return UnmetNeed(service, f"another program uses its port {port} there", fix)


def check_ports(service: Service) -> Iterator[UnmetNeed]:
    for port in list_published_ports(service):
        if is_port_taken(port, is_shared=port.protocol == "tcp"):  # as Podman binds it
            yield describe_taken_port(service.name, port)


def check_paths(service: Service) -> Iterator[UnmetNeed]:
    """Yield an unmet need for each network share or mounted path of the service that this node lacks.

    Shares come first, since any other look at one whose server is gone would hang.
    """
    for share in service.container.shares if service.container else ():
        if not is_share_alive(share):
            yield UnmetNeed(service.name, f"{share} is missing there, or its server is not responding", "")
    for mount in list_node_mounts(service):
        if not Path(mount.source).exists():
            fix = INSTALL if is_within(mount.source, MOUNTS) else "Create it there, or remove that mount"
            yield UnmetNeed(service.name, f"{mount.source} is missing there", fix)


def is_share_alive(share: str) -> bool:
    """Return whether the path of a network share exists, and its server answers within `SHARE_S`."""
    with suppress(BackupError):
        return bool(run("stat", "--file-system", share, most_s=SHARE_S, kind=BackupError))
    return False


def _check_programs(service: Service) -> Iterator[UnmetNeed]:
    """Yield an unmet need if systemd cannot load the service's unit, or a program for its name server is missing.

    The copy would not show that: it has a unit of its own, and Podman makes no network for it.
    """
    if _run("systemctl", "show", "--value", "--property=LoadState", "--", service.unit).strip() != "loaded":
        yield UnmetNeed(service.name, f"systemd cannot load {service.unit} there", INSTALL)
    for program in ("dnsmasq", "nft") if has_name_server(service) else ():
        if not shutil.which(program):
            yield UnmetNeed(service.name, f"the program {program} is missing there", INSTALL)


def _check_addresses(services: Sequence[Service], inventory_names: Collection[str]) -> Iterator[UnmetNeed]:
    """Ask Podman, and yield an unmet need for each fixed IP address of these services that a container started by hand has
    taken. The containers in `inventory_names` and rehearsal copies do not count."""
    networks = {service.name: service.container.network for service in services if service.container}
    owners = {network.address: name for name, network in networks.items() if network.address}
    running = _run("podman", "ps", "--format={{.Names}}").split() if owners else []
    if foreign_names := [name for name in running if name not in inventory_names and not name.startswith(NAME)]:
        for address in _run(
            "podman", "container", "inspect", "--format={{.NetworkSettings.IPAddress}}", *foreign_names
        ).split():
            if address in owners:
                fix = "Give that container another address; sudo podman ps on that node lists it"
                yield UnmetNeed(owners[address], f"another container uses its address {address} there", fix)
