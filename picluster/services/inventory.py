"""The sections `[services.NAME]`: the services of the cluster, and the floating address that each follows."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from picluster.core.model.containers import Port, Volume, health_file, unit_of
from picluster.core.model.inventory import FloatingAddress, Inventory, Role
from picluster.core.model.services import Check, CheckKind, Run, Service
from picluster.core.model.timing import LONGEST_LEASE_MS, Timing, own_timing
from picluster.inventory.app_parts import apps_in
from picluster.inventory.apps import part_name
from picluster.inventory.failover import SHORTEST_LEASE_MS
from picluster.inventory.section import Section
from picluster.inventory.system import SECRET, read_packages
from picluster.inventory.value_reader import Table, quoted, suggestion
from picluster.services.containers.inventory import (
    RESTART,
    is_argument,
    read_container,
    read_data,
    read_door_ports,
    read_ports,
    read_seeds,
)
from picluster.services.containers.option_checks import doubts_of
from picluster.services.dhcp import with_dhcp
from picluster.services.name_records import with_node_names
from picluster.services.placement_checks import check_places
from picluster.volumes.inventory import read_volumes

UNIT = re.compile(r"[A-Za-z0-9:_.\\-]+(?:@[A-Za-z0-9:_.\\-]*)?\.service")
"""Names of systemd's units (man 5 systemd.unit)."""
OUR_UNITS = re.compile(r"picluster.*")
HOST = re.compile(r"[A-Za-z0-9_](?:[A-Za-z0-9_.-]{0,251}[A-Za-z0-9_.])?")
ONCE_LEASE_MS = 4_000
"""Lease of an address with a `once` service, if the inventory sets none: the time after a power cut until another node may
start the service. The service must be stopped, if necessary killed, before the lease ends."""
SHORTEST_ONCE_LEASE_MS = 3_000
READ_HEALTH = (
    "sh",
    "-c",
    '[ -e "$1" ] || [ ! -r "$0" ] || grep -qF picluster-health "$0" || exit 0; cat "$1" && test ! -s "$1"',
)
"""Checks run without privileges, so they cannot enter a container. Its unit `$0` does that, and notes the result in a file.
A new check reaches a node before the unit that runs it, and stays if that update is undone. It passes meanwhile."""
SSH, DNS = 22, 53
DNS_PRIORITY = 90


def warn_of_services(
    _root: Table, sections: Mapping[str, Table], services: Sequence[Service], _inventory: Inventory
) -> None:
    """Settings of services that an inventory accepts, although they have no effect or cannot work."""
    by_name = {service.name: service for service in services}
    for service in services:
        section = sections[service.name]
        if service.container and any((port.number, port.protocol) == (SSH, "tcp") for port in service.ports):
            problem = "port 22 is that of the node's SSH server, which picluster needs"
            section.warn("ports", problem, 'Choose another, such as "2222:22"')
        for doubt in doubts_of(service.container) if service.container else ():
            section.warn(*doubt)
        _warn_of_order(section, service, [by_name[name] for name in service.after if name in by_name])
        _warn_of_useless_copies(section, service, services)


def _warn_of_useless_copies(section: Table, service: Service, services: Sequence[Service]) -> None:
    together = (volume for other in services if other.address == service.address for volume in other.volumes)
    if service.moving_volumes and (alone := next((volume for volume in together if len(volume.nodes) == 1), None)):
        problem = f"{service.moving_volumes[0]} is copied, but {alone.name} keeps {service.name} on {alone.nodes[0]}"
        section.warn("volumes", problem, f'Give [volumes.{alone.name}] the same nodes, and keep = "10 s"')


def _warn_of_order(section: Table, service: Service, earlier: Sequence[Service]) -> None:
    """A unit from a package may have an order of its own."""
    for other in earlier if service.container else ():
        if {service.run, other.run} != {Run.ONCE} or other.address != service.address:
            problem = f"{service.name} does not wait for {other.name}"
            section.warn("after", problem, "Only services that run once, with the same address, start in order")


