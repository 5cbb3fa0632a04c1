"""`picluster doctor --report`: one file for a bug report, without secrets, and shown before it is saved."""

from __future__ import annotations

import argparse
import platform
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from picluster import __version__
from picluster.core.conditions.cluster import conditions
from picluster.core.console.dialogue import confirmed, show_lines, show_message
from picluster.core.model.encoding import decode
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.readable_sizes import size
from picluster.core.system.files import create_file
from picluster.monitoring.commands.logs import journal
from picluster.monitoring.doctor import text
from picluster.monitoring.doctor.checks import Diagnosis
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.secret_checks import PASSING
from picluster.monitoring.history.events import told_line
from picluster.monitoring.history.journals import PATIENCE_S, recall
from picluster.monitoring.redaction import redacted
from picluster.provision.commands.chosen_nodes import chosen
from picluster.provision.commands.console import Quiet
from picluster.provision.commands.ssh_session import session
from picluster.provision.nodes.privileges import READS_JOURNAL, run_with_rights
from picluster.provision.nodes.shell import Shell
from picluster.provision.secrets import place_of

EVENTS, LOG_LINES = 30, 60
"""For each node."""


def write_report(path: Path, evidence: Evidence, diagnoses: Sequence[Diagnosis], arguments: argparse.Namespace) -> None:
    assert evidence.inventory is not None, "it was read from the path"
    report = report_text(path, evidence, diagnoses, _pasts(path, evidence.inventory, evidence.patients))
    file = Path(time.strftime("picluster-report-%Y-%m-%d-%H%M%S.txt"))
    show_lines(report)
    show_message("The secrets that picluster knows were taken out. Names and addresses in your network were not.")
    if confirmed(f"Save this as {file}?", arguments):
        create_file(file, f"{report}\n", 0o600)
        show_message(f"✓ {file} is saved, and was sent nowhere. Attach it to your bug report")


def report_text(path: Path, evidence: Evidence, diagnoses: Sequence[Diagnosis], pasts: Mapping[str, Sequence[str]]) -> str:
    """`pasts` are further sections, by their headings."""
    inventory = evidence.inventory
    assert inventory is not None, "it was read from the path"
    found = (condition for patient in evidence.patients if patient.snapshot for condition in conditions(patient.snapshot))
    sections = {
        "Controller": [f"picluster {__version__}, Python {platform.python_version()}, {platform.platform()}"],
        "Nodes": [*map(_board, evidence.patients), *(f"{name}: {node.why}" for name, node in evidence.unreached.items())],
        "Services": list(_services(inventory)),
        "Conditions": list({condition.key: f"{condition.kind.name}: {condition}" for condition in found}.values()),
        "Checks": list(text.lines(diagnoses, lambda _verdict, words: words)),
        **pasts,
    }
    whole = "\n\n".join("\n".join([f"## {heading}", *(lines or ["none"])]) for heading, lines in sections.items())
    files = (
        file for file in place_of(path).rglob("*") if file.is_file() and file.name not in PASSING and file.suffix != ".pub"
    )
    return redacted(whole, inventory, [decode(file.read_bytes(), str(file), lenient=True).text for file in files])


def _board(patient: ExaminedNode) -> str:
    facts = patient.facts
    board = (
        f"{facts.model or 'unknown board'}, {size(facts.memory_bytes)} of memory, {size(facts.free_bytes)} free on the card"
    )
    system = f"{facts.system} {facts.release} {facts.architecture}, Python {facts.python}"
    return f"{patient.node}: {board}; {system}; picluster {facts.software or 'is not installed'}"


def _services(inventory: Inventory) -> Iterator[str]:
    for service in inventory.services:
        volumes = "".join(f", volume {volume.name} on {' '.join(volume.nodes)}" for volume in service.volumes)
        program = service.container.image if service.container else service.unit
        yield f"{service.name}: {program}, {service.run.value}{volumes}"


def _pasts(path: Path, inventory: Inventory, reached: Sequence[ExaminedNode]) -> dict[str, list[str]]:
    """The latest events, and the logs of picluster's own daemons. Those of services are the owner's private matter."""

    def read(node: Node, shell: Shell) -> dict[str, list[str]]:
        log: list[str] = []
        run_with_rights(shell, journal(LOG_LINES, follow=False, unit="picluster*"), log.append, READS_JOURNAL)
        events = [told_line(told, 0) for told in sorted(recall(shell, node.name).told) if told.event.text]
        return {f"Events of {node.name}": events[-EVENTS:], f"Log of {node.name}": log}

    if not reached:
        return {}
    nodes, sections = chosen(inventory, [patient.node for patient in reached]), {}
    with session(path, inventory, Quiet(nodes)) as there:
        for name, outcome in there.pool.each(nodes, read, PATIENCE_S).items():
            sections.update(outcome.value or {f"Log of {name}": [str(outcome.failure)]})
    return sections
