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

from pathlib import Path

from picluster.controller.recovery.commands.lost_controller import unpacked
from picluster.controller.recovery.commands.steps import Recovery, RecoverySettings
from picluster.controller.recovery.decision import has_steps
from picluster.controller.recovery.procedure import recover
from picluster.controller.recovery.text import no_node_answers
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.options import InvalidValueError, YesOption, flag, option, repeated
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory, inventories
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import alone, open_session


def _choice(word: str) -> tuple[str, str]:
    name, _, data = word.partition("=")
    if not name or not data:
        raise InvalidValueError(f'cannot read "{word}"; write a service and its data, such as wiki=pi2')
    return name, data


class RecoverOptions(InventoryWord, YesOption):
    source: str | None = option(
        "--from",
        metavar="PLACE",
        help="get inventory and secrets into this folder first: from a repository, a disk, or the Pi with the backups",
    )
    use: tuple[tuple[str, str], ...] = repeated(
        "--use", parse=_choice, metavar="NAME=DATA", help="go on with this data of a service; recover prints the choices"
    )
    with_edits: bool = flag("--with-edits", help="install this inventory's services, not those of the Pis")
    dry_run: bool = flag("--dry-run", help="only say what was found; change no node")
    wheels: Path | None = option("--wheels", parse=Path, metavar="DIR", help="as for `picluster up`")


def run(options: RecoverOptions) -> int:
    if options.source and options.inventory:
        raise PiclusterError("--from brings the inventory, so name none")
    try:
        path = unpacked(options.source) if options.source else find_inventory(options.inventory)
    except PiclusterError as error:
        if options.source or inventories():
            raise
        raise PiclusterError(
            "no inventory is here. On a new computer, run: picluster recover --from PLACE-OF-THE-BACKUPS"
        ) from error
    inventory = read_for_nodes(path)[0]
    settings = RecoverySettings(
        dict(options.use), options.wheels, with_edits=options.with_edits, dry_run=options.dry_run, yes=options.yes
    )
    with alone(path, "recover"), open_session(path, inventory, watcher_for(inventory.nodes)) as session:
        recovery = Recovery(session, settings)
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
        if not options.dry_run:
            show_message("nothing was done")
        return 0


COMMAND = Command(RecoverOptions, run)
