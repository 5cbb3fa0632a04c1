"""Carries out `picluster node replace`."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import explain_majority_loss
from picluster.backup.relocation import BackupMove
from picluster.cards.commands.replacement_card import write_replacement_card
from picluster.controller.cluster.commands.node_set_up import (
    NOTHING_DONE,
    InstallOptions,
    conclude_set_up,
    forget_host_key,
    judge_newcomer,
    make_host_key,
    move_backups,
    plan_backup_move,
)
from picluster.controller.cluster.membership import InventoryEdition
from picluster.controller.commands.cluster_setup import open_probing_pool
from picluster.controller.commands.membership_editor import MembershipEditor, open_membership_editor
from picluster.controller.commands.set_up_options import parse_wait
from picluster.controller.edits.holdings import collect_used_volumes
from picluster.controller.emptying.commands.survey import fetch_holdings, survey_data_left_behind
from picluster.controller.emptying.left_behind import is_replicated
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.wait_for_nodes import NodeArrivals, mark_all_as_missing
from picluster.controller.protection_costs import describe_costs, list_costs
from picluster.controller.recovery.plan_description import describe_node_replacement
from picluster.core.console.command import Command
from picluster.core.console.dialogue import ask_yes_or_no, confirm, show_lines, show_message
from picluster.core.console.options import Completion, flag, option, word
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_document, read_for_nodes, read_inventory
from picluster.provision.commands.ssh_session import Session, lock_cluster
from picluster.provision.nodes.pool import NodePool
from picluster.volumes.commands.newest_backup import describe_newest_backup

FIRST_BOOT_S = 1_800.0


class ReplaceOptions(InstallOptions):
    node: str = word("NODE", completes=Completion.NODES, help="the name of the node, such as pi2")
    force: bool = flag("--force", help="continue even if the cluster loses its majority and all addresses go down")
    wait_s: float | None = option(
        "--wait",
        parse=parse_wait,
        metavar="TIME",
        help="how long to wait for a card that you flash yourself, such as 10m",
    )


def run_replace(options: ReplaceOptions) -> int:
    """Stop the old board, write the new card, wait for the Pi, and set it up."""
    path = find_inventory(options.inventory)
    name = options.node
    with lock_cluster(path, "node replace"):
        code = retire_board(path, options)
    if code is None:
        return 0
    show_message(f"  if you stop here, resume with: picluster image flash {name}, then: picluster node add {name}")
    if not options.wait_s:
        if options.yes or not ask_yes_or_no(f"Write the new card of {name} now?"):
            return code
        if not write_replacement_card(path, name):
            return 1
    show_message(f"Insert the new card into {name} and turn it on.")
    with lock_cluster(path, "node replace"), open_membership_editor(path) as editor:
        wait_for_first_boot(editor.session, editor.members.require_node(name), options.wait_s or FIRST_BOOT_S)
        editor.keep_applied_settings(name, with_edits=options.with_edits)
        report = editor.apply_plan(UpSettings(yes=options.yes, wheels=options.wheels, expects_data=True))
        return judge_newcomer(path, name, report) or conclude_set_up(editor, report)


def retire_board(path: Path, options: ReplaceOptions) -> int | None:
    """Ask for confirmation, take the backups off the node, stop it, forget its board, and make a new host key for its
    replacement. Returns the exit code, or None if the user declines."""
    name = options.node
    with open_membership_editor(path) as editor:
        editor.keep_applied_settings(name, with_edits=options.with_edits)
        editor.members.finish_interrupted_step()
        node = editor.members.require_node(name)
        inventory = editor.members.installed.merge_into(*read_for_nodes(path))[0]
        move = plan_backup_rescue(editor.session, inventory, name)
        left_behind = describe_other_losses(editor.session.pool, inventory, name)
        lines = [
            *describe_node_replacement(inventory, name, partial(describe_newest_backup, editor.session.pool, inventory)),
            *describe_protection(inventory, name, list_dead_nodes(editor.session, inventory), move),
            *left_behind,
        ]
        editor.session.watcher.clear_display()
        show_lines(*lines)
        loss = " without moving that data" if left_behind else ""
        if not confirm(f"Replace {name}{loss}? The current node with this name will be stopped.", yes=options.yes):
            show_message(NOTHING_DONE)
            return None
        if not options.force:
            require_majority_without(editor, node)
        if move and not (move.obstacle or move.is_empty):
            move_backups(editor.session, move, wheels=options.wheels)
            editor.members.edition = InventoryEdition(read_document(path).text, read_inventory(path))
            editor.keep_applied_settings(name, with_edits=options.with_edits)
        editor.ensure_stopped(node)
        editor.members.forget_board(name)
        missed = editor.report_missed_nodes(name)
    key_path = forget_host_key(path, name)
    make_host_key(path, name)
    show_message(f"a new board can now join as {name}; do not boot the old board from its old card again")
    show_message(f"  its new host key, for the card: {key_path}")
    return 1 if missed else 0


def describe_other_losses(pool: NodePool, inventory: Inventory, name: str) -> list[str]:
    """`describe_node_replacement` tells what becomes of the volumes without replicas."""
    unreplicated = [volume.name for volume in collect_used_volumes(inventory).values() if not is_replicated(volume)]
    return survey_data_left_behind(pool, inventory, name, fetch_holdings(pool, inventory.nodes), named=unreplicated)


def plan_backup_rescue(session: Session, inventory: Inventory, name: str) -> BackupMove | None:
    """`inventory` is what the Pis run. The owner's file names another Pi already if an earlier run was interrupted."""
    if inventory.backup is None or inventory.backup.node != name:
        return None
    written = session.inventory.backup
    if written is None or not written.node:
        raise PiclusterError("your edit of [backup] is not applied yet. Run picluster up first")
    return plan_backup_move(session.pool, inventory, name, target=written.node)


