"""Collects Traefik's routers from labels and files, each with its middlewares and its service looked up.

The reference is doc.traefik.io/traefik/reference/routing-configuration.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from picluster.apps.routes.route import (
    Access,
    AddressTarget,
    ContainerTarget,
    LabelledContainer,
    Route,
    merge_routes,
    parse_port,
)
from picluster.apps.routes.traefik_middlewares import Middlewares
from picluster.apps.routes.traefik_rules import Match, parse_rule
from picluster.apps.routes.traefik_settings import (
    Options,
    Settings,
    Traefik,
    find_unknown_option,
    group_options,
    has_option,
    is_true,
    parse_labels,
    qualify_name,
    split_list,
)
from picluster.core.frozen import frozen_dataclass
from picluster.errors import PiclusterError

PORT = "loadbalancer.server.port"
SCHEME = "loadbalancer.server.scheme"
URLS = ("loadbalancer.server.url", "loadbalancer.servers.0.url")
PASS_HOST = "loadbalancer.passhostheader"  # noqa: S105  the name of an option
LOST_OPTIONS = tuple(f"loadbalancer.{name}" for name in ("healthcheck", "sticky", "serverstransport", "responseforwarding"))
URL = re.compile(r"(https?)://([\w.-]+|\[[0-9a-fA-F:]+\])(?::([0-9]{1,5}))?/?")
DOCKER_NETWORKS = ipaddress.ip_network("172.16.0.0/12")
DOCKER_HOST_NAMES = ("host.docker.internal", "172.17.0.1")


ROUTER_OPTIONS = ("rule", "rulesyntax", "priority", "entrypoints", "middlewares", "service", "tls", "observability")
KNOWN_LABEL = re.compile(r"enable|docker\.\w+|tls\..+|(?:http|tcp|udp)\.(?:routers|services|middlewares)\..+", re.IGNORECASE)
DEFAULT_RULE = "Host(`{{ normalize .Name }}`)"


@frozen_dataclass
class Router:
    """One of Traefik's routers, with its rule parsed."""

    route: Route
    """The target and the access rules of the router. The name of this route describes the router."""
    protocol: str = "http"
    matches: tuple[Match, ...] = ()
    priority: int = 0
    entry_points: tuple[str, ...] = ()
    has_tls: bool = False
    is_active: bool = True
    """Whether Traefik uses the router. It ignores those of a stopped container."""
    is_needless: bool = False
    """Whether it only passes on to a port that its container publishes itself."""


@frozen_dataclass
class _Source:
    """A source of Traefik's dynamic settings: the labels of a container, or a file."""

    settings: Settings
    container: LabelledContainer | None = None

    @property
    def provider(self) -> str:
        return "docker" if self.container else "file"

    @property
    def projects(self) -> frozenset[str]:
        """The Compose project of the container, as a set; empty for a file."""
        return frozenset([self.container.project] if self.container else [])

    def find_definitions(self, kind: str) -> dict[str, dict[str, str]]:
        """Return the options of the source's HTTP routers, services or middlewares, by name.

        A container that defines no service gets a default one.
        """
        groups = group_options(self.settings, "http", kind)
        if kind == "services" and self.container and not groups:
            return {_normalize_name(_make_default_service_name(self.container)): {}}
        return groups


