"""Gathers the evidence for `picluster doctor` from the node on which it runs, without an inventory or a network."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from picluster.agent.system.sensors import Sensors
from picluster.core.model.inventory import Inventory
from picluster.core.system.privileges import missing_capabilities
from picluster.core.system.sudo_user import build_picluster_command
from picluster.errors import InventoryError
from picluster.failover.system.kernel_support import examine_gate
from picluster.inventory.files import read_inventory
from picluster.monitoring.doctor.evidence import (
    COPY,
    QUESTION,
    Evidence,
    ExaminedNode,
    Network,
    list_probe_targets,
    parse_examined_node,
)
from picluster.monitoring.remote import diagnostics
from picluster.provision.facts import read_facts
from picluster.provision.remote import facts
from picluster.provision.remote.node import Node


def gather_local_evidence(network: Network) -> Evidence:
    """Examine this machine as a controller would, with its own copy of the inventory if there is one."""
    try:
        inventory: Inventory | None = read_inventory(Path(COPY))
    except InventoryError:
        inventory = None
    targets = list_probe_targets(inventory, network)
    raw_facts, signs = collect_facts_and_signs({**targets, "ranged": targets["floating"]})
    node_facts = read_facts(raw_facts)
    examined_nodes = [add_local_readings(parse_examined_node(node_facts.host_name, node_facts, signs))]
    return Evidence(examined_nodes, inventory, network=network, program=shlex.join(build_picluster_command()))


def collect_facts_and_signs(targets: Mapping[str, Collection[str]]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Collect the facts and the diagnostic signs of this machine, as the two dictionaries that a controller gets. `targets`,
    from `list_probe_targets`, has the addresses to probe on the network and the shared folders to search."""
    node = Node()
    raw_facts = facts.collect_facts(node, {kind: list(names) for kind, names in asdict(QUESTION).items()})
    return raw_facts, diagnostics.collect_evidence(node, raw_facts, **targets)


def add_local_readings(examined: ExaminedNode) -> ExaminedNode:
    """Add the readings and kernel checks that the companion and the agent would report, if they do not run."""
    if not examined.sensed:
        examined = replace(examined, vitals=Sensors().read(), sensed=True)
    if examined.snapshot is not None or missing_capabilities():
        return examined
    return replace(examined, gaps=tuple(f"{gap.part}: {gap.why_not}" for gap in examine_gate() if gap.why_not))
