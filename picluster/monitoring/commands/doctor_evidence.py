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
from picluster.monitoring.doctor.signs import Examination, ProbeTargets
from picluster.monitoring.remote.diagnostics import examine
from picluster.provision.commands.chosen_nodes import select_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, open_session
from picluster.provision.firewall.port_test import PortFindings, PortTest
from picluster.provision.nodes.calls import send, send_quietly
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
    inventory_path: Path, node_names: Sequence[str], scan_network: Callable[[], Network], *, quiet: bool
) -> Evidence:
    """Examine the named nodes (all if none is named) over SSH, the network and the secrets, and return the evidence. `quiet`
    hides the progress. If the secrets are unusable, no login is tried, and these nodes count as unreached.

    `scan_network` scans this machine's network. Raises PiclusterError if the inventory has errors, or no such node.
    """
    inventory, content = read_for_nodes(inventory_path)
    nodes = select_nodes(inventory, node_names)
    secrets_state = inspect_secrets(inventory_path)
    with ThreadPoolExecutor(1) as threads:
        scan = threads.submit(scan_network)
        # Secrets that others may read are not used, so no login is possible then.
        outcomes: Mapping[str, Outcome[ExaminedNode]] = {}
        ports = PortFindings()
        if not secrets_state.problem:
            with open_session(inventory_path, inventory, choose_watcher(nodes, quiet=quiet)) as session:
                outcomes = examine_nodes(session, nodes, scan.result)
                ports = probe_ports(session, [outcome.value for outcome in outcomes.values() if outcome.value])
    return Evidence(
        patients=[outcome.value for outcome in outcomes.values() if outcome.value is not None],
        inventory=inventory,
        digest=hashlib.sha256(content).hexdigest(),
        place=str(inventory_path),
        unreached={
            node.name: Unreached(secrets_state.problem) if secrets_state.problem else explain_unreached(outcomes[node.name])
            for node in nodes
            if secrets_state.problem or not outcomes[node.name].ok
        },
        network=scan.result(),
        keeping=secrets_state,
        gathered=(
            ports,
            *(part.gather(inventory_path, inventory, secrets_state) for part in load_feature_parts("evidence", Gatherer)),
        ),
    )


def probe_ports(session: Session, patients: Sequence[ExaminedNode]) -> PortFindings:
    """Test the ports between the nodes as `up` does. That needs root, and `doctor` does not ask for a password for it."""
    facts = {examined.node: examined.facts for examined in patients}
    nodes = [node for node in session.inventory.nodes if node.name in facts]
    rights = send_quietly(session.pool, nodes, HasRootWithoutPassword(), FACTS_TIMEOUT_S)
    findings = PortTest(session.pool, session.path, session.inventory).run(
        {name: facts[name] for name, outcome in rights.items() if outcome.value}
    )
    skipped = {
        examined.node: str(rights[examined.node].failure or "sudo needs a password there")
        for examined in patients
        if not rights[examined.node].value and list_active_firewalls(examined)
    }
    return replace(findings, untested={**findings.untested, **skipped})


def examine_nodes(
    session: Session, nodes: Sequence[Node], wait_for_scan: Callable[[], Network]
) -> Mapping[str, Outcome[ExaminedNode]]:
    """Examine the nodes in parallel over SSH, and return the outcomes by node name.

    `wait_for_scan` waits for the network scan that runs meanwhile. If the scan finds nodes at addresses that the inventory
    lacks, all nodes are examined again, to ask for those addresses by ARP too.
    """
    inventory = session.inventory
    targets = list_probe_targets(inventory)
    gatherers = load_feature_parts("evidence", Gatherer)
    dhcp_addresses = iter([targets.floating])

    def examine_node(node: Node, shell: Shell) -> ExaminedNode:
        asked_s = time.time()
        # The first reached node asks the DHCP server, for all.
        examination = ask_for_examination(shell, replace(targets, ranged=next(dhcp_addresses, ())))
        examined = replace(build_examined_node(node.name, examination), asked_s=asked_s)
        return replace(examined, gathered=tuple(part.look_at_node(inventory, examined, shell) for part in gatherers))

    outcomes = session.pool.run_on_each(nodes, examine_node, FACTS_TIMEOUT_S, "examining")
    first_targets = targets
    targets = list_probe_targets(inventory, wait_for_scan())
    if targets == first_targets:
        return outcomes
    first_examinations = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}

    def examine_again(node: Node, shell: Shell) -> ExaminedNode:
        """Examine a node a second time, and keep the DHCP offers from its first examination."""
        examined = examine_node(node, shell)
        return replace(examined, signs=replace(examined.signs, wishes=first_examinations[node.name].signs.wishes))

    reached = [node for node in nodes if node.name in first_examinations]
    return outcomes | session.pool.run_on_each(reached, examine_again, FACTS_TIMEOUT_S, "examining")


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
