"""End the standby of this node, or of the named one.

Addresses that moved away stay where they are, unless `failback` is set.
"""

from __future__ import annotations

import argparse

from picluster.agent.commands.agent_commands import add_far, add_run_dir, request_agent
from picluster.agent.requests import Activate


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("node", nargs="?", help="a node of the inventory, over SSH (default: this one)")
    add_far(parser)
    add_run_dir(parser)


def run(arguments: argparse.Namespace) -> int:
    request_agent(arguments, arguments.node, **Activate())
    print("active")
    return 0
