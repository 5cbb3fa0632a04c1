"""`picluster doctor --report`: one file for a bug report, made of named fields, and shown before it is saved."""

from __future__ import annotations

import platform
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster import __version__
from picluster.core.conditions.cluster import list_conditions
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.text_encoding import decode
from picluster.core.system.files import create_file
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.files import read_document
from picluster.monitoring.doctor.checks import Diagnosis
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.history.journals import READ_HISTORY_S, fetch_node_history
from picluster.monitoring.report_fields import (
    build_daemon_log_command,
    extract_crash_lines,
    format_report_condition,
    format_report_event,
    format_report_findings,
    redact_if_secret,
)
from picluster.provision.commands.chosen_nodes import select_nodes
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell
from picluster.provision.secrets import list_secret_files, locate_secrets

EVENTS = 30
"""The number of events that the report shows for each node."""
LOG_LINES = 60
"""The number of log lines that the report shows for each node."""
READ_LINES = 2_000
"""The number of journal lines that are read from each node."""


class ReadDaemonLog(CommandRequest[list[str]]):
    """Read the starts and crashes of picluster's own daemons."""

    rights = Rights.JOURNAL

    def command(self) -> str:
        return build_daemon_log_command(READ_LINES)

    def read(self, reply: Reply) -> list[str]:
        return list(extract_crash_lines(reply.lines))


def write_report(inventory_path: Path, evidence: Evidence, diagnoses: Sequence[Diagnosis], *, yes: bool) -> None:
    """Fetch the reached nodes' events and logs over SSH, show the bug report, and ask whether to save it in the current
    directory. `yes` saves it without asking."""
    assert evidence.inventory is not None, "it was read from the path"
    report = build_report_text(
        inventory_path, evidence, diagnoses, _fetch_history_sections(inventory_path, evidence.inventory, evidence.patients)
    )
    file = Path(time.strftime("picluster-report-%Y-%m-%d-%H%M%S.txt"))
    show_lines(report, verbatim=True)
    show_message(
        "It contains no secrets, service commands or service logs, but does include names and addresses on your network."
    )
    if confirm(f"Save this as {file}?", yes=yes):
        create_file(file, f"{report}\n", 0o600)
        show_message(f"✓ {file} was saved and has not been sent anywhere. Attach it to your bug report")


def build_report_text(
    inventory_path: Path, evidence: Evidence, diagnoses: Sequence[Diagnosis], history_sections: Mapping[str, Sequence[str]]
) -> str:
    """Return the text of the bug report, with secrets removed. The inventory's secret files are read to recognize them; if
    it has mistakes, sentences that could contain a secret are left out. `history_sections` are further sections, by
    heading."""
    inventory = evidence.inventory
    assert inventory is not None, "it was read from the path"
    files = (file for file in list_secret_files(locate_secrets(inventory_path)) if file.suffix != ".pub")
    secret_files = [decode(file.read_bytes(), str(file), lenient=True).text for file in files]
    redact_text: Callable[[str], str] = partial(redact_if_secret, inventory=inventory, secret_files=secret_files)
    redact_text = redact_text if _is_valid_inventory(inventory_path) else _omit_sentence
    all_conditions = (
        condition for examined in evidence.patients if examined.snapshot for condition in list_conditions(examined.snapshot)
    )
    unreached = (f"{name}: {redact_text(node.why)}" for name, node in evidence.unreached.items())
    sections = {
        "Controller": [f"picluster {__version__}, Python {platform.python_version()}, {platform.platform()}"],
        "Nodes": [*map(_describe_node, evidence.patients), *unreached],
        "Services": list(_describe_services(inventory)),
        "Conditions": list({condition.key: format_report_condition(condition) for condition in all_conditions}.values()),
        "Checks": list(format_report_findings(diagnoses, redact_text)),
        **history_sections,
    }
    return "\n\n".join("\n".join([f"## {heading}", *(lines or ["none"])]) for heading, lines in sections.items())


def _is_valid_inventory(path: Path) -> bool:
    with suppress(InventoryError):
        return bool(load(read_document(path).text, str(path)))
    return False


def _omit_sentence(_sentence: str) -> str:
    """Return a note that replaces the whole sentence, since the secrets of an app that cannot be read are unknown."""
    return "omitted because the inventory has an error"


def _describe_node(examined: ExaminedNode) -> str:
    facts = examined.facts
    free_size = format_size(facts.free_bytes)
    board = f"{facts.model or 'unknown board'}, {format_size(facts.memory_bytes)} of memory, {free_size} free on the card"
    system = f"{facts.system} {facts.release} {facts.architecture}, Python {facts.python}"
    return f"{examined.node}: {board}; {system}; picluster {facts.software or 'is not installed'}"


def _describe_services(inventory: Inventory) -> Iterator[str]:
    for service in inventory.services:
        volumes = "".join(f", volume {volume.name} on {' '.join(volume.nodes)}" for volume in service.volumes)
        program = service.container.image if service.container else service.unit
        yield f"{service.name}: {program}, {service.run.value}{volumes}"


def _fetch_history_sections(
    inventory_path: Path, inventory: Inventory, reached: Sequence[ExaminedNode]
) -> dict[str, list[str]]:
    """Fetch over SSH each reached node's latest events and the starts and crashes of its daemons, as report lines by section
    heading. A node that fails gets one line with the kind of error."""

    def read_node_sections(node: Node, shell: Shell) -> dict[str, list[str]]:
        """Return the report's events section and log section for one node, by heading."""
        log = send(shell, ReadDaemonLog())
        events = [
            format_report_event(record) for record in sorted(fetch_node_history(shell, node.name).told) if record.event.text
        ]
        return {f"Events of {node.name}": events[-EVENTS:], f"Log of {node.name}": log[-LOG_LINES:]}

    if not reached:
        return {}
    nodes = select_nodes(inventory, [examined.node for examined in reached])
    sections = {}
    with open_session(inventory_path, inventory, QuietWatcher(nodes)) as session:
        for name, outcome in session.pool.run_on_each(nodes, read_node_sections, READ_HISTORY_S).items():
            sections.update(outcome.value or {f"Log of {name}": [f"not read: {type(outcome.failure).__name__}"]})
    return sections
