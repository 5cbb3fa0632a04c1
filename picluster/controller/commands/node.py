"""Add, remove or replace nodes of a running cluster.

    picluster node add pi4 --address 192.168.1.24      add it to the inventory and set it up
    picluster node add pi4 --voter                     make it a voter, even if it is already in the inventory
    picluster node remove pi3 --reset                  take it out of the cluster and uninstall picluster there
    picluster node replace pi2                         stop it, write a new card, and set up the new pi2

It edits the inventory, keeps its comments, and updates all nodes. Your other edits wait for `picluster up`.
After an interruption, run it again. See docs/guides/nodes.md.

Exit code 0: done; 1: done, but a node is not up to date or the new one is unhealthy; 2: not done.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import explain_majority_loss
from picluster.agent.commands.own_machine import OwnMachineOption, confirm_own_machine
from picluster.cards.commands.replacement_card import write_replacement_card
from picluster.controller.cluster.commands.cluster_key import rotate_cluster_key
from picluster.controller.cluster.commands.final_plan import is_complete
from picluster.controller.commands.cluster_setup import open_probing_pool
from picluster.controller.commands.membership_editor import MembershipEditor, open_membership_editor
from picluster.controller.commands.set_up_options import WheelsOption, parse_wait
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.report import Report
from picluster.controller.plan.wait_for_nodes import NodeArrivals, mark_all_as_missing
from picluster.controller.recovery.plan_description import describe_node_replacement
from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.dialogue import ask_yes_or_no, confirm, show_lines, show_message
from picluster.core.console.options import Completion, YesOption, flag, option, word
from picluster.core.model.inventory import Node, Role
from picluster.core.system.files import create_file
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory
from picluster.inventory.files import read_for_nodes
from picluster.inventory.toml.editor import Setting
from picluster.provision.commands.forget_host import remove_known_host_key
from picluster.provision.commands.ssh_session import Session, lock_cluster
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.services.old_addresses.ports import find_given_up_address
from picluster.volumes.commands.newest_backup import describe_newest_backup

NOTHING_DONE = "nothing was done"
FIRST_BOOT_S = 1_800.0


class InstallOptions(InventoryWord, WheelsOption, YesOption):
    with_edits: bool = flag("--with-edits", help="also apply the edits that wait for `picluster up`")


class AddOptions(InstallOptions):
    node: str = word("NODE", completes=Completion.NODES, help="the name of the node, such as pi4")
    address: str | None = option("--address", help="the node's IP address (default: found by mDNS)")
    user: str | None = option("--user", help="the user to log in as (default: from the inventory)")
    voter: bool = flag("--voter", help="give the node a vote once it is set up")
    witness: bool = flag("--witness", help="add the node as a witness, which votes but never holds an address")


class RemoveOptions(InstallOptions, OwnMachineOption):
    node: str = word("NODE", completes=Completion.NODES, help="the name of the node, such as pi3")
    reset: bool = flag("--reset", help="also uninstall picluster from the node")
    gone: bool = flag("--gone", help="the node is permanently off; remove it without waiting for it")


class ReplaceOptions(InstallOptions):
    node: str = word("NODE", completes=Completion.NODES, help="the name of the node, such as pi2")
    force: bool = flag("--force", help="continue even if the cluster loses its majority and all addresses go down")
    wait_s: float | None = option(
        "--wait",
        parse=parse_wait,
        metavar="TIME",
        help="how long to wait for a card that you flash yourself, such as 10m",
    )


def run_add(options: AddOptions) -> int:
    """Ask for confirmation, add the node to the cluster, and return the exit code."""
    path = find_inventory(options.inventory)
    with lock_cluster(path, "node add"):
        if not confirm(describe_addition(path, options.node, voter=options.voter), yes=options.yes):
            show_message(NOTHING_DONE)
            return 0
        return add_node(path, options)


def run_remove(options: RemoveOptions) -> int:
    """Remove the node from the cluster while the inventory is locked, and return the exit code."""
    path = find_inventory(options.inventory)
    with lock_cluster(path, "node remove"):
        return remove_node(path, options)


def run_replace(options: ReplaceOptions) -> int:
    """Stop the old board, write the new card, wait for the Pi, and set it up."""
    path = find_inventory(options.inventory)
    name = options.node
    with lock_cluster(path, "node replace"):
        code = retire_board(path, name, with_edits=options.with_edits, force=options.force, yes=options.yes)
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


# ── add ─────────────────────────────────────────────────────────────────────────────────────────────────────────────────


def describe_addition(path: Path, name: str, *, voter: bool) -> str:
    """Return the question that `node add` asks first."""
    inventory = read_for_nodes(path)[0]
    if inventory.node(name) is None:
        return f"Add {name} to {path}{' and give it a vote' * voter}?"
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
    warn_of_even_voters(path)
    return code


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


def judge_newcomer(path: Path, name: str, report: Report | None, *, awaits_vote: bool = False) -> int:
    """Return 0 if the plan has set the node up and the others hear it. Otherwise say so, and return the exit code."""
    if report is None:
        return 1
    has_failed = any(node.node == name for node in report.failed)
    if not has_failed and report.standing is not None and name not in report.standing.unheard:
        return 0
    vote = " It does not vote yet." * awaits_vote
    command = f"picluster node add {name}{' --voter' * awaits_vote}"
    show_message(f"{name} is in {path} but is not set up.{vote} When it is reachable, run: {command}")
    return 2 if has_failed else 1


def conclude_set_up(editor: MembershipEditor, report: Report | None) -> int:
    """Say which data a new card lacks, and return the exit code."""
    if report is not None:
        editor.relist_backups(report)
    editor.warn_of_missing_data()
    return 0 if is_complete(report) else 1


# ── remove ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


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


# ── replace ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def retire_board(path: Path, name: str, *, with_edits: bool, force: bool, yes: bool) -> int | None:
    """Ask for confirmation, stop the node, forget its board, and make a new host key for its replacement.

    Returns the exit code, or None if the user declines. `force` skips the check that a majority remains without the node.
    """
    with open_membership_editor(path) as editor:
        editor.keep_applied_settings(name, with_edits=with_edits)
        editor.members.finish_interrupted_step()
        node = editor.members.require_node(name)
        inventory = editor.members.installed.merge_into(*read_for_nodes(path))[0]
        lines = [
            *describe_node_replacement(inventory, name, partial(describe_newest_backup, editor.session.pool, inventory))
        ]
        editor.session.watcher.clear_display()
        show_lines(*lines)
        if not confirm(f"Replace {name}? The current node with this name will be stopped.", yes=yes):
            show_message(NOTHING_DONE)
            return None
        if not force:
            require_majority_without(editor, node)
        editor.ensure_stopped(node)
        editor.members.forget_board(name)
        missed = editor.report_missed_nodes(name)
    key_path = forget_host_key(path, name)
    make_host_key(path, name)
    show_message(f"a new board can now join as {name}; do not boot the old board from its old card again")
    show_message(f"  its new host key, for the card: {key_path}")
    return 1 if missed else 0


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


# ── shared ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def make_host_key(path: Path, name: str) -> None:
    """Make the host key for the node's card, if there is none."""
    make_secrets(path, [name], Keyring.fresh, make_key_pair, create_file)


