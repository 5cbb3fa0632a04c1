"""Carries out `picluster node remove`."""

from __future__ import annotations

from pathlib import Path

from picluster.agent.commands.own_machine import OwnMachineOption, confirm_own_machine
from picluster.controller.cluster.commands.cluster_key import rotate_cluster_key
from picluster.controller.cluster.commands.final_plan import is_complete
from picluster.controller.cluster.commands.node_set_up import (
    NOTHING_DONE,
    InstallOptions,
    forget_host_key,
    warn_of_even_voters,
)
from picluster.controller.commands.membership_editor import open_membership_editor
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.console.command import Command
from picluster.core.console.dialogue import ask_yes_or_no, confirm, show_message
from picluster.core.console.options import Completion, flag, word
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.ssh_session import lock_cluster
from picluster.services.old_addresses.ports import find_given_up_address


class RemoveOptions(InstallOptions, OwnMachineOption):
    node: str = word("NODE", completes=Completion.NODES, help="the name of the node, such as pi3")
    reset: bool = flag("--reset", help="also uninstall picluster from the node")
    gone: bool = flag("--gone", help="the node is permanently off; remove it without waiting for it")


def run_remove(options: RemoveOptions) -> int:
    """Remove the node from the cluster while the inventory is locked, and return the exit code."""
    path = find_inventory(options.inventory)
    with lock_cluster(path, "node remove"):
        return remove_node(path, options)


def remove_node(path: Path, options: RemoveOptions) -> int:
    """Ask for confirmation, move the node's addresses away, revoke its vote, stop all that it runs, delete its
    secrets, take it out of the inventory, and update the other nodes. Returns the exit code."""
    name = options.node
    reset = options.reset
    if read_for_nodes(path)[0].node(name) is None:
        raise PiclusterError(f"there is no node {name} in {path}. If its removal was interrupted, run: picluster up")
    with open_membership_editor(path) as editor:
        editor.keep_applied_settings(name, with_edits=options.with_edits)
        if options.gone:
            editor.members.count_as_silent(name)
        editor.members.finish_interrupted_step()
        node = editor.members.require_node(name)
        editor.members.require_removable(name)
        if reset and (floating := find_given_up_address(editor.session.inventory, name)):
            undo = f"picluster float {floating.address} --undo"
            raise PiclusterError(
                f"{name}'s former address {floating.address} now floats. Undo that first ({undo}), or omit --reset"
            )
        editor.session.watcher.clear_display()
        is_agreed = confirm(f"Remove {name} from {path}{' and uninstall picluster' if reset else ''}?", yes=options.yes)
        if not is_agreed or (
            reset and not confirm_own_machine(editor.session.inventory, [name], options.own_machine, "clean")
        ):
            show_message(NOTHING_DONE)
            return 0
        is_reached = not options.gone and editor.hand_over(node)
        editor.members.revoke_vote(name)
        if is_reached:
            editor.stop_or_uninstall(node, clean=reset)
        is_forgotten = editor.forget_in_slurm(name)
        editor.members.remove_node(name)
        forget_host_key(path, name)
        report = editor.apply_plan(UpSettings(yes=options.yes, wheels=options.wheels))
    if is_reached:
        show_message(f"✓ {name} was removed, and the cluster's keys were deleted from it. Its data is still on it")
    else:
        show_message(
            f"{name} was unreachable, so nothing on it was changed; keep it turned off, or its services will run again"
        )
    is_key_settled = is_reached or offer_key_rotation(path, options, may_ask=is_complete(report))
    warn_of_even_voters(path)
    return 0 if is_complete(report) and is_forgotten and is_key_settled and (is_reached or not reset) else 1


def offer_key_rotation(path: Path, options: RemoveOptions, *, may_ask: bool) -> bool:
    """Say which keys the removed node has kept, and offer a new cluster key. Returns False if that is left unfinished.

    `--yes` does not agree to it, since other copies of the secrets would stop working.
    """
    show_message(
        f"! The card of {options.node} still has the cluster key, and any keys for volumes, backups, sites and the VPN, and "
        "the apps' passwords. If someone else may get the card, replace them all: "
        "docs/concepts/security.md#if-secrets-are-stolen"
    )
    question = "Replace the cluster key now? The other keys and passwords stay valid."
    if may_ask and not options.yes and ask_yes_or_no(question):
        return rotate_cluster_key(path, yes=True, wheels=options.wheels)
    show_message("  To replace only the cluster key, run: picluster key rotate")
    return True


COMMAND = Command(RemoveOptions, run_remove)
