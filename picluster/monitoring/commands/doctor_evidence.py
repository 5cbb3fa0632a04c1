"""Gathers the evidence for `picluster doctor` from a whole cluster: all nodes in parallel, while the network is scanned."""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.model.inventory import Node
from picluster.core.model.serialization import from_plain
from picluster.errors import OfflineError, PiclusterError, ProvisionError, TrustError
from picluster.features import load_feature_parts
from picluster.inventory.files import read_for_nodes
from picluster.monitoring.doctor.evidence import (
    QUESTION,
    Evidence,
    ExaminedNode,
    Gatherer,
    Network,
    SecretsState,
    Unreached,
    build_examined_node,
    hash_question,
    list_probe_targets,
)
from picluster.monitoring.doctor.network_checks import list_active_firewalls
from picluster.monitoring.doctor.signs import DhcpProbe, Examination, ProbeTargets
from picluster.monitoring.remote.diagnostics import collect_dhcp_probes, examine, start_dhcp_probes
from picluster.provision.commands.chosen_nodes import select_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, open_session
from picluster.provision.firewall.port_test import PortFindings, PortTest
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S
from picluster.provision.nodes.pool import Outcome
from picluster.provision.nodes.requests import CommandRequest, Reply, SoftwareRequest, call
from picluster.provision.nodes.shell import Shell
from picluster.provision.secrets import BACKUP_MARKER, list_secret_files, locate_secrets, open_secrets


class InspectNode(SoftwareRequest[Examination | None]):
    """Has the installed picluster examine the node. It answers only if it would ask for the same facts as the controller."""

    targets: ProbeTargets

    def arguments(self) -> tuple[str, ...]:
        addresses = {"addresses": self.targets.addresses, "floating": self.targets.floating, "ranged": self.targets.ranged}
        return ("examine", json.dumps({"question": hash_question(), **addresses}, separators=(",", ":")))

    def read(self, reply: Reply) -> Examination | None:
        with suppress(TypeError, ValueError):
            return None if reply.code else from_plain(Examination, reply.result)
        return None


class HasRootWithoutPassword(CommandRequest[bool]):
    def command(self) -> str:
        return "id -u | grep -qx 0 || sudo -n true"

    def read(self, reply: Reply) -> bool:
        return reply.code == 0


def gather_cluster_evidence(
    inventory_path: Path,
    node_names: Sequence[str],
    scan_network: Callable[[], Network],
    *,
    quiet: bool,
    show_early: Callable[[Evidence], None],
) -> Evidence:
    """Examine the named nodes (all if none is named) over SSH, the network and the secrets, and return the evidence. `quiet`
    hides the progress. If the secrets are unusable, no login is tried, and these nodes count as unreached.

    `scan_network` scans this machine's network. `show_early` gets all other evidence while the DHCP server is awaited.
    Raises PiclusterError if the inventory has errors, or no such node.
    """
    with ThreadPoolExecutor() as threads:
        inventory, content = read_for_nodes(inventory_path)
        nodes = select_nodes(inventory, node_names)
        secrets_state = inspect_secrets(inventory_path)
        scan = threads.submit(scan_network)
        parts = load_feature_parts("evidence", Gatherer)
        gathering = [threads.submit(part.gather, inventory_path, inventory, secrets_state) for part in parts]

        def assemble(outcomes: Mapping[str, Outcome[ExaminedNode]], ports: PortFindings) -> Evidence:
            problem = secrets_state.problem
            return Evidence(
                patients=[outcome.value for outcome in outcomes.values() if outcome.value is not None],
                inventory=inventory,
                digest=hashlib.sha256(content).hexdigest(),
                place=str(inventory_path),
                unreached={
                    node.name: Unreached(problem) if problem else explain_unreached(outcomes[node.name])
                    for node in nodes
                    if problem or not outcomes[node.name].ok
                },
                network=scan.result(),
                keeping=secrets_state,
                gathered=(ports, *(part.result() for part in gathering)),
            )

        if secrets_state.problem:  # secrets that others may read are not used, so no login is possible
            return assemble({}, PortFindings())
        with open_session(inventory_path, inventory, choose_watcher(nodes, quiet=quiet)) as session:
            examiner = NodeExaminer(session)
            outcomes = examiner.examine_nodes(nodes, scan.result)
            ports = examiner.probe_ports([outcome.value for outcome in outcomes.values() if outcome.value])
            if node := examiner.dhcp_node:
                early_evidence = assemble(outcomes, ports)
                session.watcher.clear_display()
                show_early(early_evidence)
                outcomes[node.name] = examiner.add_dhcp_probes(node, outcomes[node.name])
        return assemble(outcomes, ports)


