"""Checks that nodes are reachable, have the expected host keys, run with the same inventory, and do not share one point of
failure; and that the secrets, without which nobody can log in to them, are private and have a backup."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Callable, Iterator

from picluster import __version__
from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import Code, describe_reasons
from picluster.core.model.inventory import Node
from picluster.monitoring.doctor.evidence import AGENT, AGENT_CONFIGURATION_FILES, EXECUTOR, Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import (
    Finding,
    bad,
    choose_best_snapshot,
    condition_to_finding,
    for_each_node,
    good,
    hint,
    warning,
)
from picluster.provision.secrets import BACKUP_MARKER
from picluster.provision.software.wheels import is_older, parse_release_numbers

NEW_CLUSTER_S = 7 * 86_400
"""How long a new cluster without a backup gets a hint instead of a warning."""
SHARED_DEVICES: tuple[tuple[str, Callable[[Node], str | None]], ...] = (
    ("switch", lambda node: node.switch),
    ("power strip", lambda node: node.power_strip),
)
"""Devices that several nodes may depend on."""


def check_nodes_reached(evidence: Evidence) -> Iterator[Finding]:
    """Yield a bad finding for each node to which the login failed, unless its host key was the cause. Yield a good one if a
    controller has reached all nodes."""
    for name, absence in evidence.unreached.items():
        if not absence.distrusted:
            yield bad(f"could not be checked: {absence.why}", _advise_on_unreached(evidence, name), about=name)
    if evidence.patients and not evidence.unreached and evidence.place:
        yield good(f"all {len(evidence.patients)} were reached")


def _advise_on_unreached(evidence: Evidence, name: str) -> str:
    """Blame power and cable only if neither the other nodes nor mDNS know better."""
    if evidence.unreached[name].is_offline:
        return "Connect this computer to the same network as the Pis"
    if evidence.unreached[name].has_refused:
        return ""
    snapshot = choose_best_snapshot(evidence)
    places = [
        node.endpoint.rpartition(":")[0]
        for node in (snapshot.nodes if snapshot else ())
        if node.name == name and node.uptime_s
    ]
    cluster = evidence.inventory.cluster if evidence.inventory else ""
    hosts = evidence.network.hosts if evidence.network else ()
    places += [host.address for host in hosts if host.agent and (host.agent.cluster, host.agent.node) == (cluster, name)]
    if place := next(filter(None, places), ""):
        return f"It is online: its agent responds at {place}. Check its SSH server and the route from this machine"
    return "Check its power, cable and address: picluster discover"


def check_host_keys(evidence: Evidence) -> Iterator[Finding]:
    """Yield a bad finding for each node whose host key has changed: its card was reflashed, or another machine has its
    address. Yield a good one if a controller has reached some node and no key has changed."""
    distrusted = {name: absence for name, absence in evidence.unreached.items() if absence.distrusted}
    for name, absence in distrusted.items():
        command = f"picluster forget-host {name} -i {evidence.place}"
        yield bad(absence.why, "Only if you reflashed its card", command, name)
    if evidence.place and evidence.patients and not distrusted:
        yield good("match the known keys")


@for_each_node
def check_agent(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    unit = examined.facts.units.get(AGENT)
    if examined.facts.agent is not None:
        yield _explain_silent_executor(examined, evidence) if _lacks_executor(examined) else good("runs")
    elif unit is None or unit.load == "not-found":
        yield bad("no agent is installed there", command=evidence.build_up_command())
    elif change := examined.facts.python_change:
        yield bad(f"cannot start because {change}", command=evidence.build_up_command())
    else:
        state = f"its unit is {unit.active} and {unit.enabled or 'not enabled'}"
        yield bad(
            f"is not responding: {state}",
            "Check its log",
            evidence.build_root_command("journalctl -u picluster -n 20"),
        )


def _lacks_executor(examined: ExaminedNode) -> bool:
    reports = (view.report_of(examined.node) for view in (examined.snapshot.services if examined.snapshot else ()))
    return any(report and report.find_reason(Code.NO_EXECUTOR) for report in reports)


def _explain_silent_executor(examined: ExaminedNode, evidence: Evidence) -> Finding:
    unit = examined.facts.units.get(EXECUTOR)
    if unit is None or unit.load == "not-found":
        return bad("runs, but its executor is not installed", command=evidence.build_up_command())
    observation = f"runs, but its executor is {unit.active} and does not answer"
    if unit.active == "inactive":
        return bad(observation, command=evidence.build_root_command("systemctl start picluster-executor"))
    return bad(observation, "Check its log", evidence.build_root_command("journalctl -u picluster-executor -n 20"))


def check_versions(evidence: Evidence) -> Iterator[Finding]:
    """Yield one finding: good if all running agents have the same version as picluster on this machine, else a warning that
    says which side to upgrade. Yield nothing if no agent answers."""
    nodes_by_version: dict[str, list[str]] = defaultdict(list)
    for examined in evidence.patients:
        if examined.facts.agent is not None:
            nodes_by_version[examined.facts.agent.version].append(examined.node)
    if not nodes_by_version:
        return
    versions = sorted(nodes_by_version, key=parse_release_numbers)
    listing = "; ".join(f"{version or 'unknown'} on {', '.join(nodes_by_version[version])}" for version in versions)
    if set(nodes_by_version) == {__version__}:
        yield good(f"{__version__} everywhere")
    elif newer := [version for version in versions if is_older(__version__, version)]:
        yield warning(
            f"{listing}, but this machine has the older {__version__}", f"Install picluster {newer[-1]} on this machine"
        )
    elif len(nodes_by_version) > 1:
        yield warning(f"agents of different versions: {listing}", command=_build_upgrade_command(evidence))
    else:
        yield warning(f"{listing}, but this machine has {__version__}", command=_build_upgrade_command(evidence))


def _build_upgrade_command(evidence: Evidence) -> str:
    return f"picluster upgrade {evidence.place}".rstrip()


def check_epochs(evidence: Evidence) -> Iterator[Finding]:
    """Check that all agents run with the inventory's epoch, since agents of different epochs may count different voters.
    Yield a bad finding for those ahead and one for those behind, or else a good one; nothing without an inventory or an
    answering agent."""
    epoch_by_node = {
        examined.node: examined.facts.agent.epoch for examined in evidence.patients if examined.facts.agent is not None
    }
    if not epoch_by_node or evidence.inventory is None:
        return
    inventory_epoch = evidence.inventory.configuration.epoch
    ahead = [node for node, epoch in epoch_by_node.items() if epoch > inventory_epoch]
    behind = [node for node, epoch in epoch_by_node.items() if epoch < inventory_epoch]
    if ahead:
        observation = (
            f"{' and '.join(ahead)} run with epoch {max(epoch_by_node.values())}, "
            f"but this inventory is an older copy, at epoch {inventory_epoch}"
        )
        yield bad(observation, "Use the newer copy of the inventory. See `picluster docs nodes`, Two controllers")
    if behind:
        observation = (
            f"{' and '.join(behind)} run with epoch {min(epoch_by_node.values())}, "
            f"but this inventory is at epoch {inventory_epoch}"
        )
        yield bad(observation, command=evidence.build_up_command(nodes=",".join(behind)))
    if not ahead and not behind:
        yield good(f"epoch {inventory_epoch} everywhere")


@for_each_node
def check_inventory_copy(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Warn if the node's copy of the inventory differs from this one, or its agent has not loaded the files that are there;
    else yield a good finding. Yield nothing if the agent does not answer or one of its files is missing."""
    agent_files = [examined.facts.files.get(path) for path in AGENT_CONFIGURATION_FILES]
    if examined.facts.agent is None or None in agent_files:
        return
    digests = [file.digest for file in agent_files if file is not None]
    if evidence.digest and digests[1] != evidence.digest:
        yield warning("its copy of the inventory differs from this one", command=evidence.build_up_command())
    elif examined.facts.agent.configuration != hashlib.sha256("".join(digests).encode()).hexdigest():
        command = evidence.build_root_command("picluster reload")
        yield warning("its agent runs with outdated files", "Reload them, and check for errors", command)
    else:
        yield good("runs with this inventory")


