"""The routes of a proxy, and the containers whose labels describe them, as values."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from ipaddress import IPv4Network, IPv6Network

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port

TRAEFIK = "Traefik"
CADDY = "Caddy"
NGINX = "nginx-proxy"


@frozen_dataclass
class LabelledContainer:
    """A container as a proxy sees it."""

    project: str
    part: str
    """The container's service in the Compose file; empty for a container from `docker run`."""
    name: str
    labels: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    variables: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    exposed: tuple[int, ...] = ()
    published: tuple[Port, ...] = ()
    host_network: bool = False
    is_running: bool = True
    network_owner: str = ""
    """The service of the Compose file whose network it has joined."""
    is_compose: bool = True


@frozen_dataclass
class ContainerTarget:
    """A port of a container to which a route leads."""

    container: LabelledContainer
    port: int = 0
    """The port in the container; 0 if only its image knows it."""
    https: bool = False

    def find_address(self, machine_address: str) -> str:
        """Return the `ADDRESS:PORT` at which other machines reach the container's port under Docker, or "" if they cannot.

        `machine_address` is the Docker host's address, at which the port has to be published. If it is empty, so is the
        result.
        """
        ports = (Port(self.port, self.port),) if self.container.host_network else self.container.published
        for port in ports:
            if machine_address and port.number and port.inside == self.port and port.at in ("", machine_address):
                return f"{machine_address}:{port.number}"
        return ""


@frozen_dataclass
class AddressTarget:
    """An IP address and port to which a route leads."""

    to: str
    """The IP address and port, as the key `to` of a site takes them."""
    https: bool = False


@frozen_dataclass
class Login:
    """A named list of the users who may log in."""

    name: str = field(compare=False)
    hashes: Mapping[str, str] = field(repr=False)
    """The hash of each user's password. There are none if the name is that of a list in the cluster's secrets."""


@frozen_dataclass
class Access:
    """What a proxy does to a request before it forwards it."""

    login: Login | None = None
    allow: tuple[IPv4Network | IPv6Network, ...] | None = None
    """The networks whose visitors are let in; None if all are."""
    objection: str = ""
    """The reason why no site can replace the route; empty if one can."""
    lost_effects: tuple[str, ...] = ()
    """The features of the route that a site will lack, none of which keeps visitors out."""
    redirects_to_https: bool = False
    is_https_only: bool = False
    """Whether no request by plain HTTP gets as far as its login or its program."""

    def format_allow(self) -> list[str]:
        """Return the allowed networks as texts for a site's key `allow`. A single address has no prefix length."""
        return [str(network.network_address if network.num_addresses == 1 else network) for network in self.allow or ()]

    def combine(self, other: Access) -> Access:
        """Return the access that lets in only those whom both let in. Two different logins give an objection."""
        allow = other.allow if self.allow is None else self.allow
        if self.allow is not None and other.allow is not None:
            pairs = ((first, second) for first in self.allow for second in other.allow if first.overlaps(second))
            allow = tuple(dict.fromkeys(max(pair, key=lambda network: network.prefixlen) for pair in pairs))
        has_two_logins = self.login and other.login and self.login != other.login
        return Access(
            self.login or other.login,
            allow,
            self.objection or other.objection or ("it has two different logins" if has_two_logins else ""),
            tuple(dict.fromkeys((*self.lost_effects, *other.lost_effects))),
            self.redirects_to_https or other.redirects_to_https,
            self.is_https_only or other.is_https_only,
        )


@frozen_dataclass
class Route:
    """What a proxy does with the requests for a name and path, but for those of a route with a longer path."""

    name: str
    """A host name. A router without one, such as one for TCP, is described in words here, and has an objection."""
    path: str = ""
    target: ContainerTarget | AddressTarget | None = None
    access: Access = field(default_factory=Access)
    proxy: str = TRAEFIK
    projects: frozenset[str] = frozenset()
    """The Compose projects that it may lead to."""
    is_internal: bool = False
    """Whether the proxy answers itself, as for its dashboard."""

    @property
    def key(self) -> str:
        """The host name and path, which name the route's site in an inventory."""
        return self.name + self.path

    def close(self, objection: str) -> Route:
        """Return a copy of the route with this reason why it cannot become a site. An earlier reason wins, and "" changes
        nothing."""
        return replace(self, access=self.access.combine(Access(objection=objection)))

    def open(self) -> Route:
        """Return a copy of the route without its objection. Its login and its allowed addresses stay."""
        return replace(self, access=replace(self.access, objection=""))


def describe_missing_proxy(proxy: str) -> str:
    """Return the objection to a route whose labels are understood, but whose proxy is not there to be read."""
    return f"the container of {proxy} was not found, so it is unknown whether the route requires a login"


def merge_routes(routes: Sequence[Route]) -> Route:
    """Return one route for several ways to the same name and path. It has the access rules of all, and is closed if their
    targets differ."""
    access = Access()
    for route in routes:
        access = access.combine(route.access)
    if any((route.access.login, route.access.allow) != (access.login, access.allow) for route in routes):
        access = access.combine(Access(lost_effects=("the route with fewer access rules",)))
    merged = replace(routes[0], access=access, projects=frozenset().union(*(route.projects for route in routes)))
    merged = replace(merged, is_internal=all(route.is_internal for route in routes))
    return merged.close("it has several backends") if len({route.target for route in routes}) > 1 else merged


def parse_port(text: str) -> int:
    """Return the port number in the text, or 0 if it is no port."""
    return int(text) if re.fullmatch(r"\d{1,5}", text.strip(), re.ASCII) and int(text) < 65_536 else 0
