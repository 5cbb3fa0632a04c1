"""Hands an address from a machine to the cluster, and back.

    Pi: old       →  Pi: new and old, on trial  →  Pi: new and old  →  the agents hold old  →  Pi: new
    Pi: new       →  Pi: new and old  →  the agents let go  →  Pi: old and new, on trial  →  Pi: old

In each of these states somebody answers at the old address, and `up` continues from there.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Address
from typing import TypeVar

from picluster.agent.clients.waiting import Wait
from picluster.apps.links.tasks import describe_closed_ports
from picluster.controller.cluster.config_push import ConfigPusher, PushedFiles
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.commands.up_run import UpRun
from picluster.controller.old_addresses.edits import add_floating, remove_floating, set_sites
from picluster.controller.plan.commands.local_copy import guard_push
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.report import Report
from picluster.core.console.dialogue import show_lines, show_progress
from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.core.system.files import replace_file_without_backup
from picluster.core.system.network.tcp_check import find_listening_hosts, probe_host_by_tcp
from picluster.errors import AccessError, LoginError, NotStartedError, PiclusterError, TrustError
from picluster.inventory import load
from picluster.inventory.files import read_document, read_for_nodes, read_inventory
from picluster.inventory.loader import load_for_nodes
from picluster.provision.commands.ssh_session import Session, identify_controller
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import ask_facts
from picluster.provision.nodes.shell import Shell
from picluster.services.links.peers import get_links
from picluster.services.old_addresses.ports import DISCARD_PORT, find_owner, list_passed_ports
from picluster.services.old_addresses.record import TRIAL_S
from picluster.services.old_addresses.requests import ChangeOwnAddress, GetLoginAddress
from picluster.services.old_addresses.section import WEB_PORTS
from picluster.sites.taken_ports import find_rivals

Value = TypeVar("Value")
ANSWER_S = 70.0
LOGIN_S = TRIAL_S / 2
KNOCK_S = 2.0
RETURN_S = 20.0
"""How long a port may take to answer again after the Pis have the new inventory."""


class Handover:
    """The methods edit the inventory file, apply it without a question, and raise PiclusterError."""

    def __init__(self, session: Session, up_run: UpRun | None = None, installed: InstalledServices | None = None) -> None:
        """With `installed`, the nodes keep these settings in place of the owner's edits."""
        self._session = session
        self._installed = installed or InstalledServices()
        self._up_run = up_run or UpRun(session, UpSettings(installed=self._installed))

    def require_applied_inventory(self) -> None:
        if self._up_run.has_unapplied_edits():
            raise PiclusterError(f"{self._session.path} has unapplied changes. Apply them first: picluster up")

    def check(self, node: Node) -> tuple[str, ...]:
        """Return warnings about the change to the node's `new_address`. Raises PiclusterError if it cannot work."""
        return self._ask(node, "check", str(node.address), str(node.new_address))

    def take_from_node(self, node: Node, new_apps: Collection[str] = ()) -> Report:
        """Give the node its `new_address`, and let its present one float.

        Copies begin anew then, so the successors of the `new_apps` are waited for again.
        """
        old = str(node.address)
        warnings = self.check(node)
        ports = self._list_answering_ports(old, node)
        self._say(f"giving {node.name} the address {node.new_address}")
        renumbered = replace(node, address=node.new_address)
        self._try_address(node, renumbered, "try", old, str(node.new_address))
        leads_to_sites = self._has_free_web_ports(old, renumbered)
        inventory = self._edit(
            lambda text, inventory: add_floating(text, inventory, old, node, leads_to_sites=leads_to_sites)
        )
        self._push([other for other in inventory.nodes if other.name != node.name])
        report = self._apply(new_apps)
        success = f"✓ {old} now floats, so devices can keep using it. {node.name} is now at {node.new_address}"
        return self._conclude(replace(report, warnings=(*report.warnings, *warnings)), old, ports, success)

    def take_from_absent_machine(self, address: str) -> Report:
        if probe_host_by_tcp(IPv4Address(address), DISCARD_PORT, KNOCK_S):
            raise PiclusterError(f"a machine still responds at {address}. Turn it off or give it another address")
        has_sites = self._has_free_web_ports(address, None)
        inventory = self._edit(
            lambda text, inventory: add_floating(text, inventory, address, None, leads_to_sites=has_sites)
        )
        ports = [
            ports.numbers[0]
            for ports in list_passed_ports(inventory)
            if (ports.old_address, ports.protocol) == (address, "tcp") and _is_listening(ports.new_address, ports.numbers[0])
        ]
        return self._conclude(self._apply(), address, ports, f"✓ {address} now floats, so devices can keep using it")

    def finish(self, floating: FloatingAddress) -> Report:
        """Finish an interrupted handover, and give ports 80 and 443 to the sites if the old Pi has freed them since."""
        leads_to_sites = self._has_free_web_ports(str(floating.address), self._session.inventory.node(floating.was))
        self._edit(lambda text, _: set_sites(text, floating.name, leads_to_sites=leads_to_sites))
        return self._conclude(self._apply(), str(floating.address), (), f"✓ {floating.address} floats")

    def give_back(self, floating: FloatingAddress) -> Report:
        """End the floating. If the address was a node's, it becomes that node's own again."""
        old = str(floating.address)
        node = self._session.inventory.node(floating.was)
        if node is None:
            self._edit(lambda text, inventory: remove_floating(text, inventory, floating))
            return self._conclude(self._apply(), old, (), f"✓ the Pis no longer respond at {old}")
        ports = self._list_answering_ports(old, node)
        lines = self._return(node, floating)
        return self._conclude(self._apply(), old, ports, *lines)

    def give_back_alone(self, floating: FloatingAddress) -> None:
        """Do so as a step of another command: nothing else is installed, and other Pis may be off or reset."""
        [node] = (node for node in self._session.inventory.nodes if node.name == floating.was)
        guard_push(self._session, self._build_files_without(floating).text, self._session.inventory.nodes)
        show_lines(*self._return(node, floating))

    def finish_return(self, node: Node) -> list[str]:
        """Make the address that the node has in the inventory its main one. Returns lines for the owner."""
        old = str(node.address)
        notes = self._try_address(node, node, "return", old)
        success = f"✓ {node.name} has {old} again"
        if notes:
            return [success, *(f"  {node.name}: {note}" for note in notes)]
        return [f"{success}. If the address came from DHCP, the router must assign it again at the next boot"]

    def find_node_at(self, address: str) -> Node | None:
        """Ask the nodes who has the address. Raises PiclusterError if one that might have it does not answer."""
        nodes = self._session.inventory.nodes
        if owner := find_owner(self._session.inventory, address):
            return owner
        for node in (node for node in nodes if node.address is None):
            links = self._run_on(node, lambda shell: ask_facts(shell, FactsQuery())).interfaces
            if any(own.startswith(f"{address}/") for link in links for own in link.addresses):
                return node
        return None

    def _return(self, node: Node, floating: FloatingAddress) -> list[str]:
        inventory = self._share(node, floating)
        others = self._push([other for other in inventory.nodes if other.name != node.name])
        failures = self._up_run.apply_network_part([node.name, *others])
        if node.name in failures:
            raise PiclusterError(f"{node.name} did not get {floating.address} back: {failures[node.name]}")
        return self.finish_return(replace(node, address=floating.address))

    def _share(self, node: Node, floating: FloatingAddress) -> Inventory:
        """Let the node answer at its old address beside the holder. Only then the inventory ends the floating."""
        self._say(f"giving {floating.address} back to {node.name}")
        self._ask(node, "recall", str(floating.address))
        files = self._build_files_without(floating)
        outcome = ConfigPusher(self._session.pool, identify_controller()).push_files(files, [node], "inventory")[node.name]
        if outcome.failure:
            raise PiclusterError(f"{node.name}: {outcome.failure}")
        self._ask(node, "share", str(floating.address))
        return self._edit(lambda text, inventory: remove_floating(text, inventory, floating))

    def _build_files_without(self, floating: FloatingAddress) -> PushedFiles:
        path = self._session.path
        text = remove_floating(read_document(path).text, read_inventory(path), floating)
        return PushedFiles(
            *self._installed.merge_into(*load_for_nodes(text, str(path))), self._session.secrets.read_cluster_key()
        )

    def _say(self, text: str) -> None:
        self._session.watcher.clear_display()
        show_progress(text)

    def _run_on(self, node: Node, task: Callable[[Shell], Value]) -> Value:
        outcome = self._session.pool.run_on_each([node], lambda _, shell: task(shell), ANSWER_S, quietly=True)[node.name]
        if outcome.failure is not None:
            kind = type(outcome.failure) if isinstance(outcome.failure, AccessError) else PiclusterError
            raise kind(f"{node.name}: {outcome.failure}")
        assert outcome.value is not None
        return outcome.value

    def _ask(self, node: Node, *words: str) -> tuple[str, ...]:
        return self._run_on(node, lambda shell: send(shell, ChangeOwnAddress(words)))

    def _try_address(self, node: Node, renumbered: Node, *words: str) -> tuple[str, ...]:
        """Begin a trial by these words, and keep it if a login at the address of `renumbered` works."""
        try:
            self._ask(node, *words)
        except AccessError as error:  # the change may break this connection, but only once it has begun
            if isinstance(error, (LoginError, NotStartedError, TrustError)):
                raise
        self._log_in_at_new_address(renumbered)
        return self._ask(renumbered, "keep")

    def _log_in_at_new_address(self, node: Node) -> None:
        """A login finds a node by mDNS too, so the node is asked at which address it was reached."""
        for _ in Wait(LOGIN_S, time.sleep):
            self._session.pool.disconnect(node.name)
            with suppress(AccessError):
                if self._run_on(node, lambda shell: send(shell, GetLoginAddress())) == str(node.address):
                    return
        raise PiclusterError(
            f"this machine cannot log in to {node.name} at {node.address}, so that Pi reverts the change. "
            f"Check for a firewall, or for ListenAddress in its sshd_config"
        )

    def _has_free_web_ports(self, address: str, node: Node | None) -> bool:
        """Tell whether the old machine has served sites, and has no program of its own at their ports any more."""
        inventory = read_inventory(self._session.path)
        if not any(service.answers_at for service in inventory.services):
            return False
        if node is None:
            return any(service.sites and get_links(service).old_address == address for service in inventory.services)
        question = FactsQuery(ports=tuple(map(str, WEB_PORTS)))
        return not find_rivals(self._run_on(node, lambda shell: ask_facts(shell, question)).listeners, inventory)

    def _edit(self, change: Callable[[str, Inventory], str]) -> Inventory:
        path = self._session.path
        document = read_document(path)
        text = change(document.text, load(document.text, str(path)))
        inventory = load(text, str(path))
        replace_file_without_backup(path, document.encode(text))
        return inventory

    def _push(self, nodes: Collection[Node]) -> list[str]:
        """Give these agents the inventory, and return the nodes that have it now. The next `up` reaches the others."""
        inventory, text = self._installed.merge_into(*read_for_nodes(self._session.path))
        files = PushedFiles(inventory, text, self._session.secrets.read_cluster_key())
        outcomes = ConfigPusher(self._session.pool, identify_controller()).push_files(files, nodes, "inventory")
        return [name for name, outcome in outcomes.items() if outcome.value and outcome.value.set_up]

    def _apply(self, new_apps: Collection[str] = ()) -> Report:
        return self._up_run.apply_after_moves(new_apps)

    def _list_answering_ports(self, address: str, node: Node) -> list[int]:
        passed = (ports for ports in list_passed_ports(read_inventory(self._session.path)) if ports.old_address == address)
        numbers = {node.access.port, *WEB_PORTS, *(ports.numbers[0] for ports in passed if ports.protocol == "tcp")}
        return [number for number in sorted(numbers) if _is_listening(address, number)]

    def _conclude(self, report: Report, address: str, ports: Collection[int], *success: str) -> Report:
        """Add the line of success if nothing has failed, and a client gets through to these ports of the address."""
        silent = list(ports)
        for _ in Wait(RETURN_S, time.sleep):
            if not (silent := [port for port in silent if not _is_listening(address, port)]):
                break
        troubles = (*report.troubles, *(f"port {port} of {address} is not reachable from this machine" for port in silent))
        closed = describe_closed_ports(read_inventory(self._session.path), address)
        return replace(report, troubles=troubles, updates=(*report.updates, *(() if troubles else success), *closed))


def _is_listening(address: str, port: int) -> bool:
    return bool(find_listening_hosts([address], port, KNOCK_S))
