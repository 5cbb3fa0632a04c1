"""The unit that runs a second copy of a service beside the first one, with restored data and out of reach of everything: no
network but that of the copies, no devices, and no files of the node that it could change."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from urllib.parse import urlsplit

from picluster.core.model.containers import Container, Mount, NetworkMode, health_file, is_within
from picluster.core.model.services import Check, CheckKind, Run, Service
from picluster.core.unit_steps import UnitStep, format_step
from picluster.services.containers.install import UnitFile
from picluster.services.sections.resolution import READ_HEALTH

NAME = "picluster-rehearsal"
UNIT = f"{NAME}.service"
SLICE = "picluster_rehearsal.slice"
"""Not below picluster.slice, whose processes count as services that may not run twice."""
ALLOWED = f"/run/{NAME}.allowed"
GUARD = tuple(f"{key}=/usr/bin/test -e {ALLOWED}" for key in ("ExecCondition", "ExecStop", "ExecStopPost"))
"""Begins each unit. Copies that were killed then call Podman no more, whose locks a takeover needs."""
DIRECTORIES = ("RuntimeDirectory", "StateDirectory", "CacheDirectory", "LogsDirectory", "ConfigurationDirectory")
"""systemd would make these on the node itself, and remove the first one when the copy ends (man 5 systemd.exec)."""
REACHING = ("--ip", "--network", "--publish", "--device", "--volume", "--mount", "--read-only", "--log-driver", "--log-opt")
"""Unknown options whose names begin like this would let a container reach the node, or the first copy."""
DBUS = ("/run/dbus", "/var/run/dbus")
"""A socket also works in a read-only mount. By this one, a copy of Home Assistant could switch Bluetooth devices."""


def slice_text(memory_bytes: int) -> str:
    """For all copies together."""
    return f"[Slice]\nMemoryMax={memory_bytes}\nMemorySwapMax=0\nCPUWeight=20\nIOWeight=20\n"


def confine_unit(unit: UnitFile, network: str = "") -> UnitFile:
    """Add the settings that every copy has; the last value of a setting counts. `network` is the path of a namespace."""
    limits = (
        f"NetworkNamespacePath={network}" if network else "PrivateNetwork=yes",
        f"Slice={SLICE}",
        "OOMScoreAdjust=1000",
        "Nice=10",
        "Restart=no",
        "TimeoutStartSec=1h",
        "RuntimeMaxSec=2h",
    )
    return replace(unit, service=(*GUARD, *unit.service, *limits))


def container_copy(
    service: Service, container: Container, place: str, name: str = NAME, layers: Mapping[str, str] | None = None
) -> tuple[Service, Container]:
    """The container with its volumes from below `place`. It uses the network of its unit. Other files of the node are
    read-only, unless `layers` has a stand-in for them."""
    volumes = {volume.path for volume in service.volumes}

    def copied(mount: Mount) -> Mount:
        if any(is_within(mount.source, path) for path in volumes):
            return replace(mount, source=f"{place}{mount.source}")
        layer = (layers or {}).get(mount.source)
        return replace(mount, source=layer) if layer else replace(mount, read_only=True)

    mounts = tuple(copied(mount) for mount in container.mounts if not any(is_within(mount.source, bus) for bus in DBUS))
    moved = tuple(replace(volume, path=f"{place}{volume.path}") for volume in service.volumes)  # no link in them is followed
    copy = replace(service, name=name, unit=f"{name}.service", run=Run.ONCE, volumes=moved, devices=(), ports=(), after=())
    container = _isolate_container(replace(container, mounts=mounts))
    return replace(copy, container=container), container


def _isolate_container(container: Container) -> Container:
    """Remove all by which it would reach the node, or the first copy. It is not read-only, since it has to write where the
    first one has a folder of the node for a volume of its image."""
    network = replace(
        container.network,
        mode=NetworkMode.HOST,
        owner="",
        podman_networks=(),
        address="",
        mac_address="",
        unmanaged_ports=(),
    )
    return replace(
        container,
        network=network,
        namespaces=replace(container.namespaces, ipc="", uts="", pid=""),
        unmanaged_mounts=(),
        devices=(),
        sysctls=(),
        is_privileged=False,
        is_read_only=False,
        unknown_options=tuple(option for option in container.unknown_options if not option.name.startswith(REACHING)),
    )


def unit_copy(texts: Iterable[str], service: Service, shown: Mapping[str, str], root: str, place: str) -> UnitFile:
    """From the files of the unit. `shown` has its properties `User`, `Group` and `RuntimeDirectory`; `root` is a directory
    that looks like the whole system, and forgets what is written there."""
    name = service.unit.removesuffix(".service")
    body = "\n".join(_service_section(text) for text in texts)
    body = re.sub(r"(?<!%)%n", service.unit, re.sub(r"(?<!%)%[Np]", name, body))
    run = [f"/run/{folder}" for folder in shown.get("RuntimeDirectory", "").split()]
    owner = f"{shown.get('User') or 'root'}:{shown.get('Group') or ''}"
    made = [f"ExecStartPre=!{format_step(UnitStep.MAKE_FOLDERS, owner, *run)}"] if run else []
    overrides = [
        f"RootDirectory={root}",
        "MountAPIVFS=yes",
        "PrivateDevices=yes",
        *(f"{kind}=" for kind in (*DIRECTORIES, "PIDFile", "ExecCondition", "Slice", "Sockets")),
        *(f"BindPaths={place}{volume.path}:{volume.path}" for volume in service.volumes),
        f"TimeoutStartSec={service.start_s}",
        f"TimeoutStopSec={service.stop_s}",
    ]
    return UnitFile(service=(*made, body, "", *overrides))


def inner_check(check: Check, service: Service, name: str = NAME) -> Check:
    """The check as it has to be made inside: without the ports that Podman publishes, and of the copy, not of the first
    container."""
    inside = {port.number: port.inside for port in service.ports}
    check = replace(check, at="")
    if check.kind is CheckKind.TCP:
        return replace(check, target=(str(inside.get(int(check.target[0]), check.target[0])),))
    if check.kind is CheckKind.HTTP:
        url = urlsplit(check.target[0])
        port = url.port or (443 if url.scheme == "https" else 80)
        return replace(check, target=(url._replace(netloc=f"127.0.0.1:{inside.get(port, port)}").geturl(),))
    if service.container and service.container.health:  # the copy's unit runs it, and notes the result under its own name
        return replace(check, target=(*READ_HEALTH, "", health_file(name)))
    return check


def _service_section(text: str) -> str:
    """Only this section: others would order, stop or start units of the node."""
    kept, is_service = [], False
    for line in text.splitlines():
        if line.startswith("["):
            is_service = line.strip() == "[Service]"
        elif is_service:
            kept.append(line)
    return "\n".join(kept)
