"""Make a board's LEDs blink so that you can find it. They flash three times and pause, in blue if possible.

    picluster identify pi3                for a minute
    picluster identify pi3 --seconds 300
    picluster identify pi3 --off          stop blinking
    picluster identify                    on the node itself

A short press of the board's button also stops it. See docs/guides/lights.md.
"""

from __future__ import annotations

import argparse

from picluster.agent.commands.agent_commands import add_far, add_run_dir, request_agent
from picluster.agent.requests import Identify
from picluster.core.console.time_arguments import length_s


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("node", nargs="?", help="a node of the inventory, over SSH (default: this one)")
    how_long = parser.add_mutually_exclusive_group()
    how_long.add_argument("--seconds", type=length_s, default=60, metavar="N", help="for how long (default: %(default)s)")
    how_long.add_argument("--off", action="store_const", const=0, dest="seconds", help="stop blinking")
    add_far(parser)
    add_run_dir(parser)


def run(arguments: argparse.Namespace) -> int:
    request_agent(arguments, arguments.node, **Identify(arguments.seconds))
    who = arguments.node or "this board"
    print(f"{who} blinks for {arguments.seconds:g} s" if arguments.seconds else f"{who} shows its state again")
    return 0
