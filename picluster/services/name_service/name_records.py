"""Gives the cluster's own DNS service, dnsmasq or Pi-hole, names that follow from the inventory.

They are in files of their own, so that the names which the owner has entered stay (man 8 dnsmasq).
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from picluster.core.model.containers import Mount, mounted_file_path
from picluster.core.model.inventory import Node
from picluster.core.model.services import Service
from picluster.inventory.value_reader import Table, quote_value

DNSMASQ = "dnsmasq.service"
PI_HOLE = re.compile(r"(?:docker\.io/|ghcr\.io/)?pi-?hole/pihole(?:[:@].*)?")
READS_FILES = "FTLCONF_misc_etc_dnsmasq_d"
"""The setting by which Pi-hole 6 reads /etc/dnsmasq.d. It also marks a Pi-hole whose image has another name."""
DOMAIN = re.compile(r"[a-z0-9-]{1,63}(?:\.[a-z0-9-]{1,63})*")


def is_pihole(service: Service) -> bool:
    container = service.container
    return container is not None and bool(PI_HOLE.fullmatch(container.image) or READS_FILES in dict(container.environment))


def is_dns_server(service: Service) -> bool:
    return service.unit == DNSMASQ or is_pihole(service)


def add_dnsmasq_file(service: Service, name: str, text: str) -> Service:
    """Return the service with this file in /etc/dnsmasq.d, or unchanged if it is neither dnsmasq nor Pi-hole."""
    path = f"/etc/dnsmasq.d/{name}"
    container = service.container
    if service.unit == DNSMASQ:
        return replace(service, made_files=(*service.made_files, (path, text)))
    if container is None or not is_pihole(service):
        return service
    mount = Mount(mounted_file_path(service.name, path), path, read_only=True)
    environment = tuple((dict(container.environment) | {READS_FILES: "true"}).items())
    container = replace(container, environment=environment, mounts=(*container.mounts, mount))
    return replace(service, container=container, made_files=(*service.made_files, (mount.source, text)))


def add_node_records(service: Service, domain: str | None, section: Table, nodes: Sequence[Node]) -> Service:
    """Return the DNS service with a record for each node below `domain`, which is its `local_domain`.

    Without a domain the service is unchanged. Mistakes are recorded in `section`. /etc/hosts is switched off, since it gives
    each Pi's own name the address 127.0.1.1.
    """
    if domain is None:
        return service
    if not DOMAIN.fullmatch(domain):
        section.add("local_domain", f"{quote_value(domain)} is not a domain", 'Use a domain such as "lan", in lower case')
    records = "".join(f"host-record={node.name}.{domain},{node.name},{node.address}\n" for node in nodes if node.address)
    extended_service = add_dnsmasq_file(service, "picluster-nodes.conf", f"no-hosts\n{records}")
    if extended_service == service:
        section.add("local_domain", "only dnsmasq and Pi-hole can resolve node names", "Delete it")
    return extended_service
