"""The unit that runs a second copy of a service beside the first one, with restored data and out of reach of everything: no
network but that of the copies, no devices, and no files of the node that it could change."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from urllib.parse import urlsplit

from picluster.core.model.containers import health_file
from picluster.core.model.services import Check, CheckKind, Service
from picluster.core.unit_steps import UnitStep, format_step
from picluster.services.containers.install import UnitFile
from picluster.services.sections.resolution import READ_HEALTH

NAME = "picluster-rehearsal"
UNIT = f"{NAME}.service"
SLICE = "picluster_rehearsal.slice"
"""The slice of all copies. It is not below picluster.slice, whose processes count as services that may not run twice."""
ALLOWED = f"/run/{NAME}.allowed"
GUARD = tuple(f"{key}=/usr/bin/test -e {ALLOWED}" for key in ("ExecCondition", "ExecStop", "ExecStopPost"))
"""The first settings of each copy's unit. With them, killed copies no longer call Podman, whose locks a takeover needs."""
BINDS = re.compile(r"^\s*Bind(?:ReadOnly)?Paths\s*= *\S", re.MULTILINE)
"""The settings that would lead out of the copy's overlay. An empty BindPaths= resets both lists (man 5 systemd.exec)."""
DIRECTORIES = ("RuntimeDirectory", "StateDirectory", "CacheDirectory", "LogsDirectory", "ConfigurationDirectory")
"""systemd would make these on the node itself, and remove the first one when the copy ends (man 5 systemd.exec)."""


def format_rehearsal_slice(memory_bytes: int) -> str:
    """Return the text of the systemd slice that limits the memory, CPU and I/O of all rehearsal copies together.

    `memory_bytes` is their hard limit, and they get no swap.
    """
    return f"[Slice]\nMemoryMax={memory_bytes}\nMemorySwapMax=0\nCPUWeight=20\nIOWeight=20\n"


def confine_unit(unit: UnitFile, network: str = "") -> UnitFile:
    """Return the unit with the settings that confine every copy: an isolated network, a low priority, and time limits.

    They are appended, since the last value of a setting counts. `network` is the path of a network namespace.
    """
    limits = (
        f"NetworkNamespacePath={network}" if network else "PrivateNetwork=yes",
        f"Slice={SLICE}",
        "OOMScoreAdjust=1000",
        "Nice=10",
        "IOSchedulingClass=idle",  # the scheduler of a Pi's card ignores weights
        "Restart=no",
        "TimeoutStartSec=1h",
        "RuntimeMaxSec=2h",
    )
    return replace(unit, service=(*GUARD, *unit.service, *limits))


def build_unit_copy(
    texts: Iterable[str], service: Service, properties: Mapping[str, str], root: str, place: str
) -> UnitFile:
    """Return the unit for a rehearsal copy of a service without a container, built from the `texts` of its unit's files.

    `properties` has the unit's `User`, `Group` and `RuntimeDirectory`. `root` is a directory that looks like the whole
    system, and forgets what is written there. The copy's volumes are below `place`.
    """
    name = service.unit.removesuffix(".service")
    body = "\n".join(_extract_service_section(text) for text in texts)
    body = re.sub(r"(?<!%)%n", service.unit, re.sub(r"(?<!%)%[Np]", name, body))
    runtime_folders = [f"/run/{folder}" for folder in properties.get("RuntimeDirectory", "").split()]
    owner = f"{properties.get('User') or 'root'}:{properties.get('Group') or ''}"
    folder_steps = (
        [f"ExecStartPre=!{format_step(UnitStep.MAKE_FOLDERS, owner, *runtime_folders)}"] if runtime_folders else []
    )
    overrides = [
        f"RootDirectory={root}",
        "MountAPIVFS=yes",
        "PrivateDevices=yes",
        *(f"{kind}=" for kind in (*DIRECTORIES, "PIDFile", "ExecCondition", "Slice", "Sockets", "BindPaths")),
        *(f"BindPaths={place}{volume.path}:{volume.path}" for volume in service.volumes),
        f"TimeoutStartSec={service.start_s}",
        f"TimeoutStopSec={service.stop_s}",
    ]
    return UnitFile(service=(*folder_steps, body, "", *overrides))


def adapt_check_to_copy(check: Check, service: Service, name: str = NAME) -> Check:
    """Return the service's health check as it has to be made inside the network of its rehearsal copy, called `name`.

    It uses the container's own ports in place of those that Podman publishes, and reads the health of the copy.
    """
    inner_ports = {port.number: port.inside for port in service.ports}
    check = replace(check, at="")
    if check.kind is CheckKind.TCP:
        return replace(check, target=(str(inner_ports.get(int(check.target[0]), check.target[0])),))
    if check.kind is CheckKind.HTTP:
        url = urlsplit(check.target[0])
        port = url.port or (443 if url.scheme == "https" else 80)
        return replace(check, target=(url._replace(netloc=f"127.0.0.1:{inner_ports.get(port, port)}").geturl(),))
    if service.container and service.container.health:  # the copy's unit runs it, and notes the result under its own name
        return replace(check, target=(*READ_HEALTH, "", health_file(name)))
    return check


def _extract_service_section(text: str) -> str:
    """Return the content of a unit file's [Service] section. Other sections would order, stop or start units of the
    node."""
    section_lines = []
    is_service = False
    for line in text.splitlines():
        if line.startswith("["):
            is_service = line.strip() == "[Service]"
        elif is_service:
            section_lines.append(line)
    return "\n".join(section_lines)
