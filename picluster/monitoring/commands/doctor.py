"""Find problems on the nodes and in the network, and show how to fix them.

    picluster doctor                   all nodes, their network, and the secrets on this machine
    picluster doctor pi2 -i home       one node of the cluster home
    picluster doctor --all             also list the checks that passed
    picluster doctor --report          show a file for a bug report, without secrets, and save it
    sudo picluster doctor              on a Pi without an inventory: that Pi alone, even without a network

It changes nothing. docs/help/doctor.md lists all checks.

Exit code 0: no problems; 1: warnings; 2: faults.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from pathlib import Path

from picluster.core.portable.host import LINUX
from picluster.core.vitals import Verdict
from picluster.discovery.commands.network_scan import NetworkScan
from picluster.inventory.commands.inventory_option import ENVIRONMENT, add_inventory_option, find_inventory, inventories
from picluster.monitoring.doctor import text
from picluster.monitoring.doctor.checks import examine
from picluster.monitoring.doctor.evidence import Network

LISTENING_S = 3.0
"""How long to listen for mDNS: machines answer a question within half a second."""
COLOURS = {Verdict.BAD: 31, Verdict.WARNING: 33, Verdict.GOOD: 32, Verdict.UNKNOWN: 2}
"""The colours of findings (ECMA-48 SGR)."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", nargs="*", metavar="NODE", help="only these (default: all)")
    add_inventory_option(parser)
    parser.add_argument("--all", action="store_true", help="also list the checks that passed")
    output = parser.add_mutually_exclusive_group()
    output.add_argument("--json", action="store_true", help="print everything as JSON")
    output.add_argument("--report", action="store_true", help="write versions, boards, events and crashes into one file")
    parser.add_argument("-y", "--yes", action="store_true", help="save the report without asking")


def run(arguments: argparse.Namespace) -> int:
    path = find_inventory(arguments.inventory) if arguments.report else place(arguments)
    if path is None:
        from picluster.monitoring.commands.doctor_on_node import of_this_machine  # noqa: PLC0415  it needs Linux

        evidence = of_this_machine(around())
    else:
        from picluster.monitoring.commands.doctor_evidence import of_the_cluster  # noqa: PLC0415  SSH is loaded only if needed

        evidence = of_the_cluster(path, arguments.nodes, around, quiet=arguments.json)
    diagnoses = examine(evidence)
    if path and arguments.report:
        from picluster.monitoring.commands.doctor_report import write_report  # noqa: PLC0415  as above

        write_report(path, evidence, diagnoses, arguments)
    elif arguments.json:
        print(json.dumps(text.as_json(diagnoses), indent=2))
    else:
        print("\n".join(text.lines(diagnoses, painted, everything=arguments.all)))
    return text.exit_code(diagnoses)


def place(arguments: argparse.Namespace) -> Path | None:
    """The inventory to use; None if none is named, and none is here."""
    nobody_said = arguments.inventory is None and not arguments.nodes and not os.environ.get(ENVIRONMENT)
    return None if LINUX and nobody_said and not inventories() else find_inventory(arguments.inventory)


def around() -> Network:
    """What this machine finds on its network."""
    look = NetworkScan(LISTENING_S).look()
    return Network(look.hosts, look.ears, look.open_doors, look.failure)


def painted(verdict: Verdict, words: str) -> str:
    """The heading in the colour of its verdict, if the terminal has colours."""
    if not sys.stdout.isatty() or "NO_COLOR" in os.environ:
        return words
    return f"\x1b[{COLOURS[verdict]}m{words}\x1b[0m"