def read_services(
    sections: Mapping[str, Table],
    addresses: Sequence[FloatingAddress],
    volumes: Mapping[str, Volume],
    members: Sequence[str],
    *,
    gateway_decides: bool,
) -> tuple[Service, ...]:
    """All valid services, in the order of the file. `members` are the nodes that can run services without an address."""
    named = {floating.name: floating for floating in addresses}
    found = [service for name, section in sections.items() if (service := _read_service(name, section, named, volumes))]
    found = [replace(service, after=_with_parts(service, found)) for service in found]
    _check_networks(sections, found)
    _check_units(sections, found)
    _check_order(sections, found)
    candidates = {floating.name: floating.candidate_names for floating in addresses}
    check_places(sections, {service: candidates[service.address] if service.address else members for service in found})
    for service in found:
        if gateway_decides and service.run is Run.ONCE:
            problem = 'two_node = "gateway" cannot prevent two copies: the gateway may answer both Pis'
            fix = 'Add a witness as the third voter ([nodes.NAME] with role = "witness") and delete two_node'
            sections[service.name].add("run", problem, fix)
    return tuple(found)


def _with_parts(service: Service, services: Sequence[Service]) -> tuple[str, ...]:
    """Its `after`, in which another app stands for its main parts, and `app/part` for one."""
    apps, names = apps_in(other for other in services if other.app != service.app), {other.name for other in services}

    def meant(name: str) -> list[str]:
        app, slash, part = name.partition("/")
        if slash and part_name(app, part) in names:
            return [part_name(app, part)]
        return [part.name for part in apps[name].main] if name in apps and name not in names else [name]

    return tuple(dict.fromkeys(other for name in service.after for other in meant(name)))


def with_leases(
    addresses: Sequence[FloatingAddress], sections: Mapping[str, Table], services: Sequence[Service], timing: Timing
) -> tuple[FloatingAddress, ...]:
    """The addresses with what their services require: timers of their own, and the nodes that keep the data."""
    alone = {service.address for service in services if service.run is Run.ONCE}
    copied = {service.address for service in services if service.moving_volumes}
    firsts = {
        service.address: node
        for service in services
        for volume in service.volumes
        if volume.is_copied
        for node in volume.nodes[:1]
    }
    return tuple(
        replace(
            floating,
            first_home=firsts.get(floating.name, ""),
            once=floating.name in alone,
            copied=floating.name in copied,
            timing=_own_timing(floating, sections[floating.name], alone, timing),
            homes=_homes(floating, [service for service in services if service.address == floating.name]),
        )
        for floating in addresses
    )


def _homes(floating: FloatingAddress, services: Sequence[Service]) -> tuple[str, ...]:
    able = [name for name in floating.candidate_names if not any(service.data_elsewhere(name) for service in services)]
    return tuple(able) if len(able) < len(floating.candidates) else ()


def _own_timing(floating: FloatingAddress, section: Table, alone: Collection[str | None], timing: Timing) -> Timing | None:
    once = floating.name in alone
    lease_ms = section.whole("lease_ms", SHORTEST_LEASE_MS, LONGEST_LEASE_MS, ONCE_LEASE_MS if once else timing.lease_ms)
    if once and lease_ms < SHORTEST_ONCE_LEASE_MS:
        problem = f"{lease_ms} ms is too short to stop a service that must not run twice"
        section.add("lease_ms", problem, f"Write {SHORTEST_ONCE_LEASE_MS} or more, or delete it: default {ONCE_LEASE_MS}")
    return own_timing(timing, lease_ms) if lease_ms != timing.lease_ms else None