def check_addresses_held(evidence: Evidence) -> Iterator[Finding]:
    """Check that each floating address has a holder and lies in the nodes' network, and report unfit nodes.

    The check uses the view of the agent that sees the most living voters.
    """
    snapshot = choose_best_snapshot(evidence)
    if snapshot is None or not snapshot.addresses:
        return
    no_majority = list_conditions_of_kind(snapshot, ConditionKind.NO_MAJORITY)
    vacant = {condition.subject for condition in list_conditions_of_kind(snapshot, ConditionKind.ADDRESS_VACANT)}
    for floating in (floating for floating in snapshot.addresses if floating.name in vacant):
        text = f"{floating.name} ({floating.address}) has no holder"
        if no_majority:
            yield condition_to_finding(no_majority[0], evidence, f"{text}: no majority of the voters is alive")
        else:
            yield bad(f"{text}: no candidate has taken it", "See the agents' logs", _build_logs_command(evidence))
    if not vacant:
        yield good(", ".join(f"{floating.name} is held by {floating.holder}" for floating in snapshot.addresses))
    yield from (
        condition_to_finding(condition, evidence)
        for condition in list_conditions_of_kind(snapshot, ConditionKind.ADDRESS_OUTSIDE)
    )
    for condition in list_conditions_of_kind(snapshot, ConditionKind.NODE_UNFIT):
        reason = describe_reasons(condition.reasons) or "its agent gives no reason"
        yield warning(f"cannot hold an address: {reason}", "See its log", _build_logs_command(evidence), condition.subject)


