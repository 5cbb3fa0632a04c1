"""What the plan of `up` says and does about protection."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from picluster.backup.relocation import BackupMove, judge_backup_move, list_repositories
from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.protection.costs import CostCode, describe_costs, list_costs
from picluster.core.model.inventory import Inventory
from picluster.errors import ProvisionError
from picluster.provision.nodes.pool import NodePool


def find_backup_move(pool: NodePool, situation: EditSituation) -> BackupMove | None:
    """Return the move of the backups if the edit takes them from one Pi to another.

    A Pi that has missed such an edit still holds them by its own inventory. They follow when it is back, if they can.
    """
    target = situation.asked.backup.node if situation.asked.backup else ""
    if not target or situation.is_recovery:
        return None
    newest = _find_newest_inventory(situation.seen.values())
    current = newest.backup.node if newest and newest.backup else ""
    late = [name for name, inventory in situation.list_inventories() if inventory.backup and inventory.backup.node == name]
    for source in (name for name in (current, *late) if name not in ("", target)):
        move = judge_backup_move(source, target, list_repositories(pool, situation.asked, (source, target)))
        if source == current or (move.size_bytes and not move.obstacle):
            return move
    return None


def describe_edit_costs(situation: EditSituation, dead: Collection[str], move: BackupMove | None) -> list[str]:
    """Return the plan's lines. A recovery has said already what it gives up."""
    before = _find_newest_inventory(situation.seen.values())
    if before is None or situation.is_recovery:
        return []
    costs = list_costs(before, situation.asked, dead=dead, moves_backups=bool(move and not move.obstacle))
    return [*([move.describe()] if move else []), *describe_costs(costs)]


def refuse_unplanned_backup_edit(nodes: Iterable[Holdings], pushed: Inventory | None) -> None:
    """Raise ProvisionError if an inventory that is sent without a plan would leave backups behind."""
    before = _find_newest_inventory(nodes)
    if before and pushed and any(cost.code is CostCode.BACKUPS_LOST for cost in list_costs(before, pushed)):
        raise ProvisionError("[backup] has unapplied changes that affect existing backups. Apply them first: picluster up")


def _find_newest_inventory(nodes: Iterable[Holdings]) -> Inventory | None:
    """A node that was off may have an older one, whose protection was given up by an earlier plan."""
    dated = [((one.inventory.configuration.epoch, one.installed_s), one.inventory) for one in nodes if one.inventory]
    return max(dated, key=lambda pair: pair[0])[1] if dated else None
