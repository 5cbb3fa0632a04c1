"""Finds the URLs that a reverse proxy with its own settings has for Docker's projects. Such a proxy moves as an app, so its
routes become no sites. The URLs are only shown, so a route that is not understood is passed over."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from picluster.apps.moves.projects import OldContainer, OldProject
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
    """Return a URL for each project that Nginx Proxy Manager or Caddy serves. `read_files` is that of `DockerHost`."""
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
                    project, f"{host.scheme}://{host.name}{f':{open_ports[0]}' * (usual_port not in open_ports)}/"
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
