"""Recover the cluster after losing Pis, cards or this computer.

    picluster recover                                find what is left, and rebuild from it after confirmation
    picluster recover --dry-run                      only show what was found, and what would be lost
    picluster recover --use wiki=3fa9c1d2            choose a service's data if recover cannot decide
    picluster recover --from sftp:me@nas:/backup     on a new computer: get inventory and secrets from the backup first
    picluster recover --from 192.168.1.23            get inventory and secrets from the Pi that keeps the backups
    picluster recover --login pi@192.168.1.21        without the recovery sheet: get them with your own SSH login

It restores quorum with the surviving Pis, picks the newest data from copies, disks and backups, and sets up new cards.
It deletes no data. After an interruption, run it again. See docs/guides/lost.md.

Exit code 0: all services are running; 1: some are not, or no Pi answers; 2: nothing was done.
"""

from __future__ import annotations

from pathlib import Path

from picluster.controller.recovery.commands.lost_controller import restore_controller_files
from picluster.controller.recovery.commands.node_actions import Recovery, RecoverySettings
from picluster.controller.recovery.commands.own_login import recover_by_login
from picluster.controller.recovery.decision import has_steps
from picluster.controller.recovery.plan_description import advise_on_silent_cluster
from picluster.controller.recovery.procedure import recover
from picluster.controller.recovery.system.controller_files import temporary_folder
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.options import InvalidValueError, YesOption, flag, option, repeated
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory, list_inventories
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import lock_cluster, open_session


def _parse_data_choice(argument: str) -> tuple[str, str]:
    """Split an argument of `--use`, such as `wiki=pi2`, into the service and its chosen data."""
    name, _, choice = argument.partition("=")
    if not name or not choice:
        raise InvalidValueError(f'cannot read "{argument}"; expected a service and a data source, such as wiki=pi2')
    return name, choice


class RecoverOptions(InventoryWord, YesOption):
    source: str | None = option(
        "--from",
        metavar="PLACE",
        exclusive="source",
        help="first fetch the inventory and secrets into the current folder from a repository, disk or Pi with backups",
    )
    login: str | None = option(
        "--login",
        metavar="[USER@]HOST",
        exclusive="source",
        help="only rebuild the inventory and secrets from the running Pis, beginning with this one, and install new keys",
    )
    use: tuple[tuple[str, str], ...] = repeated(
        "--use",
        parse=_parse_data_choice,
        metavar="NAME=DATA",
        help="use this data for a service; recover prints the choices",
    )
    with_edits: bool = flag("--with-edits", help="also apply the inventory's pending edits to services")
    dry_run: bool = flag("--dry-run", help="show what was found without changing any node")
    wheels: Path | None = option(
        "--wheels",
        parse=Path,
        metavar="DIR",
        help="install Python libraries from the wheels in this folder (default: from a package index)",
    )


def run(options: RecoverOptions) -> int:
    """Recover the cluster, after fetching its inventory and secrets if `--from` is given, and return the exit code.

    The fetched files are written into the working directory, or in a dry run into a temporary one. Raises PiclusterError if
    an inventory is named as well.
    """
    if options.source and options.inventory:
        raise PiclusterError("--from restores the inventory from the backup. Omit the inventory name")
    settings = RecoverySettings(
        dict(options.use), options.wheels, with_edits=options.with_edits, dry_run=options.dry_run, yes=options.yes
    )
    if options.login:
        if options.use or options.with_edits:
            raise PiclusterError("--login changes no service. Run picluster recover with --use or --with-edits afterwards")
        return recover_by_login(options.login, options.inventory, settings)
    if not options.source:
        return recover_cluster(_find_inventory(options.inventory), settings)
    if options.dry_run:
        with temporary_folder() as folder:
            path = restore_controller_files(options.source, folder)
            show_lines(f"{path.name}, its files and its secrets would be written into this folder")
            return recover_cluster(path, settings)
    path = restore_controller_files(options.source, Path())
    show_lines(f"✓ {path}, its files and its secrets were restored")
    return recover_cluster(path, settings)


def _find_inventory(named_path: Path | None) -> Path:
    """Return the path of the inventory. If there is none at all, raise a PiclusterError that advises `--from`.

    `named_path` is the inventory that the user gave, and is returned unchecked. Without it, one is searched for.
    """
    try:
        return find_inventory(named_path)
    except PiclusterError as error:
        if list_inventories():
            raise
        advice = "On a new computer, run: picluster recover --from PLACE-OF-THE-BACKUPS"
        advice += ". Without the recovery sheet: picluster recover --login ADDRESS-OF-A-PI"
        raise PiclusterError(f"no inventory was found here. {advice}") from error


def recover_cluster(inventory_path: Path, settings: RecoverySettings) -> int:
    """Log in to the nodes, run the recovery, print its result, and return the exit code.

    The owner confirms the plan first; a declined plan or its dry run gives 0. The code is 1 if no node answers or problems
    remain.
    """
    inventory = read_for_nodes(inventory_path)[0]
    with (
        lock_cluster(inventory_path, "recover"),
        open_session(inventory_path, inventory, choose_watcher(inventory.nodes)) as session,
    ):
        recovery = Recovery(session, settings)
        outcome = recover(recovery)
        if not outcome.found.nodes:
            session.watcher.clear_display()
            show_lines(*advise_on_silent_cluster(inventory.node_names))
            return 1
        if recovery.has_begun:
            return recovery.print_result(outcome)
        if not has_steps(outcome.found, outcome.decision):
            show_lines(
                *([] if any(rescue.choices for rescue in outcome.decision.rescues) else ["There is nothing to recover."])
            )
            return recovery.print_result(outcome)
        if not settings.dry_run:
            show_message("nothing was done")
        return 0


COMMAND = Command(RecoverOptions, run)
