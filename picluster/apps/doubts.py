"""Finds what an app needs beyond its Compose file and lacks in this inventory: a file, a host, an address or a timer."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import IPv4Address

from picluster.apps.compose.environment import SECRET_NAME
from picluster.apps.compose.network import DOCKER_ADDRESS
from picluster.apps.labels import list_scheduled_jobs
from picluster.apps.missing_files import list_missing_files
from picluster.core.model.containers import Container, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.apps import AppSource, Weight, apps_of
from picluster.inventory.images.known_images import ImageRole, find_known_image
from picluster.inventory.survival import AppNeeds
from picluster.services.containers.name_server import GATEWAY
from picluster.services.links.peers import DOCKER_GATEWAY, get_links, get_network

HOME_ADDRESS = re.compile(r"(?<![\d.])(?:192\.168|10\.(?!88\.)\d{1,3})\.\d{1,3}\.\d{1,3}(?![\d.]|/\d)")
OWN_NAME_VARIABLE = re.compile(
    r"TRUSTED_(?:DOMAINS|ORIGINS)|ALLOWED_HOSTS|ADVERTISE|PUBLISHED|(?:VIRTUAL|LETSENCRYPT|OVERWRITE|WG)_?HOST"
    r"|(?:^|_)(?:SERVER|HOST|LAN|LOCAL)_?IP(?:V4)?$|(?:^|_)(?:APP|ROOT|SITE|PUBLIC|EXTERNAL)_UR[LI]$"
    r"|^(?:BASE_URL|DOMAIN|HOST|HOSTNAME|ORIGIN|SERVERURL|URL)$",
    re.IGNORECASE,
)
"""Variables in which a program is told under which name or address clients reach it."""
ESSENTIAL_VARIABLE = re.compile(r"(?:\w+_)?(?:ALLOWED_HOSTS|(?:DATABASE|DB|POSTGRES(?:QL)?|MYSQL|MONGO(?:DB)?)_UR[LI])")
"""Variables that templates leave empty, and without which a program may refuse clients or have no database."""
TUNNEL_VARIABLE = re.compile(r"SUBNET|CIDR|WIREGUARD|^WG|VPN", re.IGNORECASE)
HOST_VARIABLE = re.compile(r"HOST(?:NAME)?$|SERVER$|ADDR(?:ESS)?$", re.IGNORECASE)
HOST_VALUE = re.compile(r"(?P<host>[a-z][\w-]*)(?P<port>:\d+)?")
URL_VALUE = re.compile(rf"[a-z][\w+:]*://(?:[^/\s]*@)?{HOST_VALUE.pattern}(?:[/?].*)?")
STORAGE_SCHEME = re.compile(r"(?:jdbc:)?(?:file|sqlite|unix|s3|gs)")
"""In such a URL, a path or a bucket stands in the place of the host."""
BACKEND_ROLES = (ImageRole.DATABASE, ImageRole.STORE)
NO_HOSTS = ("localhost", "true", "false", "yes", "no", "on", "off", "none", "null", "auto")
DATABASE_FOLDER = re.compile(r"/(?:var/lib|bitnami|data/db|opt/couchdb/data)(?:/.*)?")


def list_app_needs(inventory: Inventory, source: str) -> Iterator[AppNeeds]:
    """Yield the needs of each app. `source` is the inventory's path."""
    apps = apps_of(inventory)
    parts: dict[str, list[Service]] = {name: [] for name in apps}
    for service in (service for service in inventory.services if service.app in apps):
        parts[service.app].append(service)
    hosts = {host for app in apps.values() for host in app.hosts}
    nodes = [node.name for node in inventory.nodes]
    second_servers = _find_second_servers(inventory)
    for name, app in apps.items():
        doubts = [text for weight, text in second_servers.get(name, ()) if weight is Weight.DOUBTFUL]
        for service in parts[name]:
            doubts += _list_lost_jobs(app, service)
            if not app.origin:  # `add --from` has judged these by what Docker runs
                doubts += _list_lost_addresses(app, service, inventory)
                doubts += _list_unknown_hosts(app, service, hosts, nodes)
                doubts += () if app.heaviest else _list_empty_variables(app, service)  # an unset one is in `heaviest`
        obstacles = (text for weight, text in second_servers.get(name, ()) if weight is Weight.DOES_NOT_WORK)
        yield AppNeeds(name, next(obstacles, ""), list_missing_files(app, source), tuple(dict.fromkeys(doubts)))


