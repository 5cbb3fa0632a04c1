"""Which settings of a container its copy gets, and what a rehearsal cannot tell without the others.

The copy is built from nothing, and gets only what is known to be harmless. So a new field stays out until it is listed here.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.core.model.containers import (
    MOUNTS,
    Container,
    Mount,
    Namespaces,
    Network,
    NetworkMode,
    UnmanagedMount,
    is_within,
)
from picluster.core.model.services import RunMode, Service
from picluster.services.containers.docker_defaults import normalize_capability
from picluster.services.containers.option_names import KNOWN_OPTIONS

SERVICE_FIELDS = ("check", "start_s", "stop_s", "restart", "seeds")
CONTAINER_FIELDS = (
    *("image", "command", "entrypoint", "secret_options", "environment", "environment_files", "unset_variables"),
    *("user", "groups", "working_directory", "time_zone", "stop_signal", "has_init", "has_terminal", "keeps_input_open"),
    *("tmpfs", "shares", "image_volume_mode", "shared_memory_mb", "dropped_capabilities", "limits", "ulimits"),
    *("ready", "oneshot", "health", "podman_health", "like_docker", "private_settings"),
)
NETWORK_FIELDS = ("hostname", "hosts", "implied_hosts", "dns_servers", "dns_search", "dns_options")
CAPABILITIES = (
    *("CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
    *("AUDIT_WRITE", "IPC_LOCK", "IPC_OWNER", "SYS_PTRACE", "NET_ADMIN", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_RAW"),
)
"""These act only within the copy's own namespaces (man 7 capabilities)."""
NEUTRAL_CAPABILITIES = ("SYS_NICE", "SYS_TIME", "SYS_RESOURCE", "DAC_READ_SEARCH", "BLOCK_SUSPEND", "WAKE_ALARM", "LEASE")
"""The copy does not get these. Every node grants them, and they lead to nothing in which nodes differ."""
SECURITY_OPTIONS = ("no-new-privileges", "mask", "seccomp", "apparmor")
IPC_SYSCTLS = ("kernel.msg", "kernel.sem", "kernel.shm", "fs.mqueue.")
OPTIONS = (
    *("--env", "--env-merge", "--unsetenv-all", "--secret", "--umask", "--expose", "--stop-timeout", "--no-healthcheck"),
    *("--no-hosts", "--passwd", "--passwd-entry", "--group-entry", "--gidmap", "--http-proxy", "--personality"),
)
NEUTRAL_OPTIONS = ("--log-driver", "--log-opt", "--network-alias", "--read-only-tmpfs", "--memory-reservation")
"""The copy does not get these, and they need nothing of a node."""
OWN_NAMESPACE = ("", "private", "shareable", "none")


def copy_service(service: Service, name: str, place: str, stand_ins: Mapping[str, Mount]) -> Service:
    """Return the harmless copy of a container's service that a rehearsal runs. It uses the network of its unit, and its
    volumes are below `place`.

    `stand_ins` tells, by a path of the node, what the copy gets for it. A mount without one is left out.
    """
    container = service.container
    assert container is not None
    copy = Container(
        **{field: getattr(container, field) for field in CONTAINER_FIELDS},
        mounts=tuple(_copy_mounts(service, place, stand_ins)),
        layer=service.layer and replace(service.layer, path=f"{place}{service.layer.path}"),
        unmanaged_mounts=tuple(filter(_is_private, container.unmanaged_mounts)),
        network=Network(NetworkMode.HOST, **{field: getattr(container.network, field) for field in NETWORK_FIELDS}),
        namespaces=Namespaces(user=container.namespaces.user, uid_maps=container.namespaces.uid_maps),
        added_capabilities=tuple(
            capability for capability in container.added_capabilities if normalize_capability(capability) in CAPABILITIES
        ),
        security_options=tuple(filter(_is_restriction, container.security_options)),
        sysctls=tuple((key, value) for key, value in container.sysctls if key.startswith(IPC_SYSCTLS)),
        unknown_options=tuple(option for option in container.unknown_options if option.name in OPTIONS),
    )
    volumes = tuple(replace(volume, path=f"{place}{volume.path}") for volume in service.volumes)
    settings = {field: getattr(service, field) for field in SERVICE_FIELDS}
    return Service(name, f"{name}.service", RunMode.ONCE, volumes=volumes, container=copy, **settings)