def forget_host_key(path: Path, name: str) -> Path:
    """Delete the host key that was made for the node's card, and its known host keys; returns the path of the former."""
    key_path = open_secrets(path).host_key_path(name)
    key_path.unlink(missing_ok=True)
    Path(f"{key_path}.pub").unlink(missing_ok=True)
    remove_known_host_key(path, name)
    return key_path


def warn_of_even_voters(path: Path) -> None:
    """Print a warning if the inventory has an even number of voters and no tie breaker."""
    configuration = read_for_nodes(path)[0].configuration
    count = len(configuration.voters)
    if count % 2 == 0 and not configuration.tie_breaker:
        show_message(f"{count} voters tolerate no more failures than {count - 1}: add a voter, or remove one")


COMMAND = CommandGroup(
    Subcommand(
        "add",
        "add a node to the inventory of a running cluster and set it up",
        Command(AddOptions, run_add),
        "    picluster node add pi4 --address 192.168.1.24    add the Pi at this address\n"
        "    picluster node add pi4 --voter                   also give it a vote, even if it was added before\n\n"
        "After an interruption, run the command again. See docs/guides/nodes.md.",
    ),
    Subcommand(
        "remove",
        "move a node's addresses elsewhere and remove it from the cluster",
        Command(RemoveOptions, run_remove),
        "    picluster node remove pi3 --reset    remove pi3 and uninstall picluster from it\n"
        "    picluster node remove pi3 --gone     remove a Pi that is permanently off\n\n"
        "After an interruption, run the command again. See docs/guides/nodes.md.",
    ),
    Subcommand(
        "replace",
        "replace a node's board or card, keeping its name",
        Command(ReplaceOptions, run_replace),
        "    picluster node replace pi2               stop pi2, write a new card and set it up\n"
        "    picluster node replace pi2 --wait 10m    stop pi2 and wait for a card that you write yourself\n\n"
        "See docs/guides/nodes.md.",
    ),
)
