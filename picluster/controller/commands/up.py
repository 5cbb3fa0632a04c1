"""Set up the nodes to match the inventory. It shows a plan, asks for confirmation, applies the plan, and checks the cluster.

    picluster up                        set up all nodes, including new Pis
    picluster up immich                 apply only this app's changes; other apps and services are left unchanged
    picluster up --force-recreate wiki  first restart this app, or a container such as wiki/db, on a fresh layer
    picluster up --build shop           build this app's images again, although its source is unchanged
    picluster up --dry-run --diff       only show the plan and the changes to files
    picluster up --limit pi1,pi2        set up only these nodes
    picluster up --only agent,ssh       apply only these parts
    picluster up --reboot               also reboot nodes that need it, one at a time
    picluster up --wait 10m             wait up to ten minutes for Pis that are not plugged in yet

If a node fails, the others continue. After an interruption, run the command again. Running agents are restarted
one at a time. The command finishes when all services respond, and rolls back any failed service update. See
docs/guides/up.md and docs/guides/updates.md.

Exit code 0: applied, and healthy (with --dry-run: planning succeeded for every node); 1: work remains, or
the cluster has problems; 2: all nodes failed, an inventory change was refused, or the command line was wrong.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Sequence
from contextlib import nullcontext, redirect_stdout
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.commands.own_machine import OwnMachineOption
from picluster.apps.moves.commands.consent import AcceptDifferencesOption
from picluster.controller.commands.set_up_options import DowngradeOption, WheelsOption, parse_wait
from picluster.controller.edits.outdated_copies import IfOutdated
from picluster.controller.plan.parts import PARTS
from picluster.core.console.command import Command
from picluster.core.console.options import (
    Completion,
    DryRunOption,
    InvalidValueError,
    VerboseOption,
    YesOption,
    flag,
    option,
    repeated,
    words,
)
from picluster.core.portable.console import has_keyboard, is_answered_by_pipe
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption, split_inventory_and_names
from picluster.provision.commands.chosen_nodes import LimitOption, split_names
from picluster.provision.commands.early_login import EarlyConnector, log_in_early
from picluster.services.commands.update_consent import WithoutBackupOption

if TYPE_CHECKING:
    from picluster.provision.commands.ssh_session import Session


def parse_parts(text: str) -> tuple[str, ...]:
    """Split an argument of `--only`, such as `agent,ssh`. Raises InvalidValueError for an unknown part."""
    chosen_parts = split_names(text)
    for part in chosen_parts:
        if part not in PARTS:
            raise InvalidValueError(f"there is no part {part!r}; choose from {', '.join(PARTS)}")
    return chosen_parts


class UpOptions(
    InventoryOption,
    LimitOption,
    DryRunOption,
    VerboseOption,
    DowngradeOption,
    WheelsOption,
    YesOption,
    OwnMachineOption,
    AcceptDifferencesOption,
    WithoutBackupOption,
):
    targets: tuple[str, ...] = words(
        "NAME",
        completes=Completion.INVENTORIES | Completion.SERVICES,
        help="an inventory, or what to deploy (default: all apps and services)",
    )
    detach: bool = flag("-d", "--detach", help="has no effect; accepted for compatibility with docker compose up")
    build: bool = flag("--build", help="also build the images whose source is unchanged, without the build cache")
    force_recreate: bool = flag(
        "--force-recreate",
        completes=Completion.SERVICES,
        help="start the named containers on fresh layers, even if they are stopped; the old layers are set aside",
    )
    delete_layer: bool = flag(
        "--delete-layer", help="make --force-recreate permanently delete the old layers; not implied by --yes"
    )
    only: tuple[str, ...] = option(
        "--only",
        parse=parse_parts,
        default=(),
        metavar="PARTS",
        help=f"apply only these parts: {', '.join(PARTS)} (default: all)",
    )
    diff: bool = flag("--diff", help="show the changes to each file in the plan")
    reboot: bool = flag("--reboot", help="reboot the nodes that need it, one at a time")
    wait_s: float | None = option(
        "--wait",
        parse=parse_wait,
        metavar="TIME",
        help="how long to wait for missing nodes, such as 10m (default: do not wait)",
    )
    no_rehearsal: bool = flag("--no-rehearsal", help="skip testing new versions on a copy; do not wait for rehearsals")
    no_undo: bool = flag(
        "--no-undo", help="keep new versions even if they fail, without rehearsing or watching them; rollback still works"
    )
    allow_older_image: bool = flag(
        "--allow-older-image", help="go back to an earlier image although a later one wrote the data; not implied by --yes"
    )
    overwrite: bool = flag(
        "--overwrite", help="undo changes applied from another copy of the inventory; not implied by --yes"
    )
    json: bool = flag("--json", help="print the plan and the result as JSON (needs --yes)")
    erase: tuple[str, ...] = repeated(
        "--erase",
        metavar="[NODE=]SERIAL",
        help="erase the disk with this serial number (on NODE) if a volume needs it; not implied by --yes",
    )


def run(options: UpOptions) -> int:
    """Check that the options fit together, set the nodes up, and return the exit code."""
    if options.wait_s and options.dry_run:
        raise PiclusterError("--wait and --dry-run cannot be combined: a dry run does not wait for nodes; omit one of them")
    path, app_names = split_inventory_and_names(options.inventory, options.targets)
    if app_names and options.wait_s:
        raise PiclusterError("--wait applies to all apps and services; omit the name")
    if options.delete_layer and not options.force_recreate:
        raise PiclusterError("--delete-layer needs --force-recreate")
    if options.force_recreate and not app_names:
        raise PiclusterError("which app or container? For example: picluster up --force-recreate wiki, or wiki/db")
    if options.force_recreate and (options.limit or options.only):
        raise PiclusterError("--force-recreate works on the node that has the app; omit --limit and --only")
    if options.json and not (options.yes or options.dry_run):
        raise PiclusterError("cannot prompt with --json; add --yes to apply the plan, or --dry-run to see it")
    gc.set_threshold(100_000)  # imports and planning make many objects, and almost no garbage
    with nullcontext() if options.wait_s is not None else log_in_early(path, options.limit) as connector:
        return _set_up(options, path, app_names, connector)


def _set_up(options: UpOptions, path: Path, app_names: Sequence[str], connector: EarlyConnector | None) -> int:
    from picluster.controller.commands.cluster_setup import set_up_cluster  # noqa: PLC0415  the logins run meanwhile
    from picluster.controller.plan.commands.up_settings import UpSettings  # noqa: PLC0415  as above

    settings = UpSettings(
        names=tuple(app_names),
        limit=options.limit,
        only=options.only,
        yes=options.yes,
        json=options.json,
        dry_run=options.dry_run,
        diff=options.diff,
        verbose=options.verbose,
        wait_s=options.wait_s,
        wheels=options.wheels,
        erase=options.erase,
        reboot=options.reboot,
        own_machine=options.own_machine,
        allow_downgrade=options.allow_downgrade,
        accept_differences=options.accept_differences,
        allow_older_image=options.allow_older_image,
        without_backup=options.without_backup,
        rebuilds=options.build,
        rehearses=not options.no_rehearsal,
        undoes=not options.no_undo,
        if_outdated=IfOutdated.OVERWRITE if options.overwrite else IfOutdated.STOP,
    )
    return set_up_cluster(path, settings, connector, partial(_recreate_if_asked, options, app_names))


def _recreate_if_asked(options: UpOptions, names: Sequence[str], session: Session) -> None:
    if not options.force_recreate:
        return
    from picluster.services.commands.recreate import Recreation, recreate_containers  # noqa: PLC0415  most runs do not ask

    may_ask = not (options.yes or options.dry_run) and (has_keyboard() or is_answered_by_pipe())
    with redirect_stdout(sys.stderr) if options.json else nullcontext():
        recreate_containers(session, Recreation(names, options.delete_layer, may_ask, options.dry_run))


COMMAND = Command(UpOptions, run)
