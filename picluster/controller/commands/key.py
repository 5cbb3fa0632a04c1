"""Create or replace the cluster key, which authenticates messages between nodes.

    picluster key inventory/home.key    create a new key file

`picluster key rotate` replaces the key on all nodes. It stops if one is unreachable; run it again later. See
docs/guides/nodes.md.

To rotate by hand, take these three steps. After each one, copy the file to every node and run `picluster
reload` there.

    --rotate add     add a new key, which nodes accept but do not use yet
    --rotate swap    use the new key, and still accept the old one
    --rotate drop    remove the old key
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

from picluster.agent.configuration import read_keyring
from picluster.controller.cluster.key_file import STEPS, apply_rotation_step
from picluster.controller.commands.set_up_options import WheelsOption
from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.options import Options, YesOption, option, word
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.errors import PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory
from picluster.inventory.files import read_for_nodes

PRIVATE_MODE = 0o600


class FileOptions(Options):
    file: Path = word("FILE", parse=Path, help="the key file to create or change, such as inventory/home.key")
    rotate: str | None = option(
        "--rotate", choices=STEPS, metavar="STEP", help="change an existing key manually: add, swap, or drop"
    )


class RotateOptions(InventoryWord, WheelsOption, YesOption):
    pass


def run(options: FileOptions) -> int:
    """Create a key file, or take one step of a manual rotation in it. Print the IDs of its keys, and return the exit
    code."""
    path = options.file
    if options.rotate:
        rotate_key_file(path, options.rotate)
    else:
        create_key_file(path)
    sealing_id, *other_ids = (key_id.hex() for key_id in read_keyring(path).ids)
    print(f"{path}: key {sealing_id} is in use" + "".join(f", and {key_id} is also accepted" for key_id in other_ids))
    return 0


def create_key_file(path: Path) -> None:
    """Write a new random cluster key to a private file. Raises PiclusterError if the file exists or cannot be written."""
    try:
        create_file(path, Keyring.fresh(), PRIVATE_MODE)
    except FileExistsError as error:
        raise PiclusterError(
            f"{path} already exists and was not overwritten; choose another name, or change it with --rotate"
        ) from error
    except OSError as error:
        raise PiclusterError(f"{path} cannot be written: {error.strerror}") from error


def rotate_key_file(path: Path, step: str) -> None:
    """Apply one step of a rotation to the key file, which is replaced atomically. Raises PiclusterError if another step is
    next."""
    text = apply_rotation_step(step, read_keyring(path), str(path))
    try:
        replace_file_without_backup(path, text.encode())
    except OSError as error:
        raise PiclusterError(f"{path} cannot be written and is unchanged: {error.strerror}") from error


def run_rotate(options: RotateOptions) -> int:
    """Ask for confirmation, replace the cluster key on all nodes in three steps, and return the exit code.

    The key file in the secrets is rewritten, and the final plan gives backups the new one. An interrupted rotation is
    continued. The code is 0 even if the user declines; a node that misses a step raises ProvisionError.
    """
    # SSH is loaded only here: making a key does not need it.
    from picluster.controller.cluster.commands import final_plan  # noqa: PLC0415
    from picluster.controller.cluster.config_push import ConfigPusher  # noqa: PLC0415
    from picluster.controller.cluster.key_rotation import KeyFile, KeyRotation  # noqa: PLC0415
    from picluster.controller.commands.up_run import UpSettings  # noqa: PLC0415
    from picluster.controller.plan.commands.local_copy import guard_push  # noqa: PLC0415
    from picluster.core.console.dialogue import confirm, show_message  # noqa: PLC0415
    from picluster.provision.commands.console import choose_watcher  # noqa: PLC0415
    from picluster.provision.commands.ssh_session import identify_controller, lock_cluster, open_session  # noqa: PLC0415
    from picluster.provision.secrets import open_secrets  # noqa: PLC0415

    path = find_inventory(options.inventory)
    inventory = read_for_nodes(path)[0]
    secrets = open_secrets(path)
    file = secrets.cluster_key_path
    with lock_cluster(path, "key rotate"), open_session(path, inventory, choose_watcher(inventory.nodes)) as session:
        if not confirm(f"Change the key of {inventory.cluster} on {len(inventory.nodes)} nodes?", yes=options.yes):
            show_message("nothing was done")
            return 0

        def show_below_progress(sentence: str) -> None:
            session.watcher.clear_display()
            show_message(sentence)

        take_step = partial(rotate_key_file, file)
        pusher = ConfigPusher(session.pool, identify_controller(), guard=partial(guard_push, session))
        installed = final_plan.find_applied_settings(session, final_plan.fetch_set_up_nodes(session))
        KeyRotation(*installed.merge_into(*read_for_nodes(path)), KeyFile(secrets.read_cluster_key, take_step), pusher).run(
            show_below_progress
        )
        settings = UpSettings(yes=options.yes, wheels=options.wheels, installed=installed)
        report = final_plan.apply_final_plan(session, settings, is_quiet=True)
    [key_id] = read_keyring(file).ids
    print(f"{file}: key {key_id.hex()} is in use, and no other is accepted")
    return 0 if final_plan.is_complete(report) else 1


COMMAND = CommandGroup(
    Subcommand("", "create the key file FILE with mode 0600; never overwrites", Command(FileOptions, run)),
    Subcommand(
        "rotate",
        "replace the key of a running cluster without an outage",
        Command(RotateOptions, run_rotate),
        "    picluster key rotate    replace the key on all nodes\n\n"
        "All nodes must be reachable. If one is not, the cluster keeps running, and the next run resumes the\n"
        "rotation. See docs/guides/nodes.md.",
    ),
)