def list_node_mounts(service: Service) -> list[Mount]:
    return [mount for mount in _list_bind_mounts(service) if not _is_in_volume(mount, service)]


def list_rehearsal_gaps(service: Service) -> Iterator[str]:
    """Yield a sentence for each thing that the service needs and its rehearsal copy lacks, such as a device or a capability.

    No check can make up for these. The devices of a privileged container are judged by those that it really uses. Each
    sentence is published, so it quotes no value.
    """
    container = service.container
    if service.devices or (container and container.devices):
        yield f"{service.name} needs a device"
    if container is None:
        return
    for capability in map(normalize_capability, container.added_capabilities):
        if capability not in (*CAPABILITIES, *NEUTRAL_CAPABILITIES):
            yield f"{service.name} needs the capability {capability}"
    if container.namespaces.ipc not in OWN_NAMESPACE or container.namespaces.pid not in OWN_NAMESPACE:
        yield f"{service.name} shares a namespace with other programs"
    if container.network.podman_networks:
        yield f"{service.name} needs a Podman network"
    for mount in container.unmanaged_mounts:
        if not _is_bind_mount(mount) and not _is_private(mount):
            yield f"{service.name} needs the Podman mount at {mount.target}"
    for option in container.unknown_options:
        if option.name not in (*OPTIONS, *NEUTRAL_OPTIONS):
            option_text = f"the option {option.name}" if option.name[2:] in KNOWN_OPTIONS else "an unknown option"
            yield f"{service.name} has {option_text}"


def find_new_need(earlier: Sequence[Service], later: Sequence[Service]) -> str:
    """Describe the first thing that only the later version needs, and that a rehearsal copy does not get as it is.

    That may explain a failure. Returns an empty string if there is nothing.
    """
    earlier_needs = {need for service in earlier for need in _list_needs(service)}
    return next((need for service in later for need in _list_needs(service) if need not in earlier_needs), "")


def _list_needs(service: Service) -> Iterator[str]:
    """Yield a sentence for each device, privilege or path of the node that the service has, and a copy does not get as
    is."""
    yield from list_rehearsal_gaps(service)
    for mount in list_node_mounts(service):
        if not is_within(mount.source, MOUNTS):
            yield f"{service.name} {'reads' if mount.read_only else 'writes'} {mount.source}"
    if container := service.container:
        if container.is_privileged:
            yield f"{service.name} is privileged"
        withheld = [name for name in container.added_capabilities if normalize_capability(name) in NEUTRAL_CAPABILITIES]
        withheld += [option for option in container.security_options if not _is_restriction(option)]
        yield from (f"{service.name} needs {privilege}" for privilege in withheld)


def _copy_mounts(service: Service, place: str, stand_ins: Mapping[str, Mount]) -> Iterator[Mount]:
    """Yield the bind mounts of the rehearsal copy: volumes lead below `place`, and paths of the node to their stand-ins.

    `stand_ins` maps a path of the node to the mount that replaces it. A path without one is left out.
    """
    for mount in _list_bind_mounts(service):
        if _is_in_volume(mount, service):
            yield replace(mount, source=f"{place}{mount.source}")
        elif stand_in := stand_ins.get(mount.source):
            yield Mount(stand_in.source, mount.target, mount.read_only or stand_in.read_only)


def _list_bind_mounts(service: Service) -> Iterator[Mount]:
    if service.container:
        yield from service.container.mounts
        for mount in filter(_is_bind_mount, service.container.unmanaged_mounts):
            read_only = not {"ro", "readonly", "ro=true", "readonly=true"}.isdisjoint(mount.flags)
            yield Mount(posixpath.normpath(mount.source), mount.target, read_only)


def _is_in_volume(mount: Mount, service: Service) -> bool:
    return any(is_within(mount.source, volume.path) for volume in service.volumes)


def _is_bind_mount(mount: UnmanagedMount) -> bool:
    return mount.kind in ("", "bind") and mount.source.startswith("/")


def _is_private(mount: UnmanagedMount) -> bool:
    """Return whether the mount is a tmpfs or an unnamed volume, which is made for this container and ends with it."""
    return mount.kind == "tmpfs" or not (mount.kind or mount.source)


def _is_restriction(security_option: str) -> bool:
    """Return whether this value of `--security-opt` only restricts the container, so that a copy may have it too."""
    key, _, value = security_option.partition("=")
    return key in SECURITY_OPTIONS and value != "unconfined"
