"""Turns a container into the settings that the runtime gives to Podman, and spells the options that it passes on unread."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from picluster.core.model.containers import (
    Container,
    Device,
    Limits,
    Mount,
    Namespaces,
    Network,
    NetworkMode,
    PortRange,
    Spelling,
    UnmanagedMount,
)
from picluster.core.model.services import Service
from picluster.runtime.places import INTERNAL, log_path
from picluster.runtime.rules.podman_arguments import add_options, format_publish_option
from picluster.runtime.unit_settings import BindMount, Pair, Ports, UnitSettings
from picluster.services.containers.docker_defaults import add_docker_defaults, resolve_conflicts
from picluster.services.containers.limits import LIMIT_OPTIONS
from picluster.services.containers.name_server import add_name_server, has_name_server

PODMAN = "/usr/bin/podman"
IPV4 = re.compile(r"[0-9]{1,3}(?:\.[0-9]{1,3}){3}")


def build_podman_settings(
    service: Service, container: Container, image_id: str, bound_mounts: Sequence[Mount], log: str
) -> UnitSettings:
    """Return the settings from which the runtime builds `podman run` for the service's container.

    `bound_mounts` take the place of the container's `mounts`. `log` is a file that takes the output in place of the
    service's log.
    """
    has_own_log = not log and any(option.name.startswith("--log-") for option in container.unknown_options)
    resolved = resolve_conflicts(_add_defaults(service, container))
    network = resolved.network
    is_shared = network.mode in (NetworkMode.HOST, NetworkMode.CONTAINER)
    ports = (PortRange(port.number, port.inside, 1, port.protocol, port.at) for port in service.ports if not is_shared)
    settings = UnitSettings(
        image=image_id,
        podman=PODMAN,
        entrypoint=_format_entrypoint(resolved.entrypoint),
        command=resolved.command,
        working_directory=resolved.working_directory,
        variables=[Pair(*pair) for pair in resolved.environment],
        environment_files=resolved.environment_files,
        labels=[Pair(*pair) for pair in resolved.labels],
        annotations=[Pair(*pair) for pair in resolved.annotations],
        mounts=[BindMount(mount.source, mount.target, "ro" if mount.read_only else "") for mount in bound_mounts],
        networks=list(_list_networks(network)),
        ports=list(map(_convert_ports, (*ports, *network.unmanaged_ports))),
        has_name_server=has_name_server(service),
        log="" if has_own_log else log or log_path(service.name),
    )
    hostname = network.hostname or (service.name if resolved.namespaces.has_own_hostname and not is_shared else "")
    rest = replace(
        resolved,
        entrypoint=None,
        working_directory="",
        environment_files=(),
        labels=(),
        annotations=(),
        network=replace(network, mode=NetworkMode.BRIDGE, podman_networks=(), unmanaged_ports=(), hostname=hostname),
    )
    log_options = _format_log_options(container, has_own_log=has_own_log, is_limited=bool(log))
    return add_options(
        settings, (*_format_supervision_options(service, container), *log_options, *format_podman_options(rest))
    )


def format_podman_options(container: Container) -> tuple[str, ...]:
    """Return Podman's arguments for those settings that have no key in the inventory. `read_options` is the inverse.

    The digests of versions depend on the order and the spelling, so these must stay as they are.
    """
    network = container.network
    spelling = container.spelling
    hosts = [f"--add-host={host.name}:{host.address}" for host in network.hosts]
    tmpfs = [f"--tmpfs={_join_with_colons(mount.target, ','.join(mount.flags))}" for mount in container.tmpfs]
    labels = [
        f"{option}={name}" if name in spelling.bare_labels and not value else f"{option}={name}={value}"
        for option, pairs in (("--label", container.labels), ("--annotation", container.annotations))
        for name, value in pairs
    ]
    first_secret_label = len(container.secret_options) - len(spelling.secret_labels)
    for position, secret_option in zip(spelling.secret_labels, container.secret_options[first_secret_label:], strict=True):
        labels.insert(position, secret_option)
    return (
        *container.secret_options[:first_secret_label],
        *([] if container.entrypoint is None else [f"--entrypoint={_format_entrypoint(container.entrypoint)}"]),
        *(format_publish_option(_convert_ports(ports)) for ports in network.unmanaged_ports),
        *map(_format_mount_option, container.unmanaged_mounts),
        *_format_option("--image-volume", container.image_volume_mode),
        *_format_option("--tz", container.time_zone),
        *tmpfs[: spelling.tmpfs_volumes],
        *_format_repeated_option("--env-file", container.environment_files),
        *_format_repeated_option("--unsetenv", container.unset_variables),
        *map(_format_device_option, container.devices),
        *_format_option("--hostname", network.hostname),
        *_format_option("--user", container.user),
        *_format_option("--workdir", container.working_directory),
        *_format_namespace_options(container.namespaces),
        *_format_option("--stop-signal", container.stop_signal),
        *_format_option("--mac-address", network.mac_address),
        *([] if container.oom_score_adjustment is None else [f"--oom-score-adj={container.oom_score_adjustment}"]),
        *_format_repeated_option("--cap-add", container.added_capabilities),
        *_format_repeated_option("--cap-drop", container.dropped_capabilities),
        *_format_repeated_option("--dns", network.dns_servers),
        *_format_repeated_option("--dns-search", network.dns_search),
        *_format_repeated_option("--dns-option", network.dns_options),
        *_format_repeated_option("--group-add", container.groups),
        *tmpfs[spelling.tmpfs_volumes :],
        *_format_pair_options("--sysctl", container.sysctls),
        *labels,
        *_format_option("--privileged", container.is_privileged),
        *_format_option("--init", container.has_init),
        *_format_option("--read-only", container.is_read_only),
        *_format_option("--tty", container.has_terminal),
        *_format_option("--interactive", container.keeps_input_open),
        *hosts[: spelling.extra_hosts],
        *_format_repeated_option("--security-opt", container.security_options),
        *([] if container.shared_memory_mb is None else [f"--shm-size={container.shared_memory_mb}m"]),
        *(f"--ulimit={ulimit.name}={ulimit.soft}:{ulimit.hard}" for ulimit in container.ulimits),
        *_format_limit_options(container.limits, spelling),
        *_format_network_options(network),
        *hosts[spelling.extra_hosts :],
        *map(str, container.podman_health),
        *map(str, container.unknown_options),
    )


def spell_options(container: Container) -> tuple[str, ...]:
    """Return the value of the container's key `options`: as the owner has written it, or else generated from its fields."""
    return container.spelling.options or format_podman_options(container)


