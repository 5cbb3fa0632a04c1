"""Add, remove or replace nodes of a running cluster.

    picluster node add pi4 --address 192.168.1.24      add it to the inventory and set it up
    picluster node add pi4 --voter                     make it a voter, even if it is already in the inventory
    picluster node remove pi3 --reset                  take it out of the cluster and uninstall picluster there
    picluster node replace pi2                         stop it, write a new card, and set up the new pi2

It edits the inventory and keeps its comments. After an interruption, run it again. See docs/guides/nodes.md.

Exit code 0: done; 1: done, but some nodes were unreachable or the new one is unhealthy; 2: not done.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import explain_majority_loss
from picluster.agent.commands.own_machine import OwnMachineOption, confirm_own_machine
from picluster.cards.commands.replacement_card import write_replacement_card
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.commands.cluster_setup import set_up_cluster
from picluster.controller.commands.membership_editor import MembershipEditor, open_membership_editor
from picluster.controller.commands.set_up_options import WheelsOption, parse_wait
from picluster.controller.commands.up_run import UpRun, UpSettings
from picluster.controller.recovery.plan_description import describe_node_replacement
from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.dialogue import ask_yes_or_no, confirm, show_lines, show_message
from picluster.core.console.options import Completion, YesOption, flag, option, word
from picluster.core.model.inventory import Node, Role
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory
from picluster.inventory.files import read_for_nodes
from picluster.inventory.toml.editor import Setting
from picluster.provision.commands.forget_host import remove_known_host_key
from picluster.provision.commands.ssh_session import lock_cluster
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.services.old_addresses.ports import find_given_up_address

NOTHING_DONE = "nothing was done"
FIRST_BOOT_S = 1_800.0


class InstallOptions(InventoryWord, WheelsOption, YesOption):
    with_edits: bool = flag("--with-edits", help="also apply the inventory's pending edits to services")


class AddOptions(InstallOptions):
    node: str = word("NODE", completes=Completion.NODES, help="the name of the node, such as pi4")
    address: str | None = option("--address", help="the node's IP address (default: found by mDNS)")
    user: str | None = option("--user", help="the user to log in as (default: from the inventory)")
    voter: bool = flag("--voter", help="give the node a vote once it is set up")
    witness: bool = flag("--witness", help="add the node as a witness, which votes but never holds an address")


class RemoveOptions(InventoryWord, OwnMachineOption, YesOption):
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
        if not confirm(f"Add {options.node} to {path}?", yes=options.yes):
            show_message(NOTHING_DONE)
            return 0
        up_settings = UpSettings(yes=options.yes, limit=(options.node,), wheels=options.wheels)
        settings = build_node_settings(options.address, options.user, witness=options.witness)
        return add_node(path, up_settings, settings, voter=options.voter, with_edits=options.with_edits)


def run_remove(options: RemoveOptions) -> int:
    """Remove the node from the cluster while the inventory is locked, and return the exit code."""
    path = find_inventory(options.inventory)
    with lock_cluster(path, "node remove"):
        return remove_node(path, options.node, options.own_machine, reset=options.reset, gone=options.gone, yes=options.yes)


def run_replace(options: ReplaceOptions) -> int:
    """Stop the old board, write the new card, wait for the Pi, and add it."""
    path = find_inventory(options.inventory)
    name = options.node
    with lock_cluster(path, "node replace"):
        retired = retire_board(path, name, with_edits=options.with_edits, force=options.force, yes=options.yes)
    if retired is None:
        return 0
    code, installed = retired
    show_message(f"  if you stop here, resume with: picluster image flash {name}, then: picluster node add {name}")
    if not options.wait_s:
        if options.yes or not ask_yes_or_no(f"Write the new card of {name} now?"):
            return code
        if not write_replacement_card(path, name):
            return 1
    show_message(f"Insert the new card into {name} and turn it on.")
    up_settings = UpSettings(yes=True, limit=(name,), wheels=options.wheels)
    set_up_cluster(path, replace(up_settings, wait_s=options.wait_s or FIRST_BOOT_S, installed=installed, expects_data=True))
    with lock_cluster(path, "node replace"):
        return add_node(path, up_settings, {}, voter=False, with_edits=options.with_edits)


# ── add ─────────────────────────────────────────────────────────────────────────────────────────────────────────────────


def add_node(path: Path, up_settings: UpSettings, settings: Mapping[str, Setting], *, voter: bool, with_edits: bool) -> int:
    """Add a node to the inventory, set it up, give it a vote if `voter` is set, and return the exit code.

    The node is the only one in `up_settings.limit`. A node that the Pis know already gets the services that they run; with
    `with_edits`, it gets those of the inventory at `path` instead.
    """
    [name] = up_settings.limit
    with open_membership_editor(path, newcomer=name) as editor:
        is_known = editor.keep_installed_services(name, with_edits=with_edits)
        editor.members.finish_interrupted_step()
        warn_of_ignored_settings(editor, path, name, settings)
        editor.members.add_node(name, settings)
        missed = editor.report_missed_nodes(name)
        make_host_key(path, name)
        if code := set_up_node(editor, name, replace(up_settings, expects_data=is_known)):
            vote = " It does not vote yet." if voter else ""
            show_message(f"{name} is in {path} but is not set up.{vote} Run this again when it is reachable")
            return code
        if voter and settings.get("role") != Role.WITNESS.value:
            editor.members.finish_interrupted_step()
            editor.members.give_vote(name)
            missed = editor.report_missed_nodes()
        missed |= editor.renew_daemons()
        editor.warn_of_missing_data()
    warn_of_even_voters(path)
    return 1 if missed else 0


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


def set_up_node(editor: MembershipEditor, name: str, up_settings: UpSettings) -> int:
    """Run `up` for one node. Return its exit code, or 0 if only other nodes have problems."""
    up_run = UpRun(editor.session, replace(up_settings, installed=editor.members.installed))
    up_round = up_run.plan_and_apply([name])
    if up_round.report is None:
        return 0
    code = up_run.print_result(up_round.plan, up_round.report)
    health = up_round.report.standing
    return code if up_round.report.failed or health is None or name in health.unheard else 0


# ── remove ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def remove_node(path: Path, name: str, own_machine: str | None, *, reset: bool, gone: bool, yes: bool) -> int:
    """Ask for confirmation, move the node's addresses away, revoke its vote, stop its agent, and delete it from the
    inventory.

    `reset` also uninstalls picluster there, and `gone` means that the node is off for good. Returns the exit code. `yes`
    skips the confirmation. To reset the machine that runs this command, its node name must also be typed, or given as
    `own_machine`.
    """
    with open_membership_editor(path) as editor:
        if gone:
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
        is_agreed = confirm(f"Remove {name} from {path}{' and uninstall picluster' if reset else ''}?", yes=yes)
        if not is_agreed or (reset and not confirm_own_machine(editor.session.inventory, [name], own_machine, "clean")):
            show_message(NOTHING_DONE)
            return 0
        is_reached = not gone and editor.hand_over(node)
        editor.members.revoke_vote(name)
        if is_reached:
            editor.stop_or_uninstall(node, clean=reset)
        editor.members.remove_node(name)
        missed = editor.report_missed_nodes(name) | editor.renew_daemons()
    forget_host_key(path, name)
    if not is_reached:
        show_message(
            f"{name} was unreachable, so nothing on it was changed; keep it turned off, or its agent will run again"
        )
    warn_of_even_voters(path)
    return 1 if missed or (reset and not is_reached) else 0


# ── replace ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def retire_board(path: Path, name: str, *, with_edits: bool, force: bool, yes: bool) -> tuple[int, InstalledServices] | None:
    """Ask for confirmation, stop the node, forget its board, and make a new host key for its replacement.

    Returns the exit code and the services for the new card, or None if the user declines. The services are those that the
    Pis run, or with `with_edits` those of the inventory at `path`. `force` skips the check that a majority remains without
    the node, and `yes` skips the confirmation.
    """
    with open_membership_editor(path) as editor:
        editor.keep_installed_services(name, with_edits=with_edits)
        editor.members.finish_interrupted_step()
        node = editor.members.require_node(name)
        editor.session.watcher.clear_display()
        show_lines(*describe_node_replacement(editor.members.installed.merge_into(*read_for_nodes(path))[0], name))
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
    return 1 if missed else 0, editor.members.installed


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
