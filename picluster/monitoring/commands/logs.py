"""The agents' logs, from the journals of all nodes or of the named ones."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Sequence

from picluster.core.console.time_arguments import add_log_options
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.provision.commands.chosen_nodes import chosen, opened
from picluster.provision.commands.console import JournalLines
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.privileges import READS_JOURNAL
from picluster.provision.nodes.run_command import run_everywhere, worst

USUAL_LINES = 50


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", nargs="*", metavar="NAME", help="an app or service, or nodes (default: all nodes)")
    add_inventory_option(parser)
    add_log_options(parser)


def run(arguments: argparse.Namespace) -> int:
    path, inventory = opened(arguments)
    nodes = chosen(inventory, arguments.nodes)
    with open_session(path, inventory, JournalLines(nodes)) as opened_session:
        command = journal(arguments, ["--unit=picluster"])
        outcomes = run_everywhere(opened_session.pool, nodes, command, enough=READS_JOURNAL)
    return worst(outcome.value for outcome in outcomes.values())


def journal(arguments: argparse.Namespace, matches: Sequence[str]) -> str:
    """The command that prints the journal. Without host names: each line is already prefixed by its node."""
    lines = ("all" if arguments.since else USUAL_LINES) if arguments.lines is None else arguments.lines
    words = ["journalctl", "--no-pager", "--no-hostname", "--quiet", "--all", "--output=short-precise", f"--lines={lines}"]
    words += [f"--since=@{arguments.since.timestamp():.0f}"] if arguments.since else []
    return shlex.join([*words, *["--follow"] * arguments.follow, *matches])