def _add_defaults(service: Service, container: Container) -> Container:
    """Return the container as Podman runs it: with its name server, Docker's defaults, a stable MAC address and devices.

    Its limits are left out, since its unit enforces them.
    """
    if has_name_server(service):
        container = add_name_server(container)
    if container.like_docker:
        container = add_docker_defaults(container)
    network = container.network
    if IPV4.fullmatch(network.address) and not network.mac_address:
        # With a new MAC address at each start, the others would use the old one until their ARP entry expires.
        octets = ":".join(f"{int(number):02x}" for number in network.address.split("."))
        network = replace(network, mac_address=f"02:70:{octets}")
    devices = (
        *(Device(path, path) for path in service.devices if path not in container.implied_devices),
        *container.devices,
    )
    network = replace(network, hosts=network.all_hosts, implied_hosts=(), is_address_implied=False)
    return replace(container, network=network, devices=devices, limits=Limits(), spelling=Spelling())


def _format_supervision_options(service: Service, container: Container) -> Iterator[str]:
    """Yield the options that let systemd supervise the container: its name, readiness and control group."""
    yield from (f"--name={service.name}", "--replace")
    if not service.restart:
        yield "--rm"
    yield from ("--sdnotify=ignore",) if container.oneshot else ("--detach", "--sdnotify=conmon")
    yield from ("--cgroups=disabled", "--pull=never", "--image-volume=ignore")
    asks_podman = service.check is not None and "healthcheck" in " ".join(service.check.target).split()
    if not asks_podman and not container.podman_health:
        yield "--no-healthcheck"  # Podman would run the image's check by a timer, and write each result to the card


def _format_log_options(container: Container, *, has_own_log: bool, is_limited: bool) -> Iterator[str]:
    if has_own_log:
        # The owner's options follow, and may need the journal. In the foreground the output is that of the unit.
        yield f"--log-driver={'none' if container.oneshot else 'journald'}"
        return
    yield "--log-driver=k8s-file"
    if is_limited:
        yield "--log-opt=max-size=4mb"
    if container.oneshot:
        yield "--attach=stdin"  # otherwise Podman would repeat the output in the journal


