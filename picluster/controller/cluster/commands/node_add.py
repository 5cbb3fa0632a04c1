"""Carries out `picluster node add`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from picluster.controller.cluster.commands.node_set_up import (
    NOTHING_DONE,
    InstallOptions,
    conclude_set_up,
    judge_newcomer,
    make_host_key,
    warn_of_even_voters,
)
from picluster.controller.commands.membership_editor import MembershipEditor, open_membership_editor
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.protection_costs import describe_even_voters
from picluster.core.balance import BALANCE_COMMAND
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import Completion, flag, option, word
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.services import RunMode
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_for_nodes
from picluster.inventory.toml.editor import Setting
from picluster.provision.commands.ssh_session import lock_cluster


class AddOptions(InstallOptions):
    node: str = word("NODE", completes=Completion.NODES, help="the name of the node, such as pi4")
    address: str | None = option("--address", help="the node's IP address (default: found by mDNS)")
    user: str | None = option("--user", help="the user to log in as (default: from the inventory)")
    voter: bool = flag("--voter", help="give the node a vote once it is set up")
    witness: bool = flag("--witness", help="add the node as a witness, which votes but never holds an address")


def run_add(options: AddOptions) -> int:
    """Ask for confirmation, add the node to the cluster, and return the exit code."""
    path = find_inventory(options.inventory)
    with lock_cluster(path, "node add"):
        inventory = read_for_nodes(path)[0]
        votes = options.voter or (options.witness and inventory.node(options.node) is None)
        voters = inventory.configuration.voters
        # The gateway stops breaking ties with any new vote.
        if votes and options.node not in voters and (problem := describe_even_voters(len(voters) + 1)):
            show_message(f"! {problem}")
        if not confirm(describe_addition(path, inventory, options.node, voter=options.voter), yes=options.yes):
            show_message(NOTHING_DONE)
            return 0
        return add_node(path, options)


def describe_addition(path: Path, inventory: Inventory, name: str, *, voter: bool) -> str:
    """Return the question that `node add` asks first."""
    if inventory.node(name) is None:
        return f"Add {name} to {path}{' and give it a vote' if voter else ''}?"
    action = "Give it a vote" if voter and name not in inventory.configuration.voters else "Set it up"
    return f"{name} is already in {path}. {action}?"


def add_node(path: Path, options: AddOptions) -> int:
    """Add a node to the inventory, update all nodes, give it a vote if that is asked for, and return the exit code."""
    name = options.node
    settings = build_node_settings(options.address, options.user, witness=options.witness)
    with open_membership_editor(path, newcomer=name) as editor:
        is_known = editor.keep_applied_settings(name, with_edits=options.with_edits)
        up_settings = UpSettings(yes=options.yes, wheels=options.wheels, expects_data=is_known)
        editor.members.finish_interrupted_step()
        warn_of_ignored_settings(editor, path, name, settings)
        editor.members.add_node(name, settings)
        make_host_key(path, name)
        gets_vote = options.voter and name not in editor.members.edition.configuration.voters
        # A voter without an agent would count against the majority.
        if gets_vote and not editor.members.is_running(name):
            if code := judge_newcomer(path, name, editor.apply_plan(up_settings), awaits_vote=True):
                return code
            editor.members.finish_interrupted_step()
            up_settings = replace(up_settings, yes=True)
        if gets_vote:
            editor.members.give_vote(name)
        report = editor.apply_plan(up_settings, is_quiet=gets_vote)
        if gets_vote:
            show_message(f"✓ {name} now votes. The voters are {join_with_and(editor.members.edition.configuration.voters)}")
        code = judge_newcomer(path, name, report) or conclude_set_up(editor, report)
    warn_of_even_voters(editor.members.edition.inventory)
    if not code:
        show_lines(*describe_uses(editor.members.edition.inventory, name))
    return code


def describe_uses(inventory: Inventory, name: str) -> list[str]:
    """Return the commands that put a new member to use. There are none once it has data, or while no app could move."""
    node = inventory.node(name)
    apps = [service for service in inventory.services if service.run is RunMode.ONCE]
    has_data = any(name in volume.nodes for service in apps for volume in service.mounted_volumes)
    if node is None or node.role is Role.WITNESS or has_data:
        return []
    uses = (
        [("move an app there", f"picluster move APP --to {name}"), ("spread all apps evenly", BALANCE_COMMAND)]
        if apps
        else []
    )
    uses.append(("let it replace another Pi", "picluster node remove OLD"))
    return [f"{name} is ready. You can now:", *(f"  {f'{use}:':<28}{command}" for use, command in uses)]


def warn_of_ignored_settings(editor: MembershipEditor, path: Path, name: str, settings: Mapping[str, Setting]) -> None:
    """Print the settings that are not written because the node is in the inventory already, with other values."""
    node = editor.members.edition.inventory.node(name)
    if node is None:
        return
    current = {"address": str(node.address or ""), "user": node.access.user, "role": node.role.value}
    differing = {key: value for key, value in settings.items() if str(value) != current[key]}
    for key, value in differing.items():
        description = f"{key} = {current[key]}" if current[key] else f"no {key}"
        editor.session.watcher.clear_display()
        show_message(f"{node.name} is already in {path} with {description}. To use {value}, edit the file")


def build_node_settings(address: str | None, user: str | None, *, witness: bool) -> Mapping[str, Setting]:
    """Return the inventory keys of a new node, without those that the user has not given.

    `witness` adds the role of a witness; without it, no role is set.
    """
    role = Role.WITNESS.value if witness else None
    settings = {"role": role, "address": address, "user": user}
    return {key: value for key, value in settings.items() if value is not None}


COMMAND = Command(AddOptions, run_add)
