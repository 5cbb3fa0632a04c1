"""Turns a container into the words of `podman run`. No other code writes them."""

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
from picluster.services.containers.conflicts import resolve_conflicts
from picluster.services.containers.docker_defaults import add_docker_defaults
from picluster.services.containers.limits import LIMIT_OPTIONS
from picluster.services.containers.name_server import HOOKS, INTERNAL, add_name_server, has_name_server
from picluster.services.containers.option_names import IMPLIED_ADDRESS, IMPLIED_HOSTS
from picluster.services.logs.places import log_path

PODMAN = "/usr/bin/podman"
IPV4 = re.compile(r"[0-9]{1,3}(?:\.[0-9]{1,3}){3}")


def build_podman_command(
    service: Service, container: Container, number: str, bound_mounts: Sequence[Mount], log: str
) -> tuple[str, ...]:
    """`number` is the ID of the image, and `bound_mounts` take the place of the container's `mounts`. `log` is a file that
    takes the output in place of the service's log."""
    return (
        PODMAN,
        "run",
        *_write_supervision(service, container, log),
        *_write_connection(service, container),
        *(f"--volume={mount.source}:{mount.target}{':ro' if mount.read_only else ''}" for mount in bound_mounts),
        *_write_pairs("--env", container.environment),
        *write_options(resolve_conflicts(_add_defaults(service, container))),
        number,
        *container.command,
    )


def write_options(container: Container) -> tuple[str, ...]:
    """Return the words for the chosen settings that have no key in the inventory. `read_options` is the inverse.

    The digests of versions depend on the order and the spelling, so these must stay as they are.
    """
    network = container.network
    spelling = container.spelling
    hosts = [f"--add-host={host.name}:{host.address}" for host in network.hosts]
    tmpfs = [f"--tmpfs={_join_parts(mount.target, ','.join(mount.flags))}" for mount in container.tmpfs]
    labels = [
        f"{option}={name}" if name in spelling.bare_labels and not value else f"{option}={name}={value}"
        for option, pairs in (("--label", container.labels), ("--annotation", container.annotations))
        for name, value in pairs
    ]
    first_secret_label = len(container.secret_options) - len(spelling.secret_labels)
    for position, word in zip(spelling.secret_labels, container.secret_options[first_secret_label:], strict=True):
        labels.insert(position, word)
    return (
        *container.secret_options[:first_secret_label],
        *_write_entrypoint(container.entrypoint),
        *map(_write_ports, network.unmanaged_ports),
        *map(_write_mount, container.unmanaged_mounts),
        *_write_value("--image-volume", container.image_volume_mode),
        *_write_value("--tz", container.time_zone),
        *tmpfs[: spelling.tmpfs_volumes],
        *_write_each("--env-file", container.environment_files),
        *_write_each("--unsetenv", container.unset_variables),
        *map(_write_device, container.devices),
        *_write_value("--hostname", network.hostname),
        *_write_value("--user", container.user),
        *_write_value("--workdir", container.working_directory),
        *_write_namespaces(container.namespaces),
        *_write_value("--stop-signal", container.stop_signal),
        *_write_value("--mac-address", network.mac_address),
        *([] if container.oom_score_adjustment is None else [f"--oom-score-adj={container.oom_score_adjustment}"]),
        *_write_each("--cap-add", container.added_capabilities),
        *_write_each("--cap-drop", container.dropped_capabilities),
        *_write_each("--dns", network.dns_servers),
        *_write_each("--dns-search", network.dns_search),
        *_write_each("--dns-option", network.dns_options),
        *_write_each("--group-add", container.groups),
        *tmpfs[spelling.tmpfs_volumes :],
        *_write_pairs("--sysctl", container.sysctls),
        *labels,
        *_write_value("--privileged", container.is_privileged),
        *_write_value("--init", container.has_init),
        *_write_value("--read-only", container.is_read_only),
        *_write_value("--tty", container.has_terminal),
        *_write_value("--interactive", container.keeps_input_open),
        *hosts[: spelling.extra_hosts],
        *_write_each("--security-opt", container.security_options),
        *([] if container.shared_memory_mb is None else [f"--shm-size={container.shared_memory_mb}m"]),
        *(f"--ulimit={ulimit.name}={ulimit.soft}:{ulimit.hard}" for ulimit in container.ulimits),
        *_write_limits(container.limits, spelling),
        *_write_network(network),
        *hosts[spelling.extra_hosts :],
        *map(str, container.podman_health),
        *map(str, container.unknown_options),
    )


def spell_options(container: Container) -> tuple[str, ...]:
    """Return the container's key `options`, with the owner's own words as they were written."""
    return container.spelling.options or write_options(container)


def write_implied_options(network: Network) -> Iterator[str]:
    """Yield the words by which an inventory keeps the fields that `write_options` leaves out."""
    if network.is_address_implied:
        yield IMPLIED_ADDRESS + network.address
    if network.implied_hosts:
        yield IMPLIED_HOSTS + " ".join(f"{host.name}:{host.address}" for host in network.implied_hosts)


