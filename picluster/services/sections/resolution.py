"""Makes a `Service` of a `ServiceSpec`: it looks up the volumes, and fills in all that follows from other keys."""

from __future__ import annotations

import posixpath
import re
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from picluster.core.model.containers import (
    SEEDS,
    Layer,
    Mount,
    Port,
    Seed,
    Volume,
    container_unit_name,
    health_file,
    mounted_file_path,
)
from picluster.core.model.services import Check, CheckKind, RunMode, Service
from picluster.inventory.service_spec import ServiceSpec
from picluster.runtime.layer_places import SET_ASIDE
from picluster.services.containers.inventory import expand_image_reference
from picluster.services.layers.settings_digest import compute_settings_digest
from picluster.services.layers.standalone import keeps_own_layer

READ_HEALTH = (
    "sh",
    "-c",
    '[ -e "$1" ] || [ ! -r "$0" ] || grep -qF picluster-health "$0" || exit 0; cat "$1" && test ! -s "$1"',
)
"""Checks run without privileges, so they cannot enter a container. Its unit `$0` does that, and notes the result in a file.
A new check reaches a node before the unit that runs it, and stays if that update is undone. It passes meanwhile."""
HARDWARE = re.compile(
    r"/dev/(?:(?:tty(?:USB|ACM|AMA|S)|serial|video|hidraw|i2c-|spidev|gpiochip|apex_|lirc|sr|usb/lp|dri/\D+)[\d.]+"
    r"|(?:serial|v4l|input)/by-[a-z]+/.+)"
)
"""Single devices that a node may lack. Under `volumes` they tie a service to its nodes, as under `devices`."""
DNS_PORT = 53
DNS_PRIORITY = 90


def resolve_service(spec: ServiceSpec, volumes: Mapping[str, Volume], held_address: str) -> Service:
    """Build the `Service` for a spec, with its volumes looked up and all derived settings filled in.

    `held_address` is the IPv4 address that moves with the service, if any. Mounts of unknown volumes are left out.
    """
    # An app names a port that it publishes to close that to all but the reverse proxy.
    closed = [port.number for port in spec.ports if spec.app and port.protocol == "tcp" and port.number in spec.door_ports]
    unpublished = (inside for inside in spec.door_ports if inside not in closed)
    door_ports = [Port(choose_proxy_port(spec.name, inside), inside, at=held_address) for inside in unpublished]
    published = (
        replace(port, at=held_address) if spec.has_ports_at_address or port.number in closed else port for port in spec.ports
    )
    ports = (*published, *door_ports)
    implied_devices = _find_mounted_devices(spec)
    container = spec.container and replace(
        spec.container,
        image=expand_image_reference(spec.container.image),
        mounts=tuple(_resolve_mounts(spec, volumes)),
        layer=_resolve_layer(spec, volumes),
        door_ports=(*(port.number for port in door_ports), *closed),
        implied_devices=implied_devices,
        like_docker=bool(spec.app),
    )
    volume_names = dict.fromkeys(mount.volume for mount in (*spec.mounts, spec.layer) if mount)
    usual_priority = DNS_PRIORITY if any(port.number == DNS_PORT for port in ports) else 0
    return Service(
        spec.name,
        spec.unit or container_unit_name(spec.name),
        spec.run,
        spec.address,
        packages=spec.packages,
        files=(*spec.files, *spec.node_files),
        secrets=spec.secrets,
        ports=ports,
        volumes=tuple(volumes[name] for name in volume_names if name in volumes),
        container=container,
        after=tuple(dict.fromkeys((*spec.after, container.network_owner)))
        if container and container.network_owner
        else spec.after,
        devices=(*spec.devices, *implied_devices),
        check=spec.check and _resolve_check(spec, spec.check, ports),
        memory_mb=spec.memory_mb,
        start_s=spec.start_s,
        stop_s=spec.stop_s,
        watch_s=spec.watch_s,
        dump=spec.dump,
        app=spec.app,
        restart=(spec.restart or "always") if spec.has_restart_policy else "",
        essential=spec.essential,
        seeds=tuple(_resolve_seed(spec.name, seed) for seed in spec.seeds),
        is_rehearsed=spec.run is RunMode.ONCE and (bool(spec.app) if spec.is_rehearsed is None else spec.is_rehearsed),
        is_held=spec.is_held,
        priority=usual_priority if spec.priority is None else spec.priority,
    )


def _find_mounted_devices(spec: ServiceSpec) -> tuple[str, ...]:
    """Return the hardware devices that the container mounts under `volumes`, and that `devices` does not list."""
    paths = dict.fromkeys(mount.path for mount in spec.mounts if spec.container and not mount.volume)
    return tuple(path for path in paths if HARDWARE.fullmatch(path) and path not in spec.devices)


def choose_proxy_port(service: str, inside: int) -> int:
    """Return the port on the node at which the reverse proxy reaches the container's port `inside`.

    It is a hash of the service's name and that port, and lies below the ports of outgoing connections.
    """
    return 20_000 + zlib.crc32(f"{service} {inside}".encode()) % 12_000


def _resolve_mounts(spec: ServiceSpec, volumes: Mapping[str, Volume]) -> Iterator[Mount]:
    """Yield the container's mounts with their paths on the node, including read-only ones for its files and secrets.

    `volumes` has the inventory's volumes by name. A mount of any other volume is left out.
    """
    for mount in spec.mounts:
        if not mount.volume:
            yield Mount(mount.path, mount.target or mount.path, mount.read_only)
        elif volume := volumes.get(mount.volume):
            source = posixpath.normpath(f"{volume.path}/{mount.path}") if mount.path else volume.path
            yield Mount(source, mount.target or source, mount.read_only)
    for path, _ in (*spec.files, *spec.secrets):
        yield Mount(mounted_file_path(spec.name, path), path, read_only=True)


def _resolve_layer(spec: ServiceSpec, volumes: Mapping[str, Volume]) -> Layer | None:
    if spec.container and spec.layer is None and keeps_own_layer(spec):
        return Layer("", f"{SET_ASIDE}/{spec.name}", compute_settings_digest(spec, spec.container))
    if spec.container is None or spec.layer is None or spec.layer.volume not in volumes:
        return None
    path = f"{volumes[spec.layer.volume].path}/{spec.layer.path}"
    return Layer(spec.layer.volume, path, compute_settings_digest(spec, spec.container))


def _resolve_seed(service: str, seed: Seed) -> Seed:
    """Return the seed with a normalized path, and with the path of its archive on the nodes."""
    number = zlib.crc32(f"{seed.volume}/{seed.path}".encode())
    return replace(seed, path=posixpath.normpath(seed.path), archive=f"{SEEDS}/{service}/{number:08x}")


def _resolve_check(spec: ServiceSpec, check: Check, ports: Sequence[Port]) -> Check:
    """Return the health check as the node runs it.

    A check inside a container reads the result that its unit has noted. A check of the node's loopback goes to the address
    at which that port is open.
    """
    if spec.container and spec.container.health:
        return replace(
            check, target=(*READ_HEALTH, f"/etc/systemd/system/{container_unit_name(spec.name)}", health_file(spec.name))
        )
    checked_port = check.target[0] if check.kind is CheckKind.TCP else ""
    if check.kind is CheckKind.DNS:
        checked_port = "53/udp"
    elif check.kind is CheckKind.HTTP and check.target:
        url = urlsplit(check.target[0])
        if url.hostname in ("localhost", "127.0.0.1", "::1"):
            checked_port = str(url.port or (443 if url.scheme == "https" else 80))
    return replace(check, at=next((port.at for port in ports if str(port) == checked_port), ""))