def _list_networks(network: Network) -> Iterator[str]:
    if network.mode is NetworkMode.CONTAINER:
        yield f"container:{network.owner}"
    elif network.mode is not NetworkMode.BRIDGE:
        yield "host" if network.mode is NetworkMode.HOST else "none"
    yield from network.podman_networks


def _format_entrypoint(entrypoint: Sequence[str] | None) -> str | None:
    if entrypoint is None:
        return None
    command_json = json.dumps(entrypoint, ensure_ascii=False) if entrypoint else ""
    return command_json if command_json.isprintable() else json.dumps(entrypoint)


def _format_namespace_options(namespaces: Namespaces) -> Iterator[str]:
    yield from _format_option("--ipc", namespaces.ipc)
    yield from _format_option("--uts", namespaces.uts)
    yield from _format_option("--pid", namespaces.pid)
    yield from _format_option("--userns", namespaces.user)
    yield from _format_repeated_option("--uidmap", namespaces.uid_maps)


def _format_limit_options(limits: Limits, spelling: Spelling) -> Iterator[str]:
    """Yield an option such as `--memory=512m` for each limit, in the owner's spelling if that still has the same value."""
    texts = dict(spelling.limits)
    for field in dict.fromkeys((*texts, *LIMIT_OPTIONS)):
        option, parse = LIMIT_OPTIONS[field]
        value = getattr(limits, field)
        if field in texts and parse(texts[field]) == value:
            yield f"{option}={texts[field]}"
        elif value and isinstance(value, float):
            yield f"{option}={value:.9f}".rstrip("0").rstrip(".")
        elif value:
            yield f"{option}={value}m" if field.endswith("_mb") and value > 0 else f"{option}={value}"


def _format_network_options(network: Network) -> Iterator[str]:
    if network.mode is NetworkMode.NONE:
        yield "--network=none"
    yield from _format_repeated_option("--network", network.podman_networks)
    if network.is_internal:
        yield f"--annotation={INTERNAL}=yes"
    if not network.is_address_implied:
        yield from _format_option("--ip", network.address)


def _convert_ports(ports: PortRange) -> Ports:
    return Ports(ports.number, ports.inside, ports.count, ports.protocol, ports.at)


def _format_mount_option(mount: UnmanagedMount) -> str:
    """Return the mount as a `--mount` option if it has a type, and otherwise as a `--volume` option."""
    if not mount.kind:
        return f"--volume={_join_with_colons(mount.source, mount.target, ','.join(mount.flags))}"
    source = [f"source={mount.source}"] if mount.source else []
    settings = (f"type={mount.kind}", *source, f"destination={mount.target}", *mount.flags)
    return f"--mount={','.join(map(_quote_for_csv, settings))}"


def _quote_for_csv(text: str) -> str:
    """Return the text as a field of CSV, in quotes if it has a comma, a quote or a colon."""
    escaped = text.replace('"', '""')
    return f'"{escaped}"' if set(text) & set(',":') else text


def _format_device_option(device: Device) -> str:
    """Return the `--device` option for the device, or a bind mount if its name has a colon, which `--device` cannot take.

    Without a target, `--device` follows a link such as /dev/serial/by-id/…, and gives the container only the name behind it.
    """
    if ":" in device.source:
        return _format_mount_option(UnmanagedMount(device.source, device.target or device.source, kind="bind"))
    return f"--device={_join_with_colons(device.source, device.target, device.permissions)}"


def _join_with_colons(*parts: str) -> str:
    return ":".join(part for part in parts if part)


def _format_option(option: str, value: str | int) -> Iterator[str]:
    """Yield `OPTION=VALUE`, only the option if the value is True, and nothing if it is empty, zero or False."""
    if value:
        yield option if value is True else f"{option}={value}"


def _format_repeated_option(option: str, values: Iterable[str]) -> Iterator[str]:
    return (f"{option}={value}" for value in values)


def _format_pair_options(option: str, pairs: Iterable[tuple[str, str]]) -> Iterator[str]:
    return (f"{option}={name}={value}" for name, value in pairs)
