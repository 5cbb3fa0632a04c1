"""Reads the routes of a machine with Docker, from the labels of all its containers and the settings of its proxies."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.moves.traefik import USUAL_PORTS, read_traefik
from picluster.apps.routes.reading import read_routes
from picluster.apps.routes.route import CADDY, NGINX, TRAEFIK, LabelledContainer, Route, describe_missing_proxy
from picluster.apps.routes.traefik_settings import Traefik
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.images.known_images import program_of
from picluster.inventory.value_reader import DOMAIN
from picluster.services.links.peers import DOCKER_GATEWAY

CADDY_UPSTREAM = re.compile(r"reverse_proxy\s+(?:https?://)?([\w.-]+):(\d{1,5})\s*\{?")


class _ProxyHost(NamedTuple):
    scheme: str
    name: str
    upstream: str
    port: int


def find_proxy_urls(
    projects: Sequence[OldProject], read_files: Callable[[str, str], Mapping[str, bytes]], machine_address: str
) -> dict[str, str]:
    """Return a URL for each project that Nginx Proxy Manager or Caddy serves. `read_files` is that of `DockerHost`.

    A proxy with its own settings moves as an app, so its routes become no sites. The URLs are only shown, so a route that is
    not understood is passed over.
    """
    containers = [(project.name, container) for project in projects for container in project.containers]
    urls: dict[str, str] = {}
    for _, proxy in containers:
        for host in _read_proxy_hosts(proxy, read_files) if proxy.is_running else ():
            usual_port = 443 if host.scheme == "https" else 80
            open_ports = (
                [usual_port] if proxy.host_network else [one.number for one in proxy.ports if one.inside == usual_port]
            )
            project = next((name for name, other in containers if _leads_to(proxy, host, other, machine_address)), "")
            if project and open_ports and DOMAIN.fullmatch(host.name):
                urls.setdefault(
                    project, f"{host.scheme}://{host.name}{f':{open_ports[0]}' if usual_port not in open_ports else ''}/"
                )
    return urls


def _leads_to(proxy: OldContainer, host: _ProxyHost, container: OldContainer, machine_address: str) -> bool:
    if host.upstream in ("localhost", "127.0.0.1") and not proxy.host_network:
        return container is proxy
    gateways = (network.gateway for network in proxy.networks)
    if host.upstream in (machine_address, DOCKER_GATEWAY, "host.docker.internal", "localhost", "127.0.0.1", *gateways):
        return any(port.number == host.port for port in container.ports)
    shared_networks = {network.name for network in proxy.networks}
    return any(host.upstream in network.aliases for network in container.networks if network.name in shared_networks)


def _read_proxy_hosts(proxy: OldContainer, read_files: Callable[[str, str], Mapping[str, bytes]]) -> Iterator[_ProxyHost]:
    readers = {
        "nginx-proxy-manager": ("/data/nginx/proxy_host", _parse_manager_file),
        "caddy": ("/etc/caddy/Caddyfile", _parse_caddyfile),
    }
    if reader := readers.get(program_of(proxy.image)):
        path, parse = reader
        with suppress(PiclusterError):  # `ps` then shows addresses
            for _, content in sorted(read_files(proxy.id, path).items()):
                yield from parse(re.sub(r"(?m)(?:^|\s)#.*", "", content.decode(errors="replace")))


def _parse_manager_file(text: str) -> Iterator[_ProxyHost]:
    """Read a file that Nginx Proxy Manager has made from its backend/templates/proxy_host.conf."""
    patterns = (r"server_name\s+([^\s;]+)", r'set \$server\s+"([^"]+)"', r"set \$port\s+(\d{1,5})")
    name, server, port = (re.search(pattern, text) for pattern in patterns)
    if name and server and port:
        yield _ProxyHost("https" if re.search(r"listen\s+443\b", text) else "http", name[1].lower(), server[1], int(port[1]))


def _parse_caddyfile(text: str) -> Iterator[_ProxyHost]:
    """Read the site blocks that pass all requests to one upstream."""
    depth = 0
    site = ""
    for line in map(str.strip, text.splitlines()):
        if not depth and line.endswith("{"):
            site = re.split(r"[,\s]", line.lower())[0]
        elif depth == 1 and (upstream := CADDY_UPSTREAM.fullmatch(line)):
            scheme = "http" if site.startswith("http://") or site.endswith(":80") else "https"
            yield _ProxyHost(scheme, re.sub(r"^https?://|:(?:80|443)$", "", site), upstream[1], int(upstream[2]))
        depth += line.endswith("{") - (line == "}")


NO_TRAEFIK = Traefik(describe_missing_proxy(TRAEFIK))
HARMLESS_FOR_NGINX = re.compile(
    r".*/docker\.sock|/etc/(?:nginx/(?:certs|dhparam)|localtime|timezone)|/usr/share/nginx/html|/var/log/nginx"
)
"""These mounts of nginx-proxy have neither settings nor passwords."""


def read_old_routes(
    projects: Sequence[OldProject], read_files: Callable[[str, str], Mapping[str, bytes]], machine_address: str
) -> list[Route]:
    """Return every route of the machine. A route has an objection unless its proxy's settings were read and understood.

    `read_files` is that of `DockerHost`. `machine_address` is its IP address at home, or empty if that is unknown.
    """
    labelled = [_convert_container(container, project.name) for project in projects for container in project.containers]
    containers = [container for project in projects for container in project.containers]
    return read_guarded_routes(labelled, containers, read_files, machine_address)


def read_guarded_routes(
    labelled: Sequence[LabelledContainer],
    containers: Sequence[OldContainer],
    read_files: Callable[[str, str], Mapping[str, bytes]],
    machine_address: str,
) -> list[Route]:
    """Return the routes of the labels, with the access rules and objections that the proxies among `containers` add."""
    traefiks = [
        read_traefik(container, partial(read_files, container.id), machine_address)
        for container in containers
        if program_of(container.image) == "traefik"
    ]
    caddy_port_objection = _find_port_objection(_list_caddies(containers), machine_address)
    nginx_port_objection = _find_port_objection(_list_nginxes(containers), machine_address)
    return read_routes(
        labelled,
        traefiks or [NO_TRAEFIK],
        machine_address=machine_address,
        caddy_objection=_find_caddy_objection(containers) or caddy_port_objection,
        nginx_objection=_find_nginx_objection(containers) or nginx_port_objection,
    )


def is_label_proxy(container: OldContainer) -> bool:
    """Return whether the container is Traefik, nginx-proxy or caddy-docker-proxy, whose routes `read_old_routes` reads."""
    return program_of(container.image) in ("traefik", "nginx-proxy") or "docker-proxy" in container.settings.splitlines()


def find_reason_to_keep_proxy(
    proxy: OldContainer, read_files: Callable[[str, str], Mapping[str, bytes]], machine_address: str
) -> str:
    """Return why this proxy must not be stopped even if all its known routes have moved, or an empty string. It is kept if
    Docker would delete or replace it at a stop, or if its settings are not fully understood.

    `read_files` takes a container's ID and a path in it, and returns the files there by name. It and `machine_address`, the
    Docker host's address, serve only to read Traefik's settings.
    """
    if proxy.inspected["HostConfig"].get("AutoRemove") or "com.docker.swarm.task.id" in proxy.labels:
        return "Docker would delete or replace it when it stops, so the migration could not be undone"
    if program_of(proxy.image) == "traefik":
        objection = read_traefik(proxy, partial(read_files, proxy.id), machine_address).objection
    else:
        objection = _find_caddy_objection([proxy]) and _find_nginx_objection([proxy])
    return "some of its routes are unknown" if objection else ""


def choose_machine_address(addresses: Sequence[str], inventory: Inventory) -> str:
    """Return the first of these IPv4 addresses that is in the Pis' network and is not floating, or an empty string."""
    floating_addresses = [floating.address for floating in inventory.configuration.addresses]
    cluster_addresses = [*floating_addresses, *(node.address for node in inventory.nodes if node.address)]
    networks = (
        [inventory.subnet]
        if inventory.subnet
        else [ipaddress.ip_network(f"{address}/24", strict=False) for address in cluster_addresses]
    )
    for address in (ipaddress.ip_address(text) for text in addresses if re.fullmatch(r"\d+(?:\.\d+){3}", text)):
        if address not in floating_addresses and any(address in network for network in networks):
            return str(address)
    return ""


