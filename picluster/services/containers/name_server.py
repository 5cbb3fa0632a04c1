"""What a container and its node need for its name server, which the runtime's hook starts."""

from __future__ import annotations

import re
from dataclasses import replace

from picluster.core.model.containers import Container
from picluster.core.model.services import Service
from picluster.runtime.places import NAME_SERVER, NAMES, UPSTREAM

DNSMASQ = "dnsmasq-base"
HOST = re.compile(r"\w[\w-]{0,62}(?:\.[\w-]{1,63})*\.?:[0-9.]+", re.ASCII)
"""dnsmasq does not start with a longer label, so such a name is only in /etc/hosts."""


def has_name_server(service: Service) -> bool:
    """Return whether the service's container gets a DNS server of its own at 127.0.0.11, as under Docker."""
    container = service.container
    if container is None or not container.like_docker:
        return False
    return container.has_prepared_network and "none" not in container.network.dns_servers


def add_name_server(container: Container) -> Container:
    """Return the container as a client of its name server, which forwards to the servers that the container had."""
    network = container.network
    records = (f"{host.name}:{host.address}" for host in network.all_hosts)
    settings = {NAMES: " ".join(filter(HOST.fullmatch, records)), UPSTREAM: " ".join(network.dns_servers)}
    annotations = [(name, value) for name, value in settings.items() if value]
    if not any(option.startswith("ndots:") for option in network.dns_options):
        # As with Docker, `notes` is the container of another app, also if the search domain has a site notes.home.
        network = replace(network, dns_options=(*network.dns_options, "ndots:0"))
    return replace(
        container, annotations=(*annotations, *container.annotations), network=replace(network, dns_servers=(NAME_SERVER,))
    )