def _read_service(
    name: str, section: Table, floating: Mapping[str, FloatingAddress], volumes: Mapping[str, Volume]
) -> Service | None:
    addresses = tuple(floating)
    unit = unit_of(name) if "image" in section else section.text("unit", f'"{name}.service"', required=True)
    if unit is not None:
        unit = _checked_unit(section, unit)
    run = Run(section.choice("run", tuple(run.value for run in Run), Run.ONCE.value))
    address = section.text("address", quoted(addresses[0] if addresses else "web"))
    if address is not None and address not in addresses:
        fix = suggestion(address, addresses) if addresses else f"Add a section [addresses.{address}]"
        section.add("address", f"{quoted(address)} is not a floating address", fix)
        return None
    if address is None and run is Run.ONCE and "address" not in section:
        problem = "a service that runs once needs a floating address"
        section.add("address", problem, 'Add a line such as address = "web", or write run = "everywhere"')
    check, health = _read_check(section, name)
    paths = _read_files(section, "files"), _read_secrets(section)
    used, mounts = read_data(section, volumes)
    container = read_container(section, mounts, tuple(path for some in paths for path, _ in some), name)
    if container is not None:
        container = replace(container, health=health)
    elif health and "image" not in section:
        section.add("check", "only a container has an inside", "Write command instead")
    held = floating[address].address if address and run is Run.ONCE else None
    mapped = container is not None and not container.host_network
    ports = read_ports(section, mapped=mapped, address=str(held) if held and held.version == 4 else "")
    if container and (private := read_door_ports(section, name, str(held) if mapped and held and held.version == 4 else "")):
        ports, container = (*ports, *private), replace(container, door_ports=tuple(port.number for port in private))
    after = section.names("after", '["database"]') or ()
    service = Service(
        name,
        unit or "",
        run,
        address,
        packages=read_packages(section, '["dnsmasq"]'),
        files=(*paths[0], *_read_node_files(section, [*paths[0], *paths[1]])),
        secrets=paths[1],
        ports=ports,
        volumes=used,
        container=container,
        after=tuple(dict.fromkeys((*after, container.network_of))) if container and container.network_of else after,
        devices=_read_devices(section),
        check=check and _at_its_port(check, ports),
        memory_mb=section.whole("memory_mb", 0, 1 << 20, 0),
        start_s=section.whole("start_s", 1, 3_600, 60),
        stop_s=section.whole("stop_s", 1, 600, 20),
        watch_s=section.whole("watch_s", 0, 3_600, 15),
        dump=_read_dump(section, used),
        app=section.text("app", '"immich"') or "",
        essential=section.flag("essential", default=True) if "essential" in section else None,
        seeds=tuple(read_seeds(section, name, used)),
        priority=section.whole("priority", 0, 100, DNS_PRIORITY * any(port.number == DNS for port in ports)),
        is_held=section.flag("held", default=False),
    )
    is_rehearsed = section.flag("rehearse", default=bool(service.app))
    if is_rehearsed and run is not Run.ONCE and "rehearse" in section:
        section.add("rehearse", "a service that runs everywhere is not started by a takeover", "Delete it")
    is_rehearsed = is_rehearsed and run is Run.ONCE
    return replace(service, restart=_read_restart(section, service), is_rehearsed=is_rehearsed) if unit else None


def _read_restart(section: Table, service: Service) -> str:
    policy = section.text("restart", '"on-failure"')
    if not (service.app and service.container and not service.container.oneshot and service.run is Run.ONCE):
        if policy:
            section.add("restart", "only the containers of an app have this, without oneshot", "Delete it")
        return ""
    if policy and not RESTART.fullmatch(policy):
        section.add("restart", f"{quoted(policy)} is no policy", 'Write "always", "no", "on-failure" or "on-failure:3"')
    return policy or "always"


def _at_its_port(check: Check, ports: Sequence[Port]) -> Check:
    """A check of the node's loopback goes to the address at which that port is open."""
    number = check.target[0] if check.kind is CheckKind.TCP else ""
    if check.kind is CheckKind.HTTP and check.target and _is_url(check.target[0]):
        url = urlsplit(check.target[0])
        if url.hostname in ("localhost", "127.0.0.1", "::1"):
            number = str(url.port or (443 if url.scheme == "https" else 80))
    return replace(check, at=next((port.at for port in ports if str(port) == number), ""))


