"""The options and steps that `picluster node add`, `remove` and `replace` share."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from picluster.apps.commands.first_backup import choose_backup_node, set_backup_node
from picluster.backup.relocation import BackupMove, RepositoryFiles, copy_backups, judge_backup_move, list_repositories
from picluster.controller.cluster.commands.final_plan import (
    apply_final_plan,
    fetch_set_up_nodes,
    find_applied_settings,
    is_complete,
)
from picluster.controller.commands.membership_editor import MembershipEditor
from picluster.controller.commands.set_up_options import WheelsOption
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.report import Report
from picluster.controller.protection_costs import advise_on_voters
from picluster.core.console.dialogue import show_message
from picluster.core.console.options import YesOption, flag
from picluster.core.model.inventory import Inventory, Role
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.errors import PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory.commands.inventory_option import InventoryWord
from picluster.inventory.files import read_document
from picluster.provision.commands.forget_host import remove_known_host_key
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.pool import NodePool
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair

NOTHING_DONE = "nothing was done"


class InstallOptions(InventoryWord, WheelsOption, YesOption):
    with_edits: bool = flag("--with-edits", help="also apply the edits that wait for `picluster up`")


def judge_newcomer(path: Path, name: str, report: Report | None, *, awaits_vote: bool = False) -> int:
    """Return 0 if the plan has set the node up and the others hear it. Otherwise say so, and return the exit code."""
    if report is None:
        return 1
    has_failed = any(node.node == name for node in report.failed)
    if not has_failed and report.standing is not None and name not in report.standing.unheard:
        return 0
    vote = " It does not vote yet." if awaits_vote else ""
    command = f"picluster node add {name}{' --voter' if awaits_vote else ''}"
    show_message(f"{name} is in {path} but is not set up.{vote} When it is reachable, run: {command}")
    return 2 if has_failed else 1


def conclude_set_up(editor: MembershipEditor, report: Report | None) -> int:
    """Say which data a new card lacks, and return the exit code."""
    if report is not None:
        editor.relist_backups(report)
    editor.warn_of_missing_data()
    return 0 if is_complete(report) else 1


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


def warn_of_even_voters(inventory: Inventory) -> None:
    """Print a warning if the inventory has an even number of voters and no tie breaker."""
    if advice := advise_on_voters(inventory):
        show_message(f"! {advice}")


def plan_backup_move(pool: NodePool, inventory: Inventory, source: str, *, target: str = "") -> BackupMove | None:
    """Return None unless `source` has the repository. The result has no target if no other member answers.

    `target` is preferred, and next a Pi to which an interrupted run has copied a part.
    """
    if inventory.backup is None or inventory.backup.node != source:
        return None
    others = [node for node in inventory.nodes if node.role is Role.MEMBER and node.name != source]
    repositories = list_repositories(pool, inventory, [source, *(node.name for node in others)])
    rooms = {name: files.room_bytes for name, files in repositories.items() if isinstance(files, RepositoryFiles)}
    moves = [judge_backup_move(source, node.name, repositories) for node in others if node.name in rooms]
    if not moves:
        return BackupMove(source, "", obstacle="no other Pi responds" if others else "there is no other Pi")
    best = min((bool(move.obstacle), move.target != target, move.size_bytes) for move in moves)
    by_target = {
        move.target: move for move in moves if (bool(move.obstacle), move.target != target, move.size_bytes) == best
    }
    candidates = tuple(node for node in others if node.name in by_target)
    return by_target[choose_backup_node(replace(inventory, nodes=candidates), rooms)]


def move_backups(session: Session, move: BackupMove, *, wheels: Path | None = None) -> None:
    """Copy the backups, write their new place to the inventory, and update the Pis without a question. Other edits wait.

    Raises PiclusterError, also if the target could not be updated. The caller holds the cluster's lock.
    """
    installed = find_applied_settings(session, fetch_set_up_nodes(session))
    copy_backups(session.pool, session.inventory, move)
    document = read_document(session.path)
    replace_file_without_backup(session.path, document.encode(set_backup_node(document.text, move.target)))
    installed = replace(installed, edited=frozenset({("backup", "to")}))
    report = apply_final_plan(session, UpSettings(yes=True, wheels=wheels, installed=installed), is_step=True)
    if report is None or any(node.node == move.target for node in report.failed):
        raise PiclusterError(f"{move.target} is not ready for the backups yet. Run this again")