class NodeExaminer:
    """Where sudo needs no password, one program on each node answers all questions. Elsewhere the installed software
    answers what it can, since `doctor` does not ask for a password for the rest."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._targets = list_probe_targets(session.inventory)
        self._dhcp_addresses = iter([self._targets.floating])
        self._gatherers = load_feature_parts("evidence", Gatherer)
        self._has_root: dict[str, bool] = {}
        self.dhcp_node: Node | None = None
        """The node that waits for the DHCP server in the background."""

    def examine_nodes(self, nodes: Sequence[Node], wait_for_scan: Callable[[], Network]) -> dict[str, Outcome[ExaminedNode]]:
        """Examine the nodes in parallel over SSH, and return the outcomes by node name.

        `wait_for_scan` waits for the network scan that runs meanwhile. If the scan finds nodes at addresses that the
        inventory lacks, all nodes are examined again, to ask for those addresses by ARP too.
        """
        pool = self._session.pool
        outcomes = pool.run_on_each(nodes, self._examine_node, FACTS_TIMEOUT_S, "examining")
        first_targets = self._targets
        self._targets = list_probe_targets(self._session.inventory, wait_for_scan())
        if self._targets == first_targets:
            return outcomes
        first = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}

        def examine_again(node: Node, shell: Shell) -> ExaminedNode:
            return _with_dhcp_probes(self._examine_node(node, shell), first[node.name].signs.wishes)

        reached = [node for node in nodes if node.name in first]
        return outcomes | pool.run_on_each(reached, examine_again, FACTS_TIMEOUT_S, "examining")

    def probe_ports(self, patients: Sequence[ExaminedNode]) -> PortFindings:
        """Test the ports between the nodes as `up` does. That needs root."""
        session = self._session
        facts = {examined.node: examined.facts for examined in patients if self._has_root[examined.node]}
        findings = PortTest(session.pool, session.path, session.inventory).run(facts)
        skipped = (examined.node for examined in patients if examined.node not in facts and list_active_firewalls(examined))
        return replace(findings, untested={**findings.untested, **dict.fromkeys(skipped, "sudo needs a password there")})

    def add_dhcp_probes(self, node: Node, outcome: Outcome[ExaminedNode]) -> Outcome[ExaminedNode]:
        if (examined := outcome.value) is None:
            return outcome

        def collect(_node: Node, shell: Shell) -> ExaminedNode:
            return _with_dhcp_probes(examined, send(shell, call(collect_dhcp_probes)))

        ended = self._session.pool.run_on_each([node], collect, FACTS_TIMEOUT_S, "waiting for the DHCP server")[node.name]
        return replace(ended, value=ended.value or examined)

    def _examine_node(self, node: Node, shell: Shell) -> ExaminedNode:
        self._has_root[node.name] = send(shell, HasRootWithoutPassword())
        ranged = next(self._dhcp_addresses, ())  # the first reached node asks the DHCP server, for all
        if self._has_root[node.name] and ranged:
            send(shell, call(start_dhcp_probes, ranged))
            self.dhcp_node = node
        asked_s = time.time()
        if self._has_root[node.name]:
            examination = send(shell, call(examine, QUESTION, self._targets))
        else:
            examination = ask_for_examination(shell, replace(self._targets, ranged=ranged))
        examined = replace(build_examined_node(node.name, examination), asked_s=asked_s)
        inventory = self._session.inventory
        return replace(examined, gathered=tuple(part.look_at_node(inventory, examined, shell) for part in self._gatherers))


def _with_dhcp_probes(examined: ExaminedNode, probes: tuple[DhcpProbe, ...] | None) -> ExaminedNode:
    return replace(examined, signs=replace(examined.signs, wishes=probes))


def ask_for_examination(shell: Shell, targets: ProbeTargets) -> Examination:
    return send(shell, replace(call(examine, QUESTION, targets), inspection=InspectNode(targets)))


def explain_unreached(outcome: Outcome[ExaminedNode]) -> Unreached:
    failure = outcome.failure
    return Unreached(
        str(failure),
        distrusted=isinstance(failure, TrustError),
        is_offline=isinstance(failure, OfflineError),
        has_refused=type(failure) is ProvisionError,
    )


def inspect_secrets(path: Path) -> SecretsState:
    """Return the state of the inventory's secrets: whether they are usable, and when they were changed and backed up."""
    directory = locate_secrets(path)
    try:
        open_secrets(path)
    except PiclusterError as error:
        return SecretsState(str(directory), str(error))
    files = list_secret_files(directory)
    changed_s, newest = max((file.stat().st_mtime, str(file.relative_to(directory))) for file in files)
    backup_marker = directory / BACKUP_MARKER
    copied_s = backup_marker.stat().st_mtime if backup_marker.exists() else None
    return SecretsState(str(directory), "", newest, changed_s, copied_s, time.time())
