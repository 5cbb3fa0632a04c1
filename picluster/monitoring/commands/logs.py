"""The agents' logs, from the journals of all nodes or of the named ones."""

from __future__ import annotations

import argparse
import shlex

from picluster.core.console.time_arguments import count
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.provision.commands.chosen_nodes import chosen, opened
from picluster.provision.commands.console import JournalLines
from picluster.provision.commands.ssh_session import session
from picluster.provision.nodes.privileges import READS_JOURNAL
from picluster.provision.nodes.run_command import run_everywhere, worst


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", nargs="*", metavar="NAME", help="an app or service, or nodes (default: all nodes)")
    add_inventory_option(parser)
    parser.add_argument("-f", "--follow", action="store_true", help="also show new lines")
    parser.add_argument("-n", "--lines", type=count, default=50, metavar="N", help="lines for each node (default: 50)")


def run(arguments: argparse.Namespace) -> int:
    path, inventory = opened(arguments)
    nodes = chosen(inventory, arguments.nodes)
    with session(path, inventory, JournalLines(nodes)) as opened_session:
        command = journal(arguments.lines, follow=arguments.follow)
        return worst(run_everywhere(opened_session.pool, nodes, command, enough=READS_JOURNAL).values())


def journal(lines: int, *, follow: bool, unit: str = "picluster") -> str:
    """The command that prints the journal. Without host names: each line is already prefixed by its node."""
    options = f"--unit={shlex.quote(unit)} --no-pager --no-hostname --quiet --all --output=short-precise"
    return f"journalctl {options} --lines={lines}{' --follow' if follow else ''}"
