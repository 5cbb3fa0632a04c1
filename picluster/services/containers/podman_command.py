"""Turns a container into the words of `podman run`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from picluster.core.model.containers import Container
from picluster.core.model.services import Service
from picluster.services.containers import docker_defaults
from picluster.services.containers.container_mounts import STARTER, device_option, earlier_places, mounts_of, option_values
from picluster.services.containers.name_server import has_name_server, with_name_server

PODMAN = "/usr/bin/podman"
IPV4 = re.compile(r"[0-9]{1,3}(?:\.[0-9]{1,3}){3}")


def _network_options(service: Service, container: Container) -> Iterator[str]:
    if container.host_network or container.network_of:
        yield "--network=host" if container.host_network else f"--network=container:{container.network_of}"
        return
    yield f"--hostname={service.name}"
    for port in service.ports:
        yield f"--publish={f'{port.at}:' if port.at else ''}{port.number}:{port.inside}/{port.protocol}"
    fixed = ["", *option_values(container.options, "--ip")][-1]
    if IPV4.fullmatch(fixed) and not option_values(container.options, "--mac-address"):
        # With a new MAC address at each start, the others would use the old one until their ARP entry expires.
        yield f"--mac-address=02:70:{':'.join(f'{int(number):02x}' for number in fixed.split('.'))}"


def build_run_command(
    service: Service, container: Container, number: str, declared: Sequence[str], log: str
) -> tuple[str, ...]:
    mounts = mounts_of(service, container, declared)
    user = ["", *option_values(container.options, "--user", "-u")][-1]
    moved = [mount for mount in mounts.filled if service.app and mount.target in declared]
    folders = [
        path for mount in moved for earlier in earlier_places(service, mount) for path in (mount.source, f"from:{earlier}")
    ]
    folders += [path for mount in mounts.filled for path in (mount.source, mount.target)]
    folders += [path for mount in mounts.parts for path in (mount.source, "")]
    asks_podman = service.check is not None and "healthcheck" in " ".join(service.check.target).split()
    uses_health = asks_podman or any(option.startswith("--health") for option in container.options)
    waiting = ("--sdnotify=ignore",) if container.oneshot else ("--detach", "--sdnotify=conmon")
    driver = "none" if container.oneshot else "k8s-file" if log else "journald"  # in the foreground its output is the unit's
    options = with_name_server(container.options) if has_name_server(service) else container.options
    return (
        *([STARTER, service.name, number, user, *folders, "--"] if folders else []),
        *(
            PODMAN,
            "run",
            f"--name={service.name}",
            "--replace",
            *(() if service.restart else ("--rm",)),
            *waiting,
            "--cgroups=disabled",
        ),
        *("--pull=never", f"--log-driver={driver}", "--image-volume=ignore"),
        *([f"--log-opt=path={log}", "--log-opt=max-size=4mb"] if driver == "k8s-file" else []),
        # Podman would run the image's check by a timer, and write each result to the card.
        *([] if uses_health else ["--no-healthcheck"]),
        *_network_options(service, container),
        *(f"--volume={mount.source}:{mount.target}{':ro' if mount.read_only else ''}" for mount in mounts.bound),
        *map(device_option, service.devices),
        *(f"--env={name}={value}" for name, value in container.environment),
        *(docker_defaults.with_defaults(container, options) if service.app else options),
        number,
        *container.command,
    )