class RouterReader:
    """Reads the routers of one Traefik from the labels of containers and from its files."""

    def __init__(self, traefik: Traefik, containers: Sequence[LabelledContainer], machine_address: str) -> None:
        self._traefik = traefik
        self._containers = containers
        self._machine_address = machine_address
        self._sources = [
            _Source(parse_labels(container.labels), container) for container in containers if self._is_enabled(container)
        ]
        self._sources += map(_Source, traefik.route_files)
        self._routers = self._collect_definitions("routers")
        self._services = self._collect_definitions("services")
        middlewares = {
            name: [options for _, options in pairs] for name, pairs in self._collect_definitions("middlewares").items()
        }
        self.middlewares = Middlewares(traefik, middlewares)

    def list_routers(self) -> Iterator[Router]:
        """Yield all HTTP, TCP and UDP routers of the labels and files, including the default routers of containers."""
        for source in self._sources:
            other_routers = list(_list_tcp_and_udp_routers(source))
            routers = source.find_definitions("routers")
            if source.container and not routers and not other_routers:
                if "defaultrule" in self._traefik.docker_options:
                    routers = {source.container.name: {}}
                elif objection := _find_label_objection(source):
                    yield Router(Route(f"the route to {source.container.name}", projects=source.projects).close(objection))
            yield from (self._read_router(name, options, source) for name, options in routers.items())
            yield from other_routers

    def _is_enabled(self, container: LabelledContainer) -> bool:
        """Return whether Traefik reads the container's labels, as `traefik.enable` or `exposedByDefault` says."""
        if not self._traefik.reads_labels:
            return False
        default = self._traefik.docker_options.get("exposedbydefault", "true")
        return is_true(next((value for key, value in container.labels.items() if key.lower() == "traefik.enable"), default))

    def _collect_definitions(self, kind: str) -> dict[str, list[tuple[_Source, Options]]]:
        """Return the source and options of all HTTP routers, services or middlewares, by `NAME@PROVIDER`."""
        definitions: dict[str, list[tuple[_Source, Options]]] = {}
        for source in self._sources:
            for name, options in source.find_definitions(kind).items():
                definitions.setdefault(f"{name}@{source.provider}", []).append((source, options))
        return definitions

    def _read_router(self, name: str, options: Options, source: _Source) -> Router:
        """Build an HTTP router from its options, with its rule parsed and its service and middlewares looked up."""
        rule = options.get("rule", "")
        if not rule and source.container and self._traefik.is_known:
            rule = _fill_template(self._traefik.docker_options.get("defaultrule", DEFAULT_RULE), source.container)
        allows_lists = options["rulesyntax"] == "v2" if "rulesyntax" in options else self._traefik.allows_lists
        route = self._read_service(options.get("service", ""), source)
        access = self.middlewares.read_list(options.get("middlewares", ""), source.provider).combine(route.access)
        route = replace(route, name=f"the router {name}", access=access).close(self._find_objection(name, options, source))
        try:
            priority = int(options.get("priority", "0")) or len(rule.encode())
        except ValueError:
            priority = 2**63
            route = route.close("its priority is not a number")
        return Router(
            route,
            matches=tuple(parse_rule(rule, allows_lists=allows_lists)),
            priority=priority,
            entry_points=tuple(split_list(options.get("entrypoints", "").lower())),
            has_tls=has_option(options, "tls"),
            is_active=source.container is None or source.container.is_running,
        )

    def _find_objection(self, name: str, options: Options, source: _Source) -> str:
        """Return why the router cannot become a site, or "". The reasons are an unknown option or label, conflicting
        definitions, undefined TLS options, and constraints on Traefik's containers."""
        if unknown := find_unknown_option(options, *ROUTER_OPTIONS):
            return f"sites do not support the option {unknown} of the router {name}"
        if any(other != options for _, other in self._routers.get(f"{name}@{source.provider}", ())):
            return f"the router {name} has several definitions"
        tls_options = options.get("tls.options", "default")
        defined_tls_options = {
            f"{key}@file" for file in self._traefik.route_files for key in group_options(file, "tls", "options")
        }
        if tls_options != "default" and qualify_name(tls_options, source.provider) not in defined_tls_options:
            return f"the TLS options {tls_options} may require a client certificate"
        if source.container and self._traefik.docker_options.get("constraints"):
            return "Traefik has constraints on the containers that it serves"
        return _find_label_objection(source)

    def _read_service(self, name: str, source: _Source) -> Route:
        """Return a nameless route to the target of a Traefik service. It has an objection if no site can lead there."""
        if name.endswith("@internal"):
            return Route("", is_internal=True).close("it is one of Traefik's own pages")
        if not name and source.container and len(services := source.find_definitions("services")) == 1:
            [name] = services
        routes = []
        for owner, options in self._services.get(qualify_name(name, source.provider), ()):
            access = self.middlewares.read_list(options.get("middlewares", ""), owner.provider)
            route = Route("", access=access.combine(Access(lost_effects=_list_lost_options(options))))
            route = route.close(_find_label_objection(owner))
            try:
                target = _find_target(options, owner.container, self._containers, self._machine_address)
            except PiclusterError as error:
                routes.append(replace(route, projects=owner.projects).close(str(error)))
                continue
            projects = [target.container.project] if isinstance(target, ContainerTarget) else []
            routes.append(replace(route, target=target, projects=frozenset(projects)))
        objection = f"its service {name} was not found" if name else "it does not specify its service"
        return merge_routes(routes) if routes else Route("", projects=source.projects).close(objection)