def _convert_container(container: OldContainer, project: str) -> LabelledContainer:
    """Return a Docker container in the form from which `read_routes` reads proxy routes.

    `project` is the name of its Compose project.
    """
    return LabelledContainer(
        project,
        container.part,
        container.name,
        container.labels,
        dict(line.partition("=")[::2] for line in container.settings.splitlines()),
        container.exposed,
        container.published,
        container.host_network,
        container.is_running,
        is_compose="com.docker.compose.service" in container.labels,
    )


def _list_caddies(containers: Sequence[OldContainer]) -> list[OldContainer]:
    return [container for container in containers if "docker-proxy" in container.settings.splitlines()]


def _list_nginxes(containers: Sequence[OldContainer]) -> list[OldContainer]:
    return [container for container in containers if program_of(container.image) == "nginx-proxy"]


def _find_port_objection(proxies: Sequence[OldContainer], machine_address: str) -> str:
    """Return a reason unless everybody at home reaches each of the proxies, as for an entry point of Traefik."""
    for proxy in proxies:
        web_ports = (port for port in proxy.published if port.inside in USUAL_PORTS)
        if not proxy.host_network and not any(port.at in ("", machine_address) for port in web_ports):
            return "its proxy is not open to the network"
    return ""


def _find_caddy_objection(containers: Sequence[OldContainer]) -> str:
    """Return why routes from Caddy's labels may have a login that the labels do not show, or an empty string."""
    proxies = _list_caddies(containers)
    if not proxies:
        return describe_missing_proxy(CADDY)
    if any(re.search("caddyfile[-_]path", proxy.settings, re.IGNORECASE) for proxy in proxies):
        return "Caddy may require a login for it in its Caddyfile"
    return ""


def _find_nginx_objection(containers: Sequence[OldContainer]) -> str:
    """Return why the routes of nginx-proxy may have a login that cannot be seen here, or an empty string."""
    proxies = _list_nginxes(containers)
    if not proxies:
        return describe_missing_proxy(NGINX)
    is_plain = all(HARMLESS_FOR_NGINX.fullmatch(mount.target) for proxy in proxies for mount in proxy.mounts)
    return "" if is_plain else "nginx-proxy may require a login for it in its own files"
