"""End the standby of this node, or of the named one.

Addresses that moved away stay where they are, unless `failback` is set.
"""

from __future__ import annotations

import argparse

from picluster.agent.commands.agent_commands import add_far, add_run_dir, tell_agent


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("node", nargs="?", help="a node of the inventory, over SSH (default: this one)")
    add_far(parser)
    add_run_dir(parser)


def run(arguments: argparse.Namespace) -> int:
    tell_agent(arguments, arguments.node, do="active")
    print("active")
    return 0
