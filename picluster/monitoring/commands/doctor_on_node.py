"""Gathers the evidence for `picluster doctor` from the node on which it runs, without an inventory or a network."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path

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
    build_examined_node,
    list_probe_targets,
)
from picluster.monitoring.remote.diagnostics import examine
from picluster.provision.remote.node import Node


def gather_local_evidence(network: Network) -> Evidence:
    """Examine this machine as a controller would, with its own copy of the inventory if there is one."""
    try:
        inventory: Inventory | None = read_inventory(Path(COPY))
    except InventoryError:
        inventory = None
    targets = list_probe_targets(inventory, network)
    examination = examine(Node(), QUESTION, replace(targets, ranged=targets.floating))
    examined_nodes = [_add_local_readings(build_examined_node(examination.facts.host_name, examination))]
    return Evidence(examined_nodes, inventory, network=network, program=shlex.join(build_picluster_command()))


def _add_local_readings(examined: ExaminedNode) -> ExaminedNode:
    """Add the readings and kernel checks that the companion and the agent would report, if they do not run."""
    if not examined.sensed:
        examined = replace(examined, vitals=Sensors().read(), sensed=True)
    if examined.snapshot is not None or missing_capabilities():
        return examined
    return replace(examined, gaps=tuple(f"{gap.part}: {gap.why_not}" for gap in examine_gate() if gap.why_not))
