"""Find problems on the nodes and in the network, and show how to fix them.

    picluster doctor                   all nodes, their network, and the secrets on this machine
    picluster doctor pi2 -i home       one node of the cluster home
    picluster doctor --all             also list the checks that passed
    sudo picluster doctor              on a Pi without an inventory: that Pi alone, even without a network

It changes nothing. docs/help/doctor.md lists all checks.

Exit code 0: no problems; 1: warnings; 2: faults.
"""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
from dataclasses import asdict, replace
from pathlib import Path

from picluster.agent.system.sensors import Sensors
from picluster.core.model.inventory import Inventory
from picluster.core.system.privileges import missing_capabilities
from picluster.core.system.sudo_user import program
from picluster.core.vitals import Verdict
from picluster.discovery.commands.network_scan import NetworkScan
from picluster.errors import InventoryError
from picluster.failover.system.kernel_support import examine_gate
from picluster.inventory.commands.inventory_option import ENVIRONMENT, add_inventory_option, find_inventory, inventories
from picluster.inventory.files import read_inventory
from picluster.monitoring.doctor import text
from picluster.monitoring.doctor.checks import examine
from picluster.monitoring.doctor.evidence import COPY, QUESTION, Evidence, ExaminedNode, Network, asked_about, read_examined
from picluster.provision.facts import read_facts
from picluster.provision.remote import diagnostics, facts
from picluster.provision.remote.node import Node

LISTENING_S = 3.0
"""How long to listen for mDNS: machines answer a question within half a second."""
COLOURS = {Verdict.BAD: 31, Verdict.WARNING: 33, Verdict.GOOD: 32, Verdict.UNKNOWN: 2}
"""The colours of findings (ECMA-48 SGR)."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", nargs="*", metavar="NODE", help="only these (default: all)")
    add_inventory_option(parser)
    parser.add_argument("--all", action="store_true", help="also list the checks that passed")
    parser.add_argument("--json", action="store_true", help="print everything as JSON")


def run(arguments: argparse.Namespace) -> int:
    path = place(arguments)
    if path is None:
        evidence = of_this_machine(around())
    else:
        from picluster.monitoring.commands.doctor_evidence import of_the_cluster  # noqa: PLC0415  SSH is loaded only if needed

        evidence = of_the_cluster(path, arguments.nodes, around, quiet=arguments.json)
    diagnoses = examine(evidence)
    if arguments.json:
        print(json.dumps(text.as_json(diagnoses), indent=2))
    else:
        print("\n".join(text.lines(diagnoses, painted, everything=arguments.all)))
    return text.exit_code(diagnoses)


def place(arguments: argparse.Namespace) -> Path | None:
    """The inventory to use; None if none is named, and none is here."""
    nobody_said = arguments.inventory is None and not arguments.nodes and not os.environ.get(ENVIRONMENT)
    return None if nobody_said and not inventories() else find_inventory(arguments.inventory)


def around() -> Network:
    """What this machine finds on its network."""
    look = NetworkScan(LISTENING_S).look()
    return Network(look.hosts, look.ears, look.open_doors, look.failure)


def of_this_machine(network: Network) -> Evidence:
    """Examine this machine as a controller would, with its own copy of the inventory if there is one."""
    try:
        inventory: Inventory | None = read_inventory(Path(COPY))
    except InventoryError:
        inventory = None
    node = Node()
    told = facts.look(node, {kind: list(names) for kind, names in asdict(QUESTION).items()})
    about = asked_about(inventory, network)
    signs = diagnostics.examine(node, told, **about, ranged=about["floating"])
    known = read_facts(told)
    patients = [by_itself(read_examined(known.host_name, known, signs))]
    return Evidence(patients, inventory, network=network, program=shlex.join(program()))


def by_itself(patient: ExaminedNode) -> ExaminedNode:
    """Add the readings and kernel checks that the companion and the agent would report, if they do not run."""
    if not patient.sensed:
        patient = replace(patient, vitals=Sensors().read(), sensed=True)
    if patient.snapshot is not None or missing_capabilities():
        return patient
    return replace(patient, gaps=tuple(f"{one.part}: {one.why_not}" for one in examine_gate() if one.why_not))


def painted(verdict: Verdict, words: str) -> str:
    """The heading in the colour of its verdict, if the terminal has colours."""
    if not sys.stdout.isatty() or "NO_COLOR" in os.environ:
        return words
    return f"\x1b[{COLOURS[verdict]}m{words}\x1b[0m"
