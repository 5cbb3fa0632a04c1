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

import json
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.options import Completion, flag, words
from picluster.core.portable.host import LINUX
from picluster.core.vitals import Verdict
from picluster.discovery.commands.network_scan import NetworkScan
from picluster.inventory.commands.inventory_option import ENVIRONMENT, InventoryOption, find_inventory, inventories
from picluster.monitoring.doctor import text
from picluster.monitoring.doctor.checks import examine
from picluster.monitoring.doctor.evidence import Network

LISTENING_S = 3.0
"""How long to listen for mDNS: machines answer a question within half a second."""
COLOURS = {Verdict.BAD: 31, Verdict.WARNING: 33, Verdict.GOOD: 32, Verdict.UNKNOWN: 2}
"""The colours of findings (ECMA-48 SGR)."""


class DoctorOptions(InventoryOption):
    nodes: tuple[str, ...] = words("NODE", completes=Completion.NODES, help="only these (default: all)")
    all: bool = flag("--all", help="also list the checks that passed")
    json: bool = flag("--json", exclusive="output", help="print everything as JSON")
    report: bool = flag("--report", exclusive="output", help="write versions, boards, events and crashes into one file")
    yes: bool = flag("-y", "--yes", help="save the report without asking")


def run(options: DoctorOptions) -> int:
    path = find_inventory(options.inventory) if options.report else choose_inventory(options.inventory, options.nodes)
    if path is None:
        from picluster.monitoring.commands.doctor_on_node import of_this_machine  # noqa: PLC0415  it needs Linux

        evidence = of_this_machine(around())
    else:
        from picluster.monitoring.commands.doctor_evidence import of_the_cluster  # noqa: PLC0415  SSH is loaded only if needed

        evidence = of_the_cluster(path, options.nodes, around, quiet=options.json)
    diagnoses = examine(evidence)
    if path and options.report:
        from picluster.monitoring.commands.doctor_report import write_report  # noqa: PLC0415  as above

        write_report(path, evidence, diagnoses, yes=options.yes)
    elif options.json:
        print(json.dumps(text.as_json(diagnoses), indent=2))
    else:
        print("\n".join(text.lines(diagnoses, painted, everything=options.all)))
    return text.exit_code(diagnoses)


def choose_inventory(given: Path | None, nodes: Sequence[str]) -> Path | None:
    """The inventory to use; None if none is named, and none is here."""
    nobody_said = given is None and not nodes and not os.environ.get(ENVIRONMENT)
    return None if LINUX and nobody_said and not inventories() else find_inventory(given)


def around() -> Network:
    """What this machine finds on its network."""
    look = NetworkScan(LISTENING_S).look()
    return Network(look.hosts, look.ears, look.open_doors, look.failure)


def painted(verdict: Verdict, words: str) -> str:
    """The heading in the colour of its verdict, if the terminal has colours."""
    if not sys.stdout.isatty() or "NO_COLOR" in os.environ:
        return words
    return f"\x1b[{COLOURS[verdict]}m{words}\x1b[0m"


COMMAND = Command(DoctorOptions, run, only_looks=True)
