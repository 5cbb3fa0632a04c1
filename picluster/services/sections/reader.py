"""Reads a section `[services.NAME]` into a `ServiceSpec`. `picluster.services.sections.validation` judges the values."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from urllib.parse import urlsplit

from picluster.core.model.containers import Container, Network, NetworkMode, Port, Seed
from picluster.core.model.services import Check, CheckKind, RunMode
from picluster.inventory.service_spec import PLAIN_KEYS, MountSpec, ServiceSpec, read_plain_keys
from picluster.inventory.system import read_packages
from picluster.inventory.value_reader import Table, quote_value
from picluster.services.containers.inventory import is_argument
from picluster.services.containers.podman_command import spell_options
from picluster.services.migrations import convert_spec
from picluster.services.sections.description import parse_description

CONTAINER_KEYS = (
    "command",
    "network",
    "environment",
    "options",
    "container",
    "ready",
    "oneshot",
    "ports_at",
    "shares",
    "seeds",
    "door_ports",
)
"""The keys that need an `image`."""
PORT = re.compile(r"(?:(\d{1,5}):)?(\d{1,5})(?:/(tcp|udp))?")
UNIT = re.compile(r"[A-Za-z0-9:_.\\-]+(?:@[A-Za-z0-9:_.\\-]*)?\.service")
"""Names of systemd's units (man 5 systemd.unit)."""
OUR_UNITS = re.compile(r"picluster.*")
HOST = re.compile(r"[A-Za-z0-9_](?:[A-Za-z0-9_.-]{0,251}[A-Za-z0-9_.])?")
IMAGE_EXAMPLE = '"eclipse-mosquitto:2"'
DEVICES_EXAMPLE = '["/dev/serial/by-id/usb-ITead_Sonoff-if00"]'
FILES_EXAMPLE = '{ "/etc/dnsmasq.d/home.conf" = "names/home.conf" }'
CONTAINER_ADVICE = "Only picluster writes this key. Use options for your own settings"
MOUNT_ADVICE = 'Specify the volume and the container path, as in "home:/config"; append :ro for read-only'


def read_spec(section: Table, base: ServiceSpec) -> ServiceSpec:
    """Return `base` with the keys of the section, and record their mistakes in `section`. For a part of an app, `base` is
    what its Compose file says.

    Tables, `options`, `volumes` and `after` add to the base. Any other key replaces its value.
    """
    container, layer = _read_container(section, base.container)
    check = base.check
    if "check" in section:
        check, health = _read_check(section)
        if container is not None:
            container = replace(container, health=health)
        elif health and "image" not in section:
            section.add("check", "check.inside needs a container, but this service has no image", "Use command instead")
    ports_at = section.read_choice("ports_at", ("node", "address"), "address" if base.has_ports_at_address else "node")
    mounts = [mount for mount in _read_mounts(section) if mount not in base.mounts]
    usual_restart = "" if container and container.oneshot else base.restart
    spec = replace(
        base,
        unit="" if container or "image" in section else _read_unit(section, base.name),
        run=RunMode(section.read_choice("run", tuple(run.value for run in RunMode), base.run.value)),
        address=section.read_string("address", '"web"') if "address" in section else base.address,
        container=container,
        ports=tuple(_read_ports(section)) if "ports" in section else base.ports,
        has_ports_at_address=ports_at == "address",
        door_ports=base.door_ports or _read_proxy_ports(section),
        mounts=(*base.mounts, *mounts),
        layer=layer or base.layer,
        seeds=tuple({(seed.volume, seed.path): seed for seed in (*base.seeds, *_read_seeds(section))}.values()),
        packages=read_packages(section, '["dnsmasq"]') if "packages" in section else base.packages,
        devices=(section.read_names("devices", DEVICES_EXAMPLE) or ()) if "devices" in section else base.devices,
        files=_read_pairs(section, "files", FILES_EXAMPLE, base.files),
        node_files=_read_pairs(section, "node_files", FILES_EXAMPLE, base.node_files),
        secrets=_read_pairs(section, "secrets", '{ "/etc/app/password" = "app-password" }', base.secrets),
        after=tuple(dict.fromkeys((*base.after, *(section.read_names("after", '["database"]') or ())))),
        check=check,
        dump=section.read_string("dump", '"pg_dumpall --file=$PGDATA/dump.sql"') or base.dump,
        app=section.read_string("app", '"immich"') or base.app,
        restart=section.read_string("restart", '"on-failure"') or usual_restart,
        local_domain=section.read_string("local_domain", '"lan"'),
        dhcp_range=section.read_string("dhcp_range", '"192.168.1.100-192.168.1.199"'),
        **read_plain_keys(section, base, PLAIN_KEYS),
    )
    return convert_spec(spec)


