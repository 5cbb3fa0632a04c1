"""The JSON form that containers have had since before their options were fields. The digests of versions rest on it."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.containers import Container, Host
from picluster.core.model.serialization import Plain, plain
from picluster.core.model.services import Service
from picluster.services.containers.podman_command import write_options


def export_container(container: Container) -> dict[str, Plain]:
    """Return the container as `picluster inventory --export` shows it."""
    fields = {
        "image": container.image,
        "command": container.command,
        "host_network": container.host_network,
        "environment": container.environment,
        "mounts": container.mounts,
        "options": container.options or write_options(container),
        "ready": container.ready,
        "oneshot": container.oneshot,
        "health": container.health,
        "network_of": container.network_of,
        "shares": container.shares,
        "door_ports": container.door_ports,
        "door": container.door,
    }
    return {name: plain(value) for name, value in fields.items()}


def collect_written_settings(service: Service) -> object:
    """Return what picluster 0.5.0 took the digest of. The service has to come from the text that 0.5.0 had."""
    if service.container is None:
        return []
    fields = export_container(replace(service.container, image=""))
    settings = [(name, value) for name, value in fields.items() if value]
    return settings and (settings, plain(service.ports), service.devices)


def collect_version_settings(service: Service) -> object:
    """Return the settings that count for the service's version. For an app they depend on no spelling and no order of
    options, and not on the names that Docker would give its containers, since the owner has not chosen these."""
    container = service.container
    if container and container.like_docker:
        hosts = tuple(host for host in container.network.hosts if not _is_docker_name(host))
        container = replace(container, options=(), network=replace(container.network, hosts=hosts))
    return collect_written_settings(replace(service, container=container))


def _is_docker_name(host: Host) -> bool:
    """Compose names a container PROJECT-SERVICE-1."""
    return host.name.endswith("-1") and host.name.count("-") > 1 and host.address.startswith("10.88.")
