"""Hands ports 80 and 443 of a Pi from the proxy of Docker's apps to the cluster's reverse proxy, and back.

Each script can be repeated after an interruption. `picluster.sites.taken_ports` explains the stamp.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache

from picluster.apps.moves.old_routes import (
    choose_machine_address,
    find_reason_to_keep_proxy,
    is_label_proxy,
    read_old_routes,
)
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.proxy_decision import ProxyDecision, find_sites_address, publishes_web_ports
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.inventory import Inventory
from picluster.core.model.service_notes import ports_stamp_path
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource
from picluster.services.old_addresses.ports import find_given_up_address

GroupMember = tuple[AppSource, DockerHost, OldProject]
"""An app that moves, with its Docker host and its project there."""

REVERSE_PROXY = "front-door"
UNIT = "haproxy.service"
STAMP = ports_stamp_path(REVERSE_PROXY)
"""The file that says that Docker has the ports. Beside it is a note for each stopped proxy, which has the container's name
after a dot, and contains its restart policy."""
PRINT_ADDRESSES = 'set -- $SSH_CONNECTION; echo "$3"; hostname -I 2>/dev/null || :'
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
START_HAPROXY = f': >"$1" && sync "$1" && systemctl start {UNIT}'
STOP_HAPROXY = f"""set -e
[ -s "$1" ] || {{ echo 'Docker has its ports' >"$1"; sync "$1"; }}
turn=0
while [ $((turn += 1)) -le 100 ] && [ -n "$(ip -oneline address show to "$2")" ]; do sleep 0.2; done
systemctl stop {UNIT}
"""
"""HAProxy answers until the sites' address has left, unless no other Pi takes that."""


def find_machine_address(host: DockerHost, inventory: Inventory) -> str:
    """Return the Docker host's IPv4 address in the Pis' network, or an empty string. Raises PiclusterError.

    For a node whose old address floats, it is that one, since the house knows no other.
    """
    if floating := find_given_up_address(inventory, host.node):
        return str(floating.address)
    addresses = host.run_script(PRINT_ADDRESSES, as_login=True).split()
    written = [str(node.address) for node in inventory.nodes if node.name == host.node and str(node.address) in addresses]
    return choose_machine_address([*written, *addresses], inventory)


def group_apps_behind_retiring_proxies(inventory: Inventory, members: Sequence[GroupMember]) -> list[set[str]]:
    """Return, for each Docker proxy that the move will stop, the apps that it serves. Raises PiclusterError.

    These apps have to move together, since their host names lead to that proxy.
    """
    on_pis = [member for member in members if _has_reverse_proxy(member[1], inventory)]
    return [decision.list_apps_behind() for _, decision in _read_proxy_decisions(inventory, on_pis) if decision.frees_ports]