def list_dead_nodes(session: Session, inventory: Inventory) -> list[str]:
    reports = Cluster(session.pool, inventory).fetch_agent_reports()
    return [name for name in inventory.node_names if not any(name in report.hears for report in reports.values())]


def describe_protection(inventory: Inventory, name: str, dead: Collection[str], move: BackupMove | None) -> Iterator[str]:
    """Backups that cannot be copied are lost with the card, and the new card gets the next ones."""
    after = inventory
    if move and move.obstacle:
        yield f"  The backups on {name} cannot be copied: {move.obstacle}"
    elif move and inventory.backup and not move.is_empty:
        yield f"  First, {move.describe()}"
        after = replace(inventory, backup=replace(inventory.backup, to=move.target))
    is_kept = bool(move and not move.obstacle)
    yield from describe_costs(list_costs(inventory, after, dead=dead, stopped=[name], moves_backups=is_kept))


def wait_for_first_boot(session: Session, node: Node, timeout_s: float) -> None:
    """Wait until the node has booted. Raises PiclusterError if it has not in time."""
    missing = mark_all_as_missing([node])
    with open_probing_pool(session) as pool:
        if not any(NodeArrivals(pool, [node], missing, session.watcher).wait_for_nodes(timeout_s)):
            fix = f"When it is on, run: picluster node add {node.name}"
            raise PiclusterError(f"{node.name} has not appeared in time: {missing[node.name]}. {fix}")


def require_majority_without(editor: MembershipEditor, node: Node) -> None:
    """Raise PiclusterError if the voters would have no majority without this node."""
    inventory = editor.members.edition.inventory
    if node.name not in inventory.configuration.voters:
        return
    if problem := explain_majority_loss(
        inventory, Cluster(editor.session.pool, inventory).fetch_agent_reports(), [node.name]
    ):
        raise PiclusterError(f"{problem}, so no floating address would respond. Use --force to continue anyway")


COMMAND = Command(ReplaceOptions, run_replace)