def _find_second_servers(inventory: Inventory) -> dict[str, list[tuple[Weight, str]]]:
    """Return by app the containers that an earlier app runs too, on the same data, as if one file includes the other."""
    first_services: dict[tuple[object, ...], Service] = {}
    findings: dict[str, list[tuple[Weight, str]]] = {}
    for service in inventory.services:
        if not (service.app and (container := service.container)):
            continue
        folders = (*(volume.path for volume in service.volumes), *container.shares)
        mounts = [
            one for one in container.mounts if not one.read_only and any(is_within(one.source, path) for path in folders)
        ]
        known = find_known_image(container.image)
        databases = [one for one in mounts if known.role is ImageRole.DATABASE and DATABASE_FOLDER.fullmatch(one.target)]
        keys: list[tuple[object, ...]] = [(known.section, mount.source) for mount in databases]
        for key in keys or [(container.image, container.entrypoint, container.command, *mounts)] * bool(mounts):
            if (first := first_services.setdefault(key, service)).app != service.app:
                weight = Weight.DOES_NOT_WORK if databases else Weight.DOUBTFUL
                problem = f"{service.name} and {first.name} would run the same program on the same files"
                fix = "If one Compose file includes the other, add only the one that includes it"
                findings.setdefault(service.app, []).append((weight, f"{problem}. {fix}"))
    return findings


def _list_lost_jobs(app: AppSource, service: Service) -> Iterator[str]:
    timers = {timer.name for timer in app.timers}
    for job in list_scheduled_jobs(dict(service.container.labels) if service.container else {}):
        if job not in timers:
            yield f"nothing runs the job {job} from its labels. Define it as [apps.{app.name}.timers.{job}]"


def _read_variables(app: AppSource, service: Service) -> dict[str, str]:
    """Return the container's variables with the secret ones, of which messages may quote only a host."""
    secret_lines = app.secrets.get(f"{service.name}.env", "").splitlines()
    variables = dict(service.container.environment) if service.container else {}
    return variables | dict(line.partition("=")[::2] for line in secret_lines)


def _list_empty_variables(app: AppSource, service: Service) -> Iterator[str]:
    """A database or a tunnel also needs the secrets that are named after it, such as MYSQL_PASSWORD or TUNNEL_TOKEN."""
    known = find_known_image(service.container.image if service.container else "")
    prefixes = (known.role.value, *known.names) if known.role in (ImageRole.DATABASE, ImageRole.TUNNEL) else ()
    for name, value in _read_variables(app, service).items():
        is_own_secret = name.lower().partition("_")[0] in prefixes and SECRET_NAME.search(name)
        if not value and (is_own_secret or ESSENTIAL_VARIABLE.fullmatch(name)):
            yield f"{name} is empty. Set it, or delete it if the app does not need it"


