"""The JSON form that containers have had since before their options were fields. The digests of versions rest on it."""

from __future__ import annotations

from picluster.core.model.containers import Container
from picluster.core.model.serialization import Plain, to_plain
from picluster.core.model.services import Service
from picluster.services.containers.podman_command import spell_options
from picluster.services.containers.private_values import hide_private_settings, replace_in_container


def export_container(container: Container) -> dict[str, Plain]:
    """Return the container as `picluster inventory --export` shows it: without the values from `.env` and `env_file`."""
    return _collect_fields(replace_in_container(container, hide_private_settings(container)))


def _collect_fields(container: Container) -> dict[str, Plain]:
    fields = {
        "image": container.image,
        "command": container.command,
        "host_network": container.uses_host_network,
        "environment": container.environment,
        "mounts": container.mounts,
        "options": spell_options(container),
        "ready": container.ready,
        "oneshot": container.oneshot,
        "health": container.health,
        "network_of": container.network_owner,
        "shares": container.shares,
        "door_ports": container.door_ports,
        "door": container.door,
        "implied_hosts": container.network.implied_hosts,
    }
    return {name: to_plain(value) for name, value in fields.items()}


def collect_version_settings(service: Service) -> object:
    """Return the settings that count for the service's version, in the form that stored digests depend on.

    That is a tuple of the container's non-empty settings, the ports and the devices, without the image and implied hosts and
    devices. A service without a container, or without such settings, gives an empty list.
    """
    container = service.container
    if container is None:
        return []
    fields = _collect_fields(container)
    settings = [(name, value) for name, value in fields.items() if value and name not in ("image", "implied_hosts")]
    devices = tuple(path for path in service.devices if path not in container.implied_devices)
    return settings and (settings, to_plain(service.ports), devices)
