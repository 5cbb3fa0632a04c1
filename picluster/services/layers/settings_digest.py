"""Tells when Compose would recreate a container, and so when its layer is replaced."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace

from picluster.core.model.containers import Container, Network, Port, PortRange, Spelling
from picluster.inventory.service_spec import ServiceSpec
from picluster.services.containers.podman_command import format_podman_options


def compute_settings_digest(spec: ServiceSpec, container: Container) -> str:
    """Return a digest of the settings that come from the container's own section of the Compose file.

    What picluster derives from addresses, sites and other containers does not count, and neither does the order of entries.
    The node adds the image and the secret variables. A release that computes another digest replaces every layer.
    """
    network = container.network
    own_network = Network(
        network.mode,
        hostname=network.hostname,
        dns_servers=network.dns_servers,
        dns_search=network.dns_search,
        dns_options=network.dns_options,
    )
    own_settings = replace(container, network=own_network, annotations=(), environment_files=(), spelling=Spelling())
    ports: tuple[Port | PortRange, ...] = (*spec.ports, *network.unmanaged_ports)
    settings = (
        container.command,
        container.health,
        network.mode.value,
        sorted(container.environment),
        sorted(format_podman_options(own_settings)),
        sorted({(port.number, port.inside, port.protocol) for port in ports}),
        sorted({(mount.target, mount.read_only) for mount in spec.mounts}),
    )
    return hashlib.sha256(json.dumps(settings).encode()).hexdigest()[:16]
