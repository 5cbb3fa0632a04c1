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

from pathlib import Path

from picluster.agent.configuration import read_keyring
from picluster.controller.cluster.commands.key_step import rotate_key_file
from picluster.controller.cluster.key_file import STEPS
from picluster.controller.commands.set_up_options import WheelsOption
from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.options import Options, YesOption, option, word
from picluster.core.system.files import create_file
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


def run_rotate(options: RotateOptions) -> int:
    """Ask for confirmation, replace the cluster key on all nodes, and return the exit code, which is 0 if the user
    declines."""
    # SSH is loaded only here: making a key does not need it.
    from picluster.controller.cluster.commands.cluster_key import rotate_cluster_key  # noqa: PLC0415
    from picluster.core.console.dialogue import confirm, show_message  # noqa: PLC0415
    from picluster.provision.commands.ssh_session import lock_cluster  # noqa: PLC0415

    path = find_inventory(options.inventory)
    inventory = read_for_nodes(path)[0]
    with lock_cluster(path, "key rotate"):
        if not confirm(f"Change the key of {inventory.cluster} on {len(inventory.nodes)} nodes?", yes=options.yes):
            show_message("nothing was done")
            return 0
        return 0 if rotate_cluster_key(path, yes=options.yes, wheels=options.wheels) else 1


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
