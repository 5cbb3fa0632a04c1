"""Find problems on the nodes and in the network, and show how to fix them.

    picluster doctor                   check all nodes, their network, and the secrets on this machine
    picluster doctor pi2 -i home       check one node of the cluster named home
    picluster doctor --all             also list what is fine
    picluster doctor --report          show and save a bug report file, without secrets
    sudo picluster doctor              on a Pi without an inventory, check only that Pi, even without a network

This command changes nothing. For all checks, see docs/reference/checks.md.

Exit code 0: no problems; 1: warnings; 2: faults.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.dialogue import fit_to_terminal
from picluster.core.console.options import Completion, flag, words
from picluster.core.portable.host import LINUX
from picluster.core.vitals import Rating
from picluster.discovery.commands.network_scan import NetworkScan
from picluster.inventory.commands.inventory_option import ENVIRONMENT, InventoryOption, find_inventory, list_inventories
from picluster.monitoring.doctor import output
from picluster.monitoring.doctor.checks import Diagnosis, run_checks
from picluster.monitoring.doctor.evidence import Evidence, Network

LISTENING_S = 3.0
"""How long to listen for mDNS: machines answer a question within half a second."""
COLOURS = {Rating.BAD: 31, Rating.WARNING: 33, Rating.GOOD: 32, Rating.UNKNOWN: 2}
"""The colours of findings (ECMA-48 SGR)."""


class DoctorOptions(InventoryOption):
    nodes: tuple[str, ...] = words("NODE", completes=Completion.NODES, help="the nodes to check (default: all)")
    all: bool = flag("--all", help="also list the checks that passed")
    json: bool = flag("--json", exclusive="output", help="print all findings as JSON")
    report: bool = flag(
        "--report", exclusive="output", help="write a file for a bug report, with versions, Pi models, events and crashes"
    )
    yes: bool = flag("-y", "--yes", help="save the --report file without asking")


def run(options: DoctorOptions) -> int:
    """Gather evidence from the cluster or this machine, scan the network, run all checks, show the findings, and return
    their exit code. With `--report`, show a bug report instead, and save it after asking, or at once with `--yes`."""
    path = find_inventory(options.inventory) if options.report else choose_inventory(options.inventory, options.nodes)
    shown: list[Diagnosis] = []

    def show_early(evidence: Evidence) -> None:
        if not (options.json or options.report):
            diagnoses = run_checks(evidence)
            for line in format_findings(evidence, diagnoses, (), everything=options.all)[:-1]:
                print(line, flush=True)
            shown.extend(diagnoses)

    if path is None:
        from picluster.monitoring.commands.doctor_on_node import gather_local_evidence  # noqa: PLC0415  it needs Linux

        evidence = gather_local_evidence(scan_network())
    else:
        from picluster.monitoring.commands.doctor_evidence import gather_cluster_evidence  # noqa: PLC0415  SSH is loaded only if needed

        evidence = gather_cluster_evidence(path, options.nodes, scan_network, quiet=options.json, show_early=show_early)
    diagnoses = run_checks(evidence)
    if path and options.report:
        from picluster.monitoring.commands.doctor_report import write_report  # noqa: PLC0415  as above

        write_report(path, evidence, diagnoses, yes=options.yes)
    elif options.json:
        print(json.dumps(output.as_json(diagnoses), indent=2))
    else:
        print(*format_findings(evidence, diagnoses, shown, everything=options.all), sep="\n")
    return output.exit_code(diagnoses)


def format_findings(
    evidence: Evidence, diagnoses: Sequence[Diagnosis], shown: Sequence[Diagnosis], *, everything: bool
) -> list[str]:
    """Return the lines of the findings that were not `shown` yet, and last the summary of all."""
    services = evidence.inventory.services if evidence.inventory else ()
    apps = {name: service.app_name for service in services for name in (service.name, service.app_name)}
    wrap = partial(fit_to_terminal, stream=sys.stdout)
    wrap_command = partial(wrap, is_command=True)
    lines = output.format_diagnoses(
        diagnoses, colour_heading, everything=everything, apps=apps, wrap=wrap, wrap_command=wrap_command, shown=shown
    )
    return list(lines)


def choose_inventory(named_path: Path | None, nodes: Sequence[str]) -> Path | None:
    """Return the path of the inventory to use, or None if the doctor should examine only this machine. `named_path` is the
    inventory that the user has named, if any.

    The result is None on Linux if neither an inventory nor a node is named, and no inventory is found.
    """
    nothing_named = named_path is None and not nodes and not os.environ.get(ENVIRONMENT)
    return None if LINUX and nothing_named and not list_inventories() else find_inventory(named_path)


def scan_network() -> Network:
    """Scan the local network for a few seconds, and return the machines that were found and the state of mDNS."""
    scan = NetworkScan(LISTENING_S).scan()
    return Network(scan.hosts, scan.ears, scan.ssh_addresses, scan.failure)


def colour_heading(verdict: Rating, heading: str) -> str:
    """Return the heading in the colour of its verdict, or unchanged if the output has no colours."""
    if not sys.stdout.isatty() or "NO_COLOR" in os.environ:
        return heading
    return f"\x1b[{COLOURS[verdict]}m{heading}\x1b[0m"


COMMAND = Command(DoctorOptions, run, only_looks=True)