class OldProxy:
    """The reverse proxies on the Docker hosts of moving apps.

    The methods return lines for the owner, and raise PiclusterError.
    """

    def __init__(self, inventory: Inventory, members: Sequence[GroupMember]) -> None:
        """Read the proxies and their routes from the members' Docker hosts."""
        self._decisions = _read_proxy_decisions(inventory, members)
        self._hosts_with_stopped_proxy: set[str] = set()
        self._hosts_with_restarted_proxy: set[str] = set()

    def describe_move(self) -> list[str]:
        """Return lines that announce whether each proxy will stop or keep its ports when the apps move to the Pis."""
        return [line for _, decision in self._decisions for line in decision.describe_move()]

    def describe_return(self) -> list[str]:
        """Return lines that announce, before an export, where Docker gets ports 80 and 443 back from the cluster's reverse
        proxy."""
        return [line for _, decision in self._decisions for line in decision.describe_return()]

    def describe_export(self) -> list[str]:
        """Return lines that say, after an export, where each site of the apps answers now."""
        return [
            line
            for host, decision in self._decisions
            for line in decision.describe_export(has_returned=host.name in self._hosts_with_restarted_proxy)
        ]

    def retire(self) -> list[str]:
        """Stop each proxy that no route needs any more, start the cluster's reverse proxy in its place, and return lines
        about that.

        Call this when the apps have stopped under Docker. A proxy that `bring_back` has restarted is stopped too. Hosts
        whose proxy ran are remembered, so that `bring_back` can undo this. Raises PiclusterError if the cluster's reverse
        proxy does not start.
        """
        lines = []
        for host, decision in self._decisions:
            if not decision.frees_ports and host.name not in self._hosts_with_restarted_proxy:
                continue
            is_running = host.name in self._hosts_with_restarted_proxy or any(proxy.is_running for proxy in decision.proxies)
            self._hosts_with_restarted_proxy.discard(host.name)
            if is_running:
                self._hosts_with_stopped_proxy.add(host.name)
            restart_policies = {
                proxy.name: proxy.restart for project in host.read_projects() for proxy in project.containers
            }
            for proxy in (proxy for proxy in decision.proxies if proxy.name in restart_policies):
                host.run_script(STOP_PROXY, STAMP, proxy.name, restart_policies[proxy.name])
            try:
                if decision.runs_haproxy:
                    host.run_script(START_HAPROXY, STAMP)
            except PiclusterError as error:
                raise PiclusterError(
                    f"the reverse proxy failed to start {error}. See picluster logs {REVERSE_PROXY}"
                ) from error
            if decision.proxies and is_running:
                lines.append(
                    f"  {decision.proxy_names} on {host.node} stays stopped, and the reverse proxy has taken over its ports"
                )
        return lines

    def bring_back(self) -> list[str]:
        """Stop the host's reverse proxy and restart Docker's proxy, if the apps need its ports. Return lines about that.

        Call this before the apps start under Docker. A proxy that `retire` has stopped is always restarted. Hosts whose
        proxy was stopped are remembered, so that `retire` can undo this. Hosts that are no nodes are skipped.
        """
        lines = []
        for host, decision in self._decisions:
            if not host.node or not (host.name in self._hosts_with_stopped_proxy or decision.needs_ports):
                continue
            was_stopped = host.name in self._hosts_with_stopped_proxy or not any(
                proxy.is_running for proxy in decision.proxies
            )
            self._hosts_with_stopped_proxy.discard(host.name)
            if was_stopped:
                self._hosts_with_restarted_proxy.add(host.name)
            if decision.runs_haproxy:
                host.run_script(STOP_HAPROXY, STAMP, find_sites_address(decision.inventory))
            for proxy in decision.proxies:
                host.run_script(START_PROXY, STAMP, proxy.name)
            if decision.proxies and was_stopped:
                lines.append(f"  {decision.proxy_names} runs on {host.node} again, and the reverse proxy skips that Pi")
        return lines


def _has_reverse_proxy(host: DockerHost, inventory: Inventory) -> bool:
    """Return whether the Docker host is a node on which the cluster's reverse proxy may run."""
    reverse_proxies = (service for service in inventory.services if service.answers_at)
    return any(node.name == host.node for reverse_proxy in reverse_proxies for node in inventory.candidates(reverse_proxy))


def _read_proxy_decisions(inventory: Inventory, members: Sequence[GroupMember]) -> list[tuple[DockerHost, ProxyDecision]]:
    """Return each of the members' Docker hosts once, with the facts that decide whether its proxy stays."""
    hosts = {host.node or host.name: host for _, host, _ in members}
    moving_by_machine: dict[str, dict[str, str]] = {machine: {} for machine in hosts}
    for app, host, project in members:
        moving_by_machine[host.node or host.name] |= {
            container.name: app.name for container in project.containers if container.part in app.parts
        }
    return [(host, _read_proxy_decision(inventory, host, moving_by_machine[machine])) for machine, host in hosts.items()]


def _read_proxy_decision(inventory: Inventory, host: DockerHost, apps_by_container: dict[str, str]) -> ProxyDecision:
    """Read a Docker host's proxies and routes, and return them as the facts that decide whether its proxy stays.

    `apps_by_container` maps the names of the containers that move to their apps. These never count as proxies.
    """
    projects = host.read_projects()
    retired_names = host.run_script(LIST_RETIRED, STAMP).split() if host.node else []
    runs_haproxy = _has_reverse_proxy(host, inventory)
    proxies = [
        container
        for project in projects
        for container in project.containers
        if container.name not in apps_by_container and (container.is_running or container.name in retired_names)
        if publishes_web_ports(container) or (is_label_proxy(container) and (container.host_network or not runs_haproxy))
    ]
    address = find_machine_address(host, inventory)
    read_files = cache(host.read_files)
    routes = read_old_routes(projects, read_files, address) if any(map(is_label_proxy, proxies)) else []
    doubt = next(filter(None, (find_reason_to_keep_proxy(proxy, read_files, address) for proxy in proxies)), "")
    return ProxyDecision(
        inventory, host.node or host.name, address, runs_haproxy, projects, routes, apps_by_container, proxies, doubt
    )