def _add_defaults(service: Service, container: Container) -> Container:
    """Return the container as Podman runs it. Its limits are left out, since its unit enforces them."""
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


def _write_supervision(service: Service, container: Container, log: str) -> Iterator[str]:
    """Yield the options by which the container becomes a part of its unit."""
    yield from (f"--name={service.name}", "--replace")
    if not service.restart:
        yield "--rm"
    yield from ("--sdnotify=ignore",) if container.oneshot else ("--detach", "--sdnotify=conmon")
    yield from ("--cgroups=disabled", "--pull=never", *_write_logging(service, container, log), "--image-volume=ignore")
    asks_podman = service.check is not None and "healthcheck" in " ".join(service.check.target).split()
    if not asks_podman and not container.podman_health:
        yield "--no-healthcheck"  # Podman would run the image's check by a timer, and write each result to the card


def _write_logging(service: Service, container: Container, log: str) -> Iterator[str]:
    if not log and any(option.name.startswith("--log-") for option in container.unknown_options):
        # The owner's options follow, and may need the journal. In the foreground the output is that of the unit.
        yield f"--log-driver={'none' if container.oneshot else 'journald'}"
        return
    yield from ("--log-driver=k8s-file", f"--log-opt=path={log or log_path(service.name)}")
    if log:
        yield "--log-opt=max-size=4mb"
    if container.oneshot:
        yield "--attach=stdin"  # otherwise Podman would repeat the output in the journal


def _write_connection(service: Service, container: Container) -> Iterator[str]:
    if container.network.mode is NetworkMode.HOST:
        yield "--network=host"
    elif container.network.mode is NetworkMode.CONTAINER:
        yield f"--network=container:{container.network.owner}"
    else:
        if container.namespaces.has_own_hostname and not container.network.hostname:
            yield f"--hostname={service.name}"
        yield from (_write_ports(PortRange(port.number, port.inside, 1, port.protocol, port.at)) for port in service.ports)
    if has_name_server(service):
        yield f"--hooks-dir={HOOKS}"


def _write_entrypoint(entrypoint: Sequence[str] | None) -> Iterator[str]:
    if entrypoint is not None:
        words = json.dumps(entrypoint, ensure_ascii=False) if entrypoint else ""
        yield f"--entrypoint={words if words.isprintable() else json.dumps(entrypoint)}"


def _write_namespaces(namespaces: Namespaces) -> Iterator[str]:
    yield from _write_value("--ipc", namespaces.ipc)
    yield from _write_value("--uts", namespaces.uts)
    yield from _write_value("--pid", namespaces.pid)
    yield from _write_value("--userns", namespaces.user)
    yield from _write_each("--uidmap", namespaces.uid_maps)


def _write_limits(limits: Limits, spelling: Spelling) -> Iterator[str]:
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


def _write_network(network: Network) -> Iterator[str]:
    if network.mode is NetworkMode.NONE:
        yield "--network=none"
    yield from _write_each("--network", network.podman_networks)
    if network.is_internal:
        yield f"--annotation={INTERNAL}=yes"
    if not network.is_address_implied:
        yield from _write_value("--ip", network.address)


def _write_ports(ports: PortRange) -> str:
    def write_numbers(first: int) -> str:
        return str(first) if ports.count == 1 else f"{first}-{first + ports.count - 1}"

    address = f"[{ports.at}]" if ":" in ports.at else ports.at
    outer = write_numbers(ports.number) if ports.number else ""
    mapping = f"{address}:{outer}:{write_numbers(ports.inside)}".lstrip(":")
    return f"--publish={mapping}/{ports.protocol}"


def _write_mount(mount: UnmanagedMount) -> str:
    if not mount.kind:
        return f"--volume={_join_parts(mount.source, mount.target, ','.join(mount.flags))}"
    source = [f"source={mount.source}"] if mount.source else []
    settings = (f"type={mount.kind}", *source, f"destination={mount.target}", *mount.flags)
    return f"--mount={','.join(map(_quote_for_csv, settings))}"


def _quote_for_csv(text: str) -> str:
    escaped = text.replace('"', '""')
    return f'"{escaped}"' if set(text) & set(',":') else text


def _write_device(device: Device) -> str:
    """`--device` cannot take a name with a colon. Without a target it follows a link such as /dev/serial/by-id/…, and gives
    the container only the name behind it."""
    if ":" in device.source:
        return _write_mount(UnmanagedMount(device.source, device.target or device.source, kind="bind"))
    return f"--device={_join_parts(device.source, device.target, device.permissions)}"


def _join_parts(*parts: str) -> str:
    return ":".join(part for part in parts if part)


def _write_value(option: str, value: str | int) -> Iterator[str]:
    if value:
        yield option if value is True else f"{option}={value}"


def _write_each(option: str, values: Iterable[str]) -> Iterator[str]:
    return (f"{option}={value}" for value in values)


def _write_pairs(option: str, pairs: Iterable[tuple[str, str]]) -> Iterator[str]:
    return (f"{option}={name}={value}" for name, value in pairs)