def _check_networks(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    containers = {(service.name, service.address, service.run) for service in services if service.container}
    for service in services:
        other = service.container.network_of if service.container else ""
        if other and (service.run is not Run.ONCE or (other, service.address, Run.ONCE) not in containers):
            problem = f"{quoted(other)} is not a container that moves with {service.name}"
            sections[service.name].add("network", problem, "Name one with the same address; both have to run once")


def _read_dump(section: Table, volumes: Sequence[Volume]) -> str:
    example = '"pg_dumpall --file=/data/dump.sql"'
    value = section.text("dump", example) or ""
    if value and not volumes:
        section.add(
            "dump", "the service has no volume to write it to", 'Add one, such as volumes = ["home"], or delete dump'
        )
    return value


def _checked_unit(section: Table, unit: str) -> str | None:
    if "." not in unit:
        unit += ".service"
    if OUR_UNITS.fullmatch(unit):
        section.add("unit", f"{unit} is a part of picluster itself", "Name the service that you want to run")
        return None
    if not UNIT.fullmatch(unit) or unit.endswith("@.service"):
        problem = f"{quoted(unit)} is not a systemd service"
        section.add("unit", problem, 'Write its name as "systemctl list-unit-files" shows it, such as "dnsmasq.service"')
        return None
    return unit


def _read_node_files(section: Table, others: Sequence[tuple[str, str]]) -> tuple[tuple[str, str], ...]:
    """Files that go to the node itself, also where the service is a container."""
    found = _read_files(section, "node_files")
    for path in dict(found).keys() & dict(others).keys():
        section.add("node_files", f"{quoted(path)} is also in files or secrets", "Delete one of the two")
    return found


def _read_files(section: Table, key: str) -> tuple[tuple[str, str], ...]:
    found = section.settings(key, '{ "/etc/dnsmasq.d/home.conf" = "names/home.conf" }')
    for path, source in found.items():
        _check_path(section, key, path)
        if not source or source.startswith("/") or ".." in source.split("/"):
            problem = f"{quoted(source)} is not a file in the inventory's folder"
            section.add(key, problem, "Write a path relative to the inventory's folder, without ..")
    return tuple(found.items())


def _read_secrets(section: Table) -> tuple[tuple[str, str], ...]:
    found = section.settings("secrets", '{ "/etc/app/password" = "app-password" }')
    for path, secret in found.items():
        _check_path(section, "secrets", path)
        if not SECRET.fullmatch(secret):
            problem = f"{quoted(secret)} is not a name of a file in the cluster's secrets"
            section.add("secrets", problem, "Write letters, digits, dots, hyphens and underscores")
    return tuple(found.items())


def _check_path(section: Table, key: str, path: str) -> None:
    if not path.startswith("/") or ".." in path.split("/") or path.endswith("/") or not path.isprintable():
        section.add(key, f"{quoted(path)} is not an absolute path of a file", 'Write one such as "/etc/dnsmasq.d/home.conf"')


def _read_devices(section: Table) -> tuple[str, ...]:
    example = '["/dev/serial/by-id/usb-ITead_Sonoff-if00"]'
    named = section.names("devices", example) or ()
    for path in named:
        if not path.startswith("/dev/") or ".." in path.split("/"):
            section.add("devices", f"{quoted(path)} is not a device", f"Write its path below /dev, devices = {example}")
    return named


def _read_check(section: Table, service: str) -> tuple[Check | None, tuple[str, ...]]:
    """The check, and the command that the container's unit repeats for it."""
    table = section.table("check")
    if table is None:
        return None, ()
    kinds = [key for key in (*(kind.value for kind in CheckKind), "inside") if key in table]
    if len(kinds) != 1:
        problem = "it names no kind of check" if not kinds else f"it has {' and '.join(kinds)}"
        section.add(
            "check", problem, 'Write one of tcp, http, dns and command, such as check = { http = "http://localhost/" }'
        )
        return None, ()
    inside = table.words("inside", '["pg_isready", "-q"]', is_argument) if "inside" in table else ()
    kind = CheckKind.COMMAND if "inside" in table else CheckKind(kinds[0])
    health = (*READ_HEALTH, f"/etc/systemd/system/{unit_of(service)}", health_file(service))
    target = health if "inside" in table else _read_target(table, kind)
    defaults = Check(kind, target)
    check = Check(
        kind,
        target,
        table.whole("every_s", 1, 3_600, defaults.every_s),
        table.whole("timeout_s", 1, 60, defaults.timeout_s),
        table.whole("failures", 1, 100, defaults.failures),
    )
    return check, inside


def _read_target(table: Table, kind: CheckKind) -> tuple[str, ...]:
    if kind is CheckKind.TCP:
        return (str(table.whole("tcp", 1, 65_535, 80)),)
    if kind is CheckKind.COMMAND:
        return table.words("command", '["/usr/bin/pg_isready", "-q"]')
    example = '"http://localhost:8123/"' if kind is CheckKind.HTTP else '"router.lan"'
    value = table.text(kind.value, example)
    if value is None:
        return ()
    if kind is CheckKind.HTTP and not _is_url(value):
        table.add("http", f"{quoted(value)} is no URL", f"Write http = {example}")
    if kind is CheckKind.DNS and not HOST.fullmatch(value):
        table.add("dns", f"{quoted(value)} is not a name", f"Write dns = {example}")
    return (value,)


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        return parts.scheme in ("http", "https") and bool(parts.hostname) and (parts.port is None or parts.port > 0)
    except ValueError:
        return False


def _check_units(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    owners: dict[str, str] = {}
    for service in services:
        if service.unit in owners:
            problem = f"{service.unit} is already the unit of {owners[service.unit]}"
            sections[service.name].add("unit", problem, "Delete one of the two sections")
        owners.setdefault(service.unit, service.name)


def _check_order(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    """Every name in `after` must be a service, and no service may wait for itself."""
    after = {service.name: service.after for service in services}
    for service in services:
        for name in service.after:
            if name not in sections:
                problem = f"{quoted(name)} names no service"
                sections[service.name].add("after", problem, suggestion(name, tuple(sections)))
    for name, first in after.items():
        reached, ahead = set(), [*first]
        while ahead:
            other = ahead.pop()
            if other not in reached:
                reached.add(other)
                ahead += after.get(other, ())
        if name in reached:
            sections[name].add("after", f"{name} waits for itself", "Remove one of the services from the circle")
            return


def complete(root: Table, inventory: Inventory) -> Inventory:
    """The inventory with its services and their volumes."""
    configuration = inventory.configuration
    members = [node.name for node in inventory.nodes if node.role is Role.MEMBER]
    volumes = read_volumes(root.named_sections("volumes", "home"), members)
    sections = root.named_sections("services", "dns")
    services = read_services(sections, configuration.addresses, volumes, members, gateway_decides=configuration.tie_breaker)
    warn_of_services(root, sections, services, inventory)
    services = tuple(with_node_names(service, sections[service.name], inventory.nodes) for service in services)
    addresses = with_leases(configuration.addresses, root.named_sections("addresses", "web"), services, configuration.timing)
    configuration = replace(configuration, addresses=addresses)
    return with_dhcp(replace(inventory, configuration=configuration, services=services), sections)


def amend_export(inventory: Inventory, exported: dict[str, Any]) -> None:
    from picluster.services.containers.json_form import export_container  # noqa: PLC0415  daemons do not need it

    for service, fields in zip(inventory.services, exported["services"], strict=True):
        fields["container"] = service.container and export_container(service.container)


PART = Section(
    keys={
        "": ("services",),
        "services.*": (
            *("unit", "run", "address", "packages", "files", "secrets", "after", "devices", "check"),
            *("node_files", "local_domain", "dhcp_range", "memory_mb", "start_s", "stop_s", "watch_s"),
            *("image", "command", "network", "ports", "environment", "volumes", "options", "ready", "oneshot", "dump"),
            *("ports_at", "shares", "app", "restart", "essential", "seeds", "rehearse", "door_ports", "held", "priority"),
        ),
        "services.*.check": ("tcp", "http", "dns", "command", "inside", "every_s", "timeout_s", "failures"),
    },
    complete=complete,
    amend_export=amend_export,
)
