"""Bring the cluster back after Pis, cards or this computer were lost.

    picluster recover                                look at what is left, ask, and go on with it
    picluster recover --dry-run                      only say what was found, and what would be lost
    picluster recover --use wiki=3fa9c1d2            choose the data of a service, where it asks you to
    picluster recover --from sftp:me@nas:/backup     on a new computer: get inventory and secrets from the backup first
    picluster recover --from 192.168.1.23            the same from the Pi that keeps the backups

It lets a minority go on alone, takes the newest of copies, disks and backups, and sets up new cards. It deletes no
data. After an interruption, run it again. See docs/guides/lost.md.

Exit code 0: all services run; 1: some do not, or no Pi answers; 2: nothing was done.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from picluster.controller.commands.up import read
from picluster.controller.recovery.commands.lost_controller import unpacked
from picluster.controller.recovery.commands.steps import Recovery
from picluster.controller.recovery.decision import has_steps
from picluster.controller.recovery.procedure import recover
from picluster.controller.recovery.text import no_node_answers
from picluster.core.console.dialogue import show_lines, show_message
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import add_inventory, find_inventory, inventories
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import add_yes, alone, open_session


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_inventory(parser)
    help_text = "get inventory and secrets into this folder first: from a repository, a disk, or the Pi with the backups"
    parser.add_argument("--from", dest="source", metavar="PLACE", help=help_text)
    help_text = "go on with this data of a service; recover prints the choices"
    parser.add_argument("--use", action="append", default=[], type=_choice, metavar="NAME=DATA", help=help_text)
    parser.add_argument("--with-edits", action="store_true", help="install this inventory's services, not those of the Pis")
    parser.add_argument("--dry-run", action="store_true", help="only say what was found; change no node")
    parser.add_argument("--wheels", type=Path, metavar="DIR", help="as for `picluster up`")
    add_yes(parser)


def _choice(word: str) -> tuple[str, str]:
    name, _, data = word.partition("=")
    if not name or not data:
        raise argparse.ArgumentTypeError(f'cannot read "{word}"; write a service and its data, such as wiki=pi2')
    return name, data


def run(arguments: argparse.Namespace) -> int:
    if arguments.source and arguments.inventory:
        raise PiclusterError("--from brings the inventory, so name none")
    try:
        path = unpacked(arguments.source) if arguments.source else find_inventory(arguments.inventory)
    except PiclusterError as error:
        if arguments.source or inventories():
            raise
        raise PiclusterError(
            "no inventory is here. On a new computer, run: picluster recover --from PLACE-OF-THE-BACKUPS"
        ) from error
    inventory = read(path)[0]
    with alone(path, "recover"), open_session(path, inventory, watcher_for(inventory.nodes)) as session:
        recovery = Recovery(session, arguments)
        outcome = recover(recovery)
        if not outcome.found.nodes:
            session.watcher.leave()
            show_lines(*no_node_answers(inventory.node_names))
            return 1
        if recovery.has_begun:
            return recovery.conclude(outcome)
        if not has_steps(outcome.found, outcome.decision):
            show_lines(
                *([] if any(rescue.choices for rescue in outcome.decision.rescues) else ["There is nothing to recover."])
            )
            return recovery.conclude(outcome)
        if not arguments.dry_run:
            show_message("nothing was done")
        return 0
