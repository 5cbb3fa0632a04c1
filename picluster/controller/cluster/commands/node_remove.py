"""Carries out `picluster node remove`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from picluster.agent.commands.own_machine import OwnMachineOption, confirm_own_machine
from picluster.controller.cluster.commands.cluster_key import rotate_cluster_key
from picluster.controller.cluster.commands.final_plan import is_complete
from picluster.controller.cluster.commands.node_set_up import (
    NOTHING_DONE,
    InstallOptions,
    forget_host_key,
    plan_backup_move,
    warn_of_even_voters,
)
from picluster.controller.commands.membership_editor import MembershipEditor, open_membership_editor
from picluster.controller.emptying.commands.procedure import Emptying
from picluster.controller.emptying.commands.survey import survey_cluster, survey_data_left_behind
from picluster.controller.emptying.edits import read_notes
from picluster.controller.emptying.plan import plan_emptying, predict_replicas
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.protection_costs import CostCode, describe_costs, list_costs
from picluster.core.console.command import Command
from picluster.core.console.dialogue import ask_yes_or_no, confirm, show_lines, show_message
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
    """Show the plan and ask for confirmation. Then hand over all that the node has, stop it, delete its secrets, take it out
    of the inventory, and update the other nodes. Returns the exit code."""
    name = options.node
    reset = options.reset
    if read_for_nodes(path)[0].node(name) is None:
        raise PiclusterError(f"there is no node {name} in {path}. If its removal was interrupted, run: picluster up")
    with open_membership_editor(path, gone=[name] if options.gone else []) as editor:
        members = editor.members
        editor.keep_applied_settings(name, with_edits=options.with_edits)
        if options.gone:
            members.count_as_silent(name)
        if not read_notes(members.edition.text, name):  # else the votes are settled, and only `up` can finish the step
            members.finish_interrupted_step()
        node = members.require_node(name)
        emptying = show_plan(editor, options)
        loss = " without moving that data" if show_data_left_behind(editor, emptying) else ""
        question = f"Remove {name} from {path}{' and uninstall picluster' if reset else ''}{loss}?"
        is_agreed = confirm(question, yes=options.yes)
        if not is_agreed or (
            reset and not confirm_own_machine(editor.session.inventory, [name], options.own_machine, "clean")
        ):
            show_message(NOTHING_DONE)
            return 0
        emptying.carry_out()
        is_reached = not options.gone and editor.hand_over(node)
        members.revoke_vote(name)
        if is_reached:
            editor.stop_or_uninstall(node, clean=reset)
        is_forgotten = editor.forget_in_slurm(name)
        members.remove_node(name)
        forget_host_key(path, name)
        report = editor.apply_plan(emptying.settings)
        has_lost_backups = bool(emptying.backups and emptying.backups.obstacle)
        if report and emptying.plan.volumes and not has_lost_backups:
            editor.relist_backups(report)
        emptying.await_records()
    if is_reached:
        show_message(f"✓ {name} was removed, and the cluster's keys were deleted from it. Its data is still on it")
    else:
        show_message(
            f"{name} was unreachable, so nothing on it was changed; keep it turned off, or its services will run again"
        )
    is_key_settled = is_reached or offer_key_rotation(path, options, may_ask=is_complete(report))
    warn_of_even_voters(editor.members.edition.inventory)
    if has_lost_backups:
        show_message(f"! The backups were lost with {name}. To make new ones now: picluster backup --new-repository")
    return 0 if is_complete(report) and is_forgotten and is_key_settled and (is_reached or not reset) else 1


def show_plan(editor: MembershipEditor, options: RemoveOptions) -> Emptying:
    """Print what goes where, and what protection that costs. Raises PiclusterError with all that cannot move."""
    name = options.node
    situation = survey_cluster(editor.session, editor.members, name, is_gone=options.gone)
    plan = plan_emptying(situation)
    obstacles = [*plan.obstacles]
    backups = None
    if situation.inventory.backup and situation.inventory.backup.node == name:
        backups = plan_backup_move(editor.session.pool, predict_replicas(situation, plan), name)
    if backups and backups.target and options.gone:
        backups = replace(backups, obstacle=f"{name} is gone")
    if backups and backups.obstacle and (name in situation.holdings or not backups.target):
        obstacles.append(f"the backups cannot be copied: {backups.obstacle}. Fix that, or set another `to` in [backup]")
    if options.reset and (floating := find_given_up_address(editor.session.inventory, name)):
        undo = f"picluster float {floating.address} --undo"
        obstacles.append(f"its former address {floating.address} now floats. Undo that first ({undo}), or omit --reset")
    editor.session.watcher.clear_display()
    if obstacles:
        raise PiclusterError("\n  ".join([f"{name} cannot be removed yet, so nothing was changed:", *obstacles]))
    # The owner's edits are not in this plan, so they get a question of their own.
    settings = UpSettings(yes=options.yes or not options.with_edits, wheels=options.wheels)
    emptying = Emptying(editor, situation, plan, backups, settings)
    dead = [other for other in situation.inventory.node_names if situation.snapshot and not situation.is_alive(other)]
    costs = list_costs(situation.running, emptying.preview(), dead=dead, moves_backups=emptying.keeps_backups)
    # The replica that an interrupted run has made for a move was never the app's protection.
    temporary = {transfer.subject for transfer in read_notes(situation.text, name).values() if transfer.unreplicated}
    exempt = {service.app_name for service in situation.running.services if service.address in temporary}
    costs = [cost for cost in costs if cost.subject not in exempt or cost.code is CostCode.BACKUPS_BESIDE_DATA]
    lines = [*plan.lines, *([backups.describe()] if backups else [])]
    show_lines(*([f"Before {name} leaves:"] if lines else []), *(f"  {line}" for line in lines), *describe_costs(costs))
    return emptying


def show_data_left_behind(editor: MembershipEditor, emptying: Emptying) -> bool:
    """Print the data that no other Pi gets, and tell whether there is any."""
    situation = emptying.situation
    pool = editor.session.pool
    lines = survey_data_left_behind(pool, situation.running, situation.node, situation.holdings, moved=emptying.plan.volumes)
    editor.session.watcher.clear_display()
    if lines:
        show_lines(*lines)
    return bool(lines)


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