def _build_logs_command(evidence: Evidence) -> str:
    return f"picluster logs -i {evidence.place}" if evidence.place else "journalctl -u picluster"


def check_shared_devices(evidence: Evidence) -> Iterator[Finding]:
    """Warn of each switch or power strip in the inventory that several voters share, and whose failure would take the
    majority away. If there is none, yield a good finding, or nothing if no voter names such a device."""
    if evidence.inventory is None:
        return
    configuration = evidence.inventory.configuration
    voters = [node for node in evidence.inventory.nodes if node.name in configuration.voters]
    voters_by_device: dict[str, list[str]] = defaultdict(list)
    for device, device_name_of in SHARED_DEVICES:
        for node in voters:
            if device_name_of(node):
                voters_by_device[f"the {device} {device_name_of(node)}"].append(node.name)
    critical_devices = {
        device: node_names
        for device, node_names in voters_by_device.items()
        if len(node_names) > 1 and not configuration.has_quorum({*configuration.voters} - {*node_names})
    }
    for device, node_names in critical_devices.items():
        observation = (
            f"{', '.join(node_names)} depend on {device}: if it fails, quorum is lost and all floating addresses go down"
        )
        yield warning(observation, f"Connect {node_names[-1]} to a different one, or add a voter that does not depend on it")
    if voters_by_device and not critical_devices:
        yield good("no single switch or power strip can break quorum")


def check_secrets_private(evidence: Evidence) -> Iterator[Finding]:
    """Yield a bad finding if the secrets could not be opened or others can read them, else a good one. Yield nothing if they
    were not inspected, as on a node."""
    if evidence.keeping is None:
        return
    if evidence.keeping.problem:
        yield bad(evidence.keeping.problem)
    else:
        yield good("only their owner can read them")


def check_secrets_backup(evidence: Evidence) -> Iterator[Finding]:
    """Warn unless the secrets have a backup that is newer than their last change, which is a good finding. A new cluster
    without a backup only gets a hint. Yield nothing if the secrets are unusable or were not inspected.

    picluster cannot see a backup, so the suggested command that makes one also updates `BACKUP_MARKER`.
    """
    secrets_state = evidence.keeping
    if secrets_state is None or secrets_state.problem:
        return
    if secrets_state.copied_s is not None and secrets_state.copied_s >= secrets_state.changed_s:
        yield good("have a backup newer than their last change")
        return
    is_new = secrets_state.copied_s is None and secrets_state.looked_s - secrets_state.changed_s < NEW_CLUSTER_S
    observation = (
        f"{secrets_state.newest} has changed since the last backup"
        if secrets_state.copied_s is not None
        else "no backup has been recorded"
    )
    fix = "Save an encrypted copy elsewhere; the command also records the backup"
    directory = secrets_state.directory
    command = f"tar -cz {directory} | gpg -c >/media/stick/secrets.tgz.gpg && touch {directory}/{BACKUP_MARKER}"
    yield (
        hint("the keys for your Pis have no backup yet: the cluster is new", fix, command)
        if is_new
        else warning(observation, fix, command)
    )
