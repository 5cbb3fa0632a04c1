"""Hands ports 80 and 443 of a Pi from the proxy of Docker's apps to the front door, and back.

Each script can be repeated after an interruption. `picluster.sites.taken_ports` explains the stamp.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache

from picluster.apps.moves.old_routes import choose_machine_address, find_proxy_doubt, is_label_proxy, read_old_routes
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.proxy_fate import ProxyFate, find_sites_address, publishes_web_ports
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.inventory import Inventory
from picluster.core.model.service_notes import ports_stamp_path
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource

Member = tuple[AppSource, DockerHost, OldProject]

FRONT_DOOR = "front-door"
UNIT = "haproxy.service"
STAMP = ports_stamp_path(FRONT_DOOR)
"""Beside it is a note for each stopped proxy. It has the container's name after a dot, and its restart policy within."""
ADDRESSES = 'set -- $SSH_CONNECTION; echo "$3"; hostname -I 2>/dev/null || :'
LIST_RETIRED = 'for note in "$1".*; do [ ! -s "$note" ] || echo "${note#"$1".}"; done'
STOP_PROXY = """set -e
[ -s "$1.$2" ] || { echo "$3" >"$1.$2"; sync "$1.$2"; }
docker update --restart=no "$2"
docker stop "$2"
"""
START_PROXY = """set -e
[ -s "$1.$2" ] || exit 0
docker start "$2"
docker update --restart="$(cat "$1.$2")" "$2"
rm "$1.$2"
"""
OPEN_DOOR = f': >"$1" && sync "$1" && systemctl start {UNIT}'
CLOSE_DOOR = f"""set -e
[ -s "$1" ] || {{ echo 'Docker has its ports' >"$1"; sync "$1"; }}
turn=0
while [ $((turn += 1)) -le 100 ] && [ -n "$(ip -oneline address show to "$2")" ]; do sleep 0.2; done
systemctl stop {UNIT}
"""
"""HAProxy answers until the sites' address has left, unless no other Pi takes that."""


def find_machine_address(host: DockerHost, inventory: Inventory) -> str:
    """Return the machine's IPv4 address at home, or nothing. Raises PiclusterError."""
    return choose_machine_address(host.output(ADDRESSES, as_login=True).split(), inventory)


def apps_behind_retiring_proxies(inventory: Inventory, members: Sequence[Member]) -> list[set[str]]:
    """Return the apps that have to move together, since their names lead to a proxy that stops. Raises PiclusterError."""
    on_pis = [member for member in members if _has_door(member[1], inventory)]
    return [fate.list_apps_behind() for _, fate in _read_fates(inventory, on_pis) if fate.frees_ports]


class OldProxy:
    """The proxies on the machines of these apps. Its methods return lines for the owner, and raise PiclusterError."""

    def __init__(self, inventory: Inventory, members: Sequence[Member]) -> None:
        self._fates = _read_fates(inventory, members)
        self._retired: set[str] = set()
        self._returned: set[str] = set()

    def describe_move(self) -> list[str]:
        return [line for _, fate in self._fates for line in fate.describe_move()]

    def describe_return(self) -> list[str]:
        return [line for _, fate in self._fates for line in fate.describe_return()]

    def describe_export(self) -> list[str]:
        return [
            line for host, fate in self._fates for line in fate.describe_export(has_returned=host.name in self._returned)
        ]

    def retire(self) -> list[str]:
        """Stop each proxy that no route needs any more. Call it when the apps have stopped under Docker."""
        lines = []
        for host, fate in self._fates:
            if not fate.frees_ports and host.name not in self._returned:
                continue
            is_running = host.name in self._returned or any(proxy.is_running for proxy in fate.proxies)
            self._returned.discard(host.name)
            self._retired.update([host.name] if is_running else [])
            restarts = {proxy.name: proxy.restart for project in host.projects() for proxy in project.containers}
            for proxy in (proxy for proxy in fate.proxies if proxy.name in restarts):
                host.output(STOP_PROXY, STAMP, proxy.name, restarts[proxy.name])
            try:
                if fate.has_door:
                    host.output(OPEN_DOOR, STAMP)
            except PiclusterError as error:
                raise PiclusterError(f"the front door does not start {error}. See picluster logs {FRONT_DOOR}") from error
            if fate.proxies and is_running:
                lines.append(f"  {fate.names} on {host.node} is stopped for good, and the front door has its ports")
        return lines

    def bring_back(self) -> list[str]:
        """Give the ports back to Docker, if the apps need that. Call it before they start there."""
        lines = []
        for host, fate in self._fates:
            if not host.node or not (host.name in self._retired or fate.needs_ports):
                continue
            was_stopped = host.name in self._retired or not any(proxy.is_running for proxy in fate.proxies)
            self._retired.discard(host.name)
            self._returned.update([host.name] if was_stopped else [])
            if fate.has_door:
                host.output(CLOSE_DOOR, STAMP, find_sites_address(fate.inventory))
            for proxy in fate.proxies:
                host.output(START_PROXY, STAMP, proxy.name)
            if fate.proxies and was_stopped:
                lines.append(f"  {fate.names} runs on {host.node} again, and the front door leaves that Pi out")
        return lines


def _has_door(host: DockerHost, inventory: Inventory) -> bool:
    doors = (service for service in inventory.services if service.answers_at)
    return any(node.name == host.node for door in doors for node in inventory.candidates(door))


def _read_fates(inventory: Inventory, members: Sequence[Member]) -> list[tuple[DockerHost, ProxyFate]]:
    hosts = {host.node or host.name: host for _, host, _ in members}
    moving: dict[str, dict[str, str]] = {machine: {} for machine in hosts}
    for app, host, project in members:
        moving[host.node or host.name] |= {
            container.name: app.name for container in project.containers if container.part in app.parts
        }
    return [(host, _read_fate(inventory, host, moving[machine])) for machine, host in hosts.items()]


def _read_fate(inventory: Inventory, host: DockerHost, moving: dict[str, str]) -> ProxyFate:
    projects = host.projects()
    retired = host.output(LIST_RETIRED, STAMP).split() if host.node else []
    has_door = _has_door(host, inventory)
    proxies = [
        container
        for project in projects
        for container in project.containers
        if container.name not in moving and (container.is_running or container.name in retired)
        if publishes_web_ports(container) or (is_label_proxy(container) and (container.host_network or not has_door))
    ]
    address = find_machine_address(host, inventory)
    read_files = cache(host.read_files)
    routes = read_old_routes(projects, read_files, address) if any(map(is_label_proxy, proxies)) else []
    doubt = next(filter(None, (find_proxy_doubt(proxy, read_files, address) for proxy in proxies)), "")
    return ProxyFate(inventory, host.node or host.name, address, has_door, projects, routes, moving, proxies, doubt)
