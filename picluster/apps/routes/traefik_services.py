"""Finds the container or the address to which one of Traefik's services forwards."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Sequence

from picluster.apps.routes.route import AddressTarget, ContainerTarget, LabelledContainer, parse_port
from picluster.apps.routes.traefik_settings import Options, find_unknown_option, has_option, is_true
from picluster.errors import PiclusterError

PORT = "loadbalancer.server.port"
SCHEME = "loadbalancer.server.scheme"
URLS = ("loadbalancer.server.url", "loadbalancer.servers.0.url")
PASS_HOST = "loadbalancer.passhostheader"  # noqa: S105  the name of an option
LOST_OPTIONS = tuple(f"loadbalancer.{name}" for name in ("healthcheck", "sticky", "serverstransport", "responseforwarding"))
URL = re.compile(r"(https?)://([\w.-]+|\[[0-9a-fA-F:]+\])(?::([0-9]{1,5}))?/?")
DOCKER_NETWORKS = ipaddress.ip_network("172.16.0.0/12")
DOCKER_HOST_NAMES = ("host.docker.internal", "172.17.0.1")


def find_target(
    options: Options, owner: LabelledContainer | None, containers: Sequence[LabelledContainer], machine_address: str
) -> ContainerTarget | AddressTarget:
    """Return the container or address to which a Traefik service with these options forwards.

    `owner` has the service in its labels. Raises PiclusterError with the reason why no site can lead there.
    `machine_address` is the Docker host's address, if known. A URL with that address means the container that publishes the
    port, if there is one.
    """
    if has_option(options, "loadbalancer.servers.1"):
        raise PiclusterError("it has several backends")
    if unknown := find_unknown_option(options, PORT, SCHEME, *URLS, PASS_HOST, *LOST_OPTIONS, "middlewares"):
        raise PiclusterError(f"sites do not support the option {unknown} of its service")
    url = next((options[key] for key in URLS if key in options), "")
    if url or owner is None:
        return _resolve_url(url, containers, machine_address)
    scheme = options.get(SCHEME, "http").lower()
    if scheme not in ("http", "https"):
        raise PiclusterError(f"it uses {scheme}")
    if options.get(PORT) and not parse_port(options[PORT]):
        raise PiclusterError("its port cannot be parsed")
    return ContainerTarget(owner, parse_port(options.get(PORT, "")) or min(owner.exposed, default=0), scheme == "https")


def list_lost_options(options: Options) -> tuple[str, ...]:
    """Return a phrase for each option of a Traefik service that a site will lack, such as sticky sessions."""
    lost_options = [name for name in LOST_OPTIONS if has_option(options, name)]
    if not is_true(options.get(PASS_HOST, "true")):
        lost_options.append(PASS_HOST)
    return tuple(f"the option {name}" for name in lost_options)


def _resolve_url(url: str, containers: Sequence[LabelledContainer], machine_address: str) -> ContainerTarget | AddressTarget:
    """Return the container or IP address that a service's URL means. Raises PiclusterError if no site can lead there.

    `machine_address` is the Docker host's address, if known. A URL with that address means the container that publishes the
    port, if there is one.
    """
    match = URL.fullmatch(url)
    if match is None:  # it may have a password, so it is not quoted
        raise PiclusterError("the URL of its service is not just a host and a port")
    https = match[1] == "https"
    host = machine_address if machine_address and match[2] in DOCKER_HOST_NAMES else match[2]
    port = int(match[3] or (443 if https else 80))
    targets = [ContainerTarget(other, port, https) for other in containers if host in (other.name, other.part)]
    for container in containers:
        inside_ports = {*container.exposed, *(published.inside for published in container.published)}
        candidates = (ContainerTarget(container, inside, https) for inside in inside_ports)
        targets += [target for target in candidates if target.find_address(machine_address) == f"{host}:{port}"]
    if len(targets) > 1:
        raise PiclusterError(f"several containers match {host}:{port}")
    if targets:
        return targets[0]
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        raise PiclusterError(f"it points to the name {host}, but a site needs an IP address") from None
    is_in_docker = address in DOCKER_NETWORKS and host.split(".")[:2] != machine_address.split(".")[:2]
    if address.is_loopback or address.is_unspecified or is_in_docker:
        raise PiclusterError(f"it points to {host}, which only the old machine can reach")
    return AddressTarget(f"[{address}]:{port}" if address.version == 6 else f"{address}:{port}", https)