def _read_unit(section: Table, service: str) -> str:
    """Return the section's systemd unit, with its suffix. If it is missing or invalid, record that and return an empty
    string."""
    unit = section.read_string("unit", f'"{service}.service"', required=True)
    if unit is None:
        return ""
    if "." not in unit:
        unit += ".service"
    if OUR_UNITS.fullmatch(unit):
        section.add("unit", f"{unit} is part of picluster itself", "Specify the service to run")
        return ""
    if not UNIT.fullmatch(unit) or unit.endswith("@.service"):
        problem = f"{quote_value(unit)} is not a systemd service"
        section.add("unit", problem, 'Use its name as "systemctl list-unit-files" shows it, such as "dnsmasq.service"')
        return ""
    return unit


def _read_container(section: Table, base: Container | None) -> tuple[Container | None, MountSpec | None]:
    """Return the container that the section's keys describe on top of `base`, and its layer; None without an image. Mistakes
    are recorded in `section`, such as a container's keys without an image, or `unit` with one."""
    image = section.read_string("image", IMAGE_EXAMPLE)
    container = base if image is None else replace(base or Container(image), image=image)
    if container is None:
        for key in CONTAINER_KEYS:
            if key in section and "image" not in section:
                section.add(key, "this key applies only to containers", f"Add image = {IMAGE_EXAMPLE}, or delete it")
        return None, None
    if "unit" in section:
        section.add("unit", "a container gets its own unit", "Delete either unit or image")
    options = (
        section.read_strings("options", '["--cap-add=NET_ADMIN"]', may_be_empty=base is not None)
        if "options" in section
        else ()
    )
    layer = None
    if table := section.read_table("container", CONTAINER_ADVICE):
        try:
            container, layer = parse_description(table, container)
        except (TypeError, ValueError):  # the error may quote a private value
            section.add("container", "it has an unknown field, or a value of the wrong type", CONTAINER_ADVICE)
    container = replace(
        container,
        command=_read_command(section, "command", '["--verbose"]') or container.command,
        network=_read_network(section, container.network),
        environment=_read_pairs(section, "environment", '{ TZ = "Europe/Berlin" }', container.environment),
        ready=_read_command(section, "ready", '["pg_isready", "-h", "localhost"]') or container.ready,
        oneshot=section.read_flag("oneshot", default=container.oneshot),
        shares=section.read_strings("shares", '["/mnt/nas"]') if "shares" in section else container.shares,
    )
    return _add_options(container, options) if options else container, layer


def _add_options(container: Container, options: tuple[str, ...]) -> Container:
    """Return the container with these arguments of Podman, and with the record of how they were written."""
    from picluster.services.containers.option_reader import read_options  # noqa: PLC0415  most nodes get none

    spelling = replace(container.spelling, options=(*spell_options(container), *options))
    return read_options(replace(container, spelling=spelling), options)


def _read_command(section: Table, key: str, example: str) -> tuple[str, ...]:
    """Return the command at `key` as its arguments, or () if the section lacks the key.

    An invalid value is recorded as a mistake in `section`, whose advice shows `example` as a valid one.
    """
    return section.read_strings(key, example, is_argument) if key in section else ()


def _read_pairs(section: Table, key: str, example: str, base: tuple[tuple[str, str], ...]) -> tuple[tuple[str, str], ...]:
    """Return the pairs of `base`, extended and overridden by those of the table at `key`.

    An invalid value is recorded as a mistake in `section`, whose advice shows `example` as a valid one.
    """
    return tuple((dict(base) | section.read_string_table(key, example)).items())


def _read_network(section: Table, base: Network) -> Network:
    """Return `base` with the mode that the key `network` names: bridge, host, or another container's network."""
    text = section.read_string("network", '"host"')
    if text is None:
        return base
    if text.startswith("container:"):
        owner = text.removeprefix("container:")
        return replace(base, mode=NetworkMode.CONTAINER if owner else NetworkMode.BRIDGE, owner=owner)
    return replace(base, mode=NetworkMode(section.read_choice("network", ("bridge", "host"), "bridge")), owner="")


