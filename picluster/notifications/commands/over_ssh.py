"""Asks the notifiers of all nodes for their status, and one of them for a test."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.serialization import rebuilt
from picluster.notifications.places import SETTINGS
from picluster.notifications.status import Status
from picluster.provision.commands.run import Kept
from picluster.provision.commands.ssh_session import session
from picluster.provision.nodes.run_command import run_everywhere

TEST_S = 60
NOT_INSTALLED = "it has no notifier. Install it: picluster up"
ASK = f"if test -e {SETTINGS}; then /opt/picluster/bin/picluster notifier {{option}} 2>&1; else echo '{NOT_INSTALLED}'; fi"


def ask_notifiers(path: Path, inventory: Inventory, *, test: bool) -> tuple[dict[str, Status | str], str]:
    """By node its status or why it gave none, and the node that sent the test."""
    output = Kept(inventory.nodes)
    with session(path, inventory, output) as opened:

        def ask(nodes: Sequence[Node], option: str) -> dict[str, Status | str]:
            output.lines.clear()
            line, question = ASK.format(option=option), ("notifier", option) if option == "--status" else ()
            outcomes = run_everywhere(opened.pool, nodes, line, root=True, question=question, timeout_s=2 * TEST_S)
            return {
                name: str(outcome.failure) if outcome.failure else _read(output.lines.get(name, ["no answer"])[-1])
                for name, outcome in outcomes.items()
            }

        tested: dict[str, Status | str] = {}
        tester = ""
        for node in inventory.nodes if test else ():
            tested |= ask([node], f"--test {TEST_S}")
            if isinstance(tested[node.name], Status):
                tester = node.name
                break
        return tested | ask([node for node in inventory.nodes if node.name not in tested], "--status"), tester


def _read(line: str) -> Status | str:
    try:
        return rebuilt(Status, json.loads(line))
    except (TypeError, ValueError):
        return line.removeprefix("picluster notifier: ")