def _list_lost_addresses(app: AppSource, service: Service, inventory: Inventory) -> Iterator[str]:
    """Yield a doubt for each address in the container's settings that meant its Docker host, or a network there."""
    container = service.container or Container("")
    variables = _read_variables(app, service)
    old_address = get_links(service).old_address
    settings = {name: value for name, value in variables.items() if not TUNNEL_VARIABLE.search(name)}
    settings |= {"command": " ".join(container.command), "dns": " ".join(container.network.dns_servers)}
    settings |= {"extra_hosts": " ".join(host.address for host in container.network.hosts)}
    for name, text in settings.items():
        for address in DOCKER_ADDRESS.findall(text):
            is_translated = address == DOCKER_GATEWAY and old_address
            if "/" not in address and not is_translated and not _is_at_home(address, inventory):
                yield f"{name} contains {address}, which existed only on the Docker host. Use a floating address instead"
    if old_address:
        return
    floating_addresses = {str(floating.address) for floating in inventory.configuration.addresses}
    own_address = inventory.configuration.find_address(service.address or "")
    for name, value in variables.items() if own_address else ():
        addresses = HOME_ADDRESS.findall(value) if OWN_NAME_VARIABLE.search(name) else ()
        if addresses and floating_addresses.isdisjoint(addresses):
            yield (
                f"{name} contains {addresses[0]}. If clients reached the app there, change it to "
                f"{own_address and own_address.address}"
            )
    yield from _list_calls_to_the_machine(service, " ".join(settings.values()), inventory)


def _is_at_home(address: str, inventory: Inventory) -> bool:
    with suppress(ValueError):
        return inventory.subnet is not None and IPv4Address(address) in inventory.subnet
    return False


def _list_calls_to_the_machine(service: Service, settings: str, inventory: Inventory) -> Iterator[str]:
    """Yield a doubt if the container looks for programs at `host-gateway`, and they are not known to be on its Pi."""
    for host in (host for host in get_network(service).hosts if host.address == GATEWAY):
        neighbours = inventory.services_of(service.address or "")
        if called_ports := set(map(int, re.findall(rf"{re.escape(host.name)}:(\d{{1,5}})\b", settings))):
            is_answered = called_ports <= {number for other in neighbours for number in _list_node_ports(other)} or any(
                other.app == service.app and other.container and other.container.uses_host_network for other in neighbours
            )
        else:
            is_answered = any(
                _list_node_ports(other) or (other.container and other.container.uses_host_network)
                for other in neighbours
                if other is not service
            )
        if not is_answered:
            yield f"{host.name} now points to whichever Pi runs the app. Call other apps at their floating addresses"


def _list_node_ports(service: Service) -> list[int]:
    """Return the ports that containers on the service's node reach at their gateway."""
    numbers = [port.number for port in service.ports if not port.at]
    return numbers + [ports.number for ports in get_network(service).unmanaged_ports if not ports.is_loopback]


def _list_unknown_hosts(app: AppSource, service: Service, hosts: set[tuple[str, str]], nodes: list[str]) -> Iterator[str]:
    """Yield a doubt if a variable names a container that no app has. `hosts` has the networks and names of all."""
    if service.container is None or service.container.uses_host_network:
        return
    shared_networks = sorted({network for network, _ in app.hosts if not network.startswith(f"{app.project}_")})
    known_names = {*NO_HOSTS, *nodes, *app.parts, *(name for _, name in app.hosts)}
    known_names.update(host.name for host in get_network(service).hosts)
    for variable, value in _read_variables(app, service).items():
        host = _find_called_host(variable, value)
        if not host or host in known_names or any((network, host) in hosts for network in shared_networks):
            continue
        if shared_networks:
            yield f"{variable} refers to {host}, which no app provides in {' or '.join(shared_networks)}. Add that app too"
        else:
            yield (
                f"{variable} refers to {host}, which is not a container in this app. Add it, or use a full host name "
                "or address"
            )


def _find_called_host(variable: str, value: str) -> str:
    """Return the host name without a domain that the variable tells a program to connect to, or an empty string."""
    if OWN_NAME_VARIABLE.search(variable):
        return ""
    if url := URL_VALUE.fullmatch(value):
        return url["host"] if url["port"] or not STORAGE_SCHEME.match(value) else ""
    if HOST_VARIABLE.search(variable) and (match := HOST_VALUE.fullmatch(value)):
        words = variable.lower().split("_")
        is_backend = any(word in ("db", "database") or find_known_image(word).role in BACKEND_ROLES for word in words)
        return match["host"] if match["port"] or words[-1].endswith("host") or is_backend else ""
    return ""
