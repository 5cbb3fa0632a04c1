"""Looks at the Docker of a node from which apps have moved in, for `picluster doctor`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import field
from pathlib import Path
from typing import TYPE_CHECKING, cast

from picluster.apps.links.system.own_files import read_own_files
from picluster.apps.links.tasks import OwnFile
from picluster.apps.moves.old_firewall import LIST_RULES, OldFirewall, map_targets
from picluster.apps.moves.projects import OldProject
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.monitoring.doctor.evidence import ExaminedNode, Gatherer, SecretsState
from picluster.provision.nodes.shell import Shell
from picluster.services.links.peers import get_links
from picluster.services.old_addresses.packet_rules import TABLE
from picluster.services.old_addresses.ports import find_given_up_address, list_old_addresses, list_passed_ports
from picluster.services.old_addresses.section import get_old_addresses
from picluster.services.orders.mark_storage import collect_marks

if TYPE_CHECKING:  # it loads paramiko
    from picluster.apps.moves.system.docker_host import DockerHost
    from picluster.provision.ssh.shell import SshShell

LIST_CLIENTS = f"PATH=$PATH:/usr/sbin; nft --numeric list set {TABLE} clients 2>/dev/null || :"


@frozen_dataclass
class OldSide:
    """What a node's Docker still has of the apps that the Pis run."""

    running: tuple[str, ...] = ()
    startable: tuple[str, ...] = ()
    """The stopped containers that nothing keeps from starting."""
    lines: tuple[tuple[str, str], ...] = ()
    """A sentence and an advice for each line that would start an app, or overwrite its dump."""
    failure: str = ""
    clients: tuple[str, ...] = field(default=(), compare=False)
    """The devices that have used a moved app at this node's own address within a day, each as `ADDRESS at port N`."""
    bypassed: tuple[str, ...] = field(default=(), compare=False)
    """The ports that this node's firewall guards, and that its old address forwards without a list of senders."""


@frozen_dataclass
class OwnFiles:
    files: tuple[OwnFile, ...]


def look_at_own_files(path: Path, inventory: Inventory, _secrets: SecretsState) -> OwnFiles | None:
    has_old_address = any(get_links(service).old_address for service in inventory.services)
    return OwnFiles(tuple(read_own_files(path, inventory))) if has_old_address else None


def parse_clients(listing: str) -> tuple[str, ...]:
    """`listing` is what `nft` prints for the set of clients."""
    return tuple(f"{address} at port {port}" for address, port in re.findall(r"(\d+(?:\.\d+){3}) \. (\d+)", listing))


def look_at_old_side(inventory: Inventory, examined: ExaminedNode, shell: Shell) -> OldSide | None:
    """Return None if no app has moved in, or the node has no Docker."""
    marks = collect_marks(examined.snapshot) if examined.snapshot else {}
    moved = [app for name, app in apps_of(inventory).items() if name in marks and marks[name].place.admits_start]
    if not moved:
        return None
    from picluster.apps.migrations import list_silent_stops  # noqa: PLC0415  most runs end above
    from picluster.apps.moves.leftover_lines import Harm, find_leftover_lines  # noqa: PLC0415  as above
    from picluster.apps.moves.system.node_host import NodeHost  # noqa: PLC0415  as above
    from picluster.apps.moves.system.old_scripts import read_host_files  # noqa: PLC0415  as above

    host = NodeHost(examined.node, lambda: cast("SshShell", shell))
    try:
        clients = parse_clients(host.run_script(LIST_CLIENTS))
        if not host.run_script("[ ! -S /run/docker.sock ] || command -v docker || :"):
            return OldSide(clients=clients) if clients else None
        projects = host.read_projects()
        bypassed = _find_bypassed_ports(inventory, examined, host, projects)
        apps = {
            app.name: one.select_parts(app.parts) for app in moved for one in projects if one.name in (app.name, app.project)
        }
        files = read_host_files(host)
    except PiclusterError as error:
        return OldSide(failure=str(error))
    containers = [container for project in apps.values() for container in project.containers]
    lines = [
        (one.describe(), one.advise())
        for one in find_leftover_lines(files, apps, projects)
        if one.is_certain and one.harm in (Harm.STARTS, Harm.OVERWRITES)
    ]
    lines += [
        (f"{place} ends the script without a message, so the rest of it never runs", "Delete that line")
        for place in list_silent_stops(files)
    ]
    return OldSide(
        tuple(container.name for container in containers if container.is_running),
        tuple(container.name for container in containers if container.can_be_blocked and not container.is_running),
        tuple(lines),
        clients=clients,
        bypassed=bypassed,
    )


def find_unlisted_address(inventory: Inventory, examined: ExaminedNode) -> str:
    """Return the node's old address if the inventory has no section for it."""
    given_up = find_given_up_address(inventory, examined.node)
    own = [str(given_up.address)] if given_up else examined.addresses
    unlisted = set(list_old_addresses(inventory)) - set(get_old_addresses(inventory).addresses)
    return min(unlisted.intersection(own), default="")


def _find_bypassed_ports(
    inventory: Inventory, examined: ExaminedNode, host: DockerHost, projects: Sequence[OldProject]
) -> tuple[str, ...]:
    address = find_unlisted_address(inventory, examined)
    passed = [ports for ports in list_passed_ports(inventory) if ports.old_address == address]
    if not passed:
        return ()
    firewall = OldFirewall(host.run_script(LIST_RULES))
    return tuple(key for key, target in map_targets(passed, projects).items() if firewall.list_limits(target))


PART = Gatherer(look_at_own_files, look_at_old_side)