def _list_tcp_and_udp_routers(source: _Source) -> Iterator[Router]:
    """Yield the source's TCP and UDP routers, each with the objection that only HTTP routes become sites."""
    for protocol in ("tcp", "udp"):
        services = group_options(source.settings, protocol, "services")
        ports = " or ".join(options[PORT] for options in services.values() if PORT in options)
        published = source.container.published if source.container else ()
        open_ports = {str(port.inside) for port in published if port.protocol == protocol and port.number and not port.at}
        objection = f"only HTTP routes become sites. Publish {f'port {ports}' if ports else 'its port'} instead"
        if source.container is None:
            objection = "only HTTP routes become sites. A site with listen can forward plain TCP"
        for name, options in group_options(source.settings, protocol, "routers").items():
            title = f"the {protocol.upper()} router {name} of {source.container.name if source.container else 'a file'}"
            entry_points = tuple(split_list(options.get("entrypoints", "").lower()))
            route = Route(title, projects=source.projects).close(objection)
            has_tls = has_option(options, "tls")
            is_needless = ports in open_ports and not has_tls and "middlewares" not in options
            yield Router(route, protocol, entry_points=entry_points, has_tls=has_tls, is_needless=is_needless)


def _find_label_objection(source: _Source) -> str:
    """Return a sentence about the first Traefik label of a container that is not understood, or "" if all are.

    Traefik ignores a container with a misspelled label. It also ignores labels of version 1, but they may mean an access
    rule.
    """
    for label in map(".".join, source.settings if source.container else ()):
        if label.lower().startswith(("http", "tcp", "udp", "frontend")) and not KNOWN_LABEL.fullmatch(label):
            return f"the label traefik.{label} is not recognised"
    for name, options in source.find_definitions("routers").items() if source.container else ():
        if unknown := find_unknown_option(options, *ROUTER_OPTIONS):
            return f"sites do not support the option {unknown} of the router {name}"
    return ""


def _fill_template(rule: str, container: LabelledContainer) -> str:
    """Return Traefik's default rule with the container's names filled in. An unknown expression becomes a wildcard."""
    values = {".Name": _make_default_service_name(container), ".ContainerName": container.name}
    values |= {f"normalize {expression}": _normalize_name(value) for expression, value in values.items()}
    values |= {'index .Labels "com.docker.compose.service"': container.part if container.is_compose else ""}
    return re.sub(r"\{\{(.*?)\}\}", lambda match: values.get(match[1].strip(), "*"), rule)


def _make_default_service_name(container: LabelledContainer) -> str:
    """Return Traefik's default name for a container: `SERVICE_PROJECT` under Compose, or else the container's name."""
    return f"{container.part}_{container.project}" if container.project and container.is_compose else container.name


def _normalize_name(name: str) -> str:
    """Join the runs of letters and digits in a name with hyphens, as Traefik's `normalize` does."""
    return "-".join(re.findall(r"[^\W_]+", name))


def _find_target(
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


def _list_lost_options(options: Options) -> tuple[str, ...]:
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
