"""Takes the backups off a Pi that is about to go."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from picluster.apps.commands.first_backup import choose_backup_node, set_backup_node
from picluster.backup.relocation import BackupMove, RepositoryFiles, copy_backups, judge_backup_move, list_repositories
from picluster.controller.cluster.commands.final_plan import (
    apply_final_plan,
    fetch_set_up_nodes,
    find_applied_settings,
)
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.model.inventory import Inventory, Role
from picluster.core.system.files import replace_file_without_backup
from picluster.errors import PiclusterError
from picluster.inventory.files import read_document
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.pool import NodePool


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