def _read_ports(section: Table) -> Iterator[Port]:
    """Yield the ports in the key `ports`, and record a mistake for each invalid one."""
    for text in section.read_names("ports", '["8080:80"]') or ():
        match = PORT.fullmatch(text)
        port = Port(int(match[1] or match[2]), int(match[2]), match[3] or "tcp") if match else None
        if port and 0 < port.number < 65_536 and 0 < port.inside < 65_536:
            yield port
        else:
            fix = 'Specify the node and container ports, as in "8080:80", or one port for both, as in "53/udp"'
            section.add("ports", f"{quote_value(text)} is not a port", fix)


def _read_proxy_ports(section: Table) -> tuple[int, ...]:
    """Return the port numbers in the key `door_ports`. If one is invalid, record a mistake and return none."""
    texts = section.read_names("door_ports", '["3000"]') or ()
    if all(re.fullmatch(r"[1-9][0-9]{0,4}", text) for text in texts):
        return tuple(map(int, texts))
    section.add("door_ports", "these must be port numbers", 'Use a list such as ["3000"], or delete the line')
    return ()


def _read_mounts(section: Table) -> Iterator[MountSpec]:
    """Yield the mounts in the key `volumes`: names of volumes, folders in them such as `media/new`, and paths of the node.
    One with an access other than `ro` or `rw` is left out, and recorded as a mistake."""
    for text in section.read_names("volumes", '["home:/config"]') or ():
        source, _, rest = text.partition(":")
        target, _, access = rest.partition(":")
        volume, _, folder = source.partition("/")
        if access in ("", "ro", "rw"):
            yield MountSpec(volume, folder if volume else source, target, read_only=access == "ro")
        else:
            section.add("volumes", f"{quote_value(text)} is not a valid volume mount", MOUNT_ADVICE)


def _read_seeds(section: Table) -> Iterator[Seed]:
    """Yield the entries of the key `seeds`, each a path in a volume and the local files with which it begins."""
    for place, source in section.read_string_table("seeds", '{ "home/config" = "config:ro" }').items():
        volume, _, path = place.partition("/")
        yield Seed(volume, path, source.removesuffix(":ro"), read_only=source.endswith(":ro"))


def _read_check(section: Table) -> tuple[Check | None, tuple[str, ...]]:
    """Return the section's health check, and the command that it runs inside the container, which is empty without `inside`.
    The check is None unless `check` names exactly one kind and a target. Mistakes are recorded in `section`."""
    table = section.find_section("check")
    if table is None:
        return None, ()
    kinds = [key for key in (*(kind.value for kind in CheckKind), "inside") if key in table]
    if len(kinds) != 1:
        problem = "it has no check type" if not kinds else f"it has {' and '.join(kinds)}"
        section.add(
            "check", problem, 'Set exactly one of tcp, http, dns or command, such as check = { http = "http://localhost/" }'
        )
        return None, ()
    kind = CheckKind.COMMAND if "inside" in table else CheckKind(kinds[0])
    defaults = Check(kind, () if "inside" in table else _read_target(table, kind))
    check = replace(
        defaults,
        every_s=table.read_integer("every_s", 1, 3_600, defaults.every_s),
        timeout_s=table.read_integer("timeout_s", 1, 60, defaults.timeout_s),
        failures=table.read_integer("failures", 1, 100, defaults.failures),
    )
    is_valid = check.target or "inside" in table
    return check if is_valid else None, _read_command(table, "inside", '["pg_isready", "-q"]')


def _read_target(table: Table, kind: CheckKind) -> tuple[str, ...]:
    """Return what a health check of this kind tests: a port, a command, a URL or a DNS name. Mistakes are recorded."""
    if kind is CheckKind.TCP:
        return (str(table.read_integer("tcp", 1, 65_535, 80)),)
    if kind is CheckKind.COMMAND:
        return table.read_strings("command", '["/usr/bin/pg_isready", "-q"]')
    example = '"http://localhost:8123/"' if kind is CheckKind.HTTP else '"router.lan"'
    target = table.read_string(kind.value, example)
    if target is None:
        return ()
    if kind is CheckKind.HTTP and not _is_url(target):
        table.add("http", f"{quote_value(target)} is not a URL", f"For example: http = {example}")
        return ()
    if kind is CheckKind.DNS and not HOST.fullmatch(target):
        table.add("dns", f"{quote_value(target)} is not a valid name", f"For example: dns = {example}")
    return (target,)


def _is_url(text: str) -> bool:
    """Tell whether the text is an HTTP or HTTPS URL with a host, and with a valid port if it has one."""
    try:
        parts = urlsplit(text)
        return parts.scheme in ("http", "https") and bool(parts.hostname) and (parts.port is None or parts.port > 0)
    except ValueError:
        return False
