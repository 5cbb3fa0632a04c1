"""Compares two inventories by what the cluster survives, for plans to say before their question. Pure."""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Iterator

from picluster.backup.relocation import BackupMove, judge_backup_move, list_repositories
from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_with_and, spell_count
from picluster.errors import ProvisionError
from picluster.inventory.survival import is_attached_device, list_needed_paths, list_possible_hosts
from picluster.provision.nodes.pool import NodePool


class CostCode(enum.Enum):
    FEWER_FAILURES = enum.auto()
    """The cluster survives fewer dead Pis, or the subject does."""
    ONE_COPY = enum.auto()
    NO_COPY = enum.auto()
    BACKUPS_LOST = enum.auto()
    """Existing versions are out of reach, or no new ones are made."""
    BACKUPS_BESIDE_DATA = enum.auto()


@frozen_dataclass
class Cost:
    code: CostCode
    subject: str
    """An app, an address or a place of backups; empty for the whole cluster."""
    text: str
    """A sentence, in which `{}` stands for the subject."""


def list_costs(
    before: Inventory,
    after: Inventory,
    *,
    dead: Collection[str] = (),
    stopped: Collection[str] = (),
    moves_backups: bool = False,
) -> list[Cost]:
    """Return the protection that `after` lacks, both for good and as long as the `dead` nodes are off.

    The `stopped` nodes get new cards, and are off until then. With `moves_backups`, the first repository takes its versions
    along. An app that is removed is no cost.
    """
    costs: dict[tuple[CostCode, str], Cost] = {}
    # A node that is stopped was either off already, or counts in the comparison with the dead ones.
    for off in [{*dead}] if stopped else [set(), {*dead}]:
        off_after = off | {*stopped}
        away = [name for name in after.node_names if name in off_after]
        condition = f"until {join_with_and(away)} {'is' if len(away) == 1 else 'are'} back, " if away else ""
        for cost in (*_compare_failures(before, off, after, off_after), *_compare_copies(before, off, after, off_after)):
            costs.setdefault((cost.code, cost.subject), Cost(cost.code, cost.subject, condition + cost.text))
    return [*costs.values(), *_compare_backups(before, after, stopped, moves_backups=moves_backups)]


def describe_costs(costs: Iterable[Cost]) -> list[str]:
    """Return a line for each cost. Apps with the same cost share one."""
    subjects: dict[str, list[str]] = {}
    for cost in costs:
        subjects.setdefault(cost.text, []).append(cost.subject)
    return [f"! {text.replace('{}', join_with_and(names), 1)}" for text, names in subjects.items()]


def advise_on_voters(inventory: Inventory, dead: Collection[str] = ()) -> str:
    """Return what is wrong with an even number of voters, and the cure; or an empty string."""
    problem = describe_even_voters(len(inventory.configuration.electorate))
    return problem and f"{problem}. {_advise_on_next_voter(inventory, dead)}"


def describe_even_voters(count: int) -> str:
    """Return an empty string if the count is odd."""
    if count % 2:
        return ""
    return (
        "with two voters, all apps stop if either fails" if count == 2 else f"{count} voters are no safer than {count - 1}"
    )


def _advise_on_next_voter(inventory: Inventory, dead: Collection[str]) -> str:
    voters = inventory.configuration.voters
    spare = next((node for node in inventory.nodes if node.name not in (*voters, *dead) and node.role is Role.MEMBER), None)
    if spare:
        return f"Give {spare.name} a vote: picluster node add {spare.name} --voter"
    return "Add a Pi with picluster node add NAME --voter, or a NAS with picluster node add NAME --witness"


# ── failures ────────────────────────────────────────────────────────────────────────────────────────────────────────────


def _count_spare_votes(inventory: Inventory, off: Collection[str]) -> int:
    """The result is negative without a majority."""
    configuration = inventory.configuration
    return len(configuration.electorate - {*off}) - configuration.majority


def _find_hosts(inventory: Inventory, off: Collection[str]) -> dict[str, tuple[list[str], bool]]:
    """Return the nodes that can run each app, or hold each address without one, and whether that needs a majority."""
    hosts: dict[str, tuple[list[str], bool]] = {}
    for service in inventory.services:
        names, needs_votes = hosts.get(service.app_name, (list(inventory.node_names), False))
        possible = list_possible_hosts(inventory, service)
        names = [name for name in names if name in possible and name not in off]
        hosts[service.app_name] = (names, needs_votes or bool(service.address))
    for floating in inventory.configuration.addresses:
        if not inventory.services_of(floating.name):
            hosts.setdefault(floating.name, ([name for name in floating.candidate_names if name not in off], True))
    return hosts


def _list_tied_apps(inventory: Inventory) -> set[str]:
    """These run only where their device is plugged in."""
    return {one.app_name for one in inventory.services if any(map(is_attached_device, list_needed_paths(one)))}


def _compare_failures(before: Inventory, off: set[str], after: Inventory, off_after: set[str]) -> Iterator[Cost]:
    spare_before = _count_spare_votes(before, off)
    spare = _count_spare_votes(after, off_after)
    if spare < spare_before:
        text = "the voters have no majority, so all apps stop" if spare < 0 else f"the cluster {_describe_survival(spare)}"
        if spare == 0 and not off_after & after.configuration.electorate and len(after.nodes) > 1:
            text += f", so failover is off. {_advise_on_next_voter(after, off_after)}"
        yield Cost(CostCode.FEWER_FAILURES, "", text)
    earlier_hosts = _find_hosts(before, off)
    tied_before = _list_tied_apps(before)
    tied = _list_tied_apps(after)
    earlier_names = {new.app_name: old.app_name for old, new in _pair_services(before, after)}
    for name, (hosts, needs_votes) in _find_hosts(after, off_after).items():
        earlier_name = earlier_names.get(name, name)
        if earlier_name not in earlier_hosts or earlier_name in tied_before:
            continue
        # Apps that outlive the majority anyway are compared only up to it, or up to one failure.
        limit = min(spare_before, spare) if needs_votes else max(1, min(spare_before, spare))
        survived = min(len(earlier_hosts[earlier_name][0]) - 1, limit)
        if len(hosts) - 1 < survived:
            effect = f"only {join_with_and(hosts)} can run {{}}" if hosts else "no Pi can run {}"
            yield Cost(
                CostCode.FEWER_FAILURES, name, f"{effect}, which {_describe_survival(len(hosts) - 1)}" if hosts else effect
            )
        elif name in tied and survived > 0:
            yield Cost(CostCode.FEWER_FAILURES, name, "{} can run only where the attached device is, and cannot fail over")


def _describe_survival(count: int) -> str:
    return (
        f"survives only {spell_count(count)} failed Pi{'s' if count > 1 else ''}" if count else "cannot survive a failed Pi"
    )


# ── copies ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def _pair_services(before: Inventory, after: Inventory) -> list[tuple[Service, Service]]:
    """Return each service that stays, as it was and as it will be. A renamed one keeps its address or a volume."""
    old_by_name = {service.name: service for service in before.services}
    new_names = {service.name for service in after.services}
    gone = [service for service in before.services if service.name not in new_names]

    def find_renamed(new: Service) -> Service | None:
        names = {name for volume in new.volumes for name in (volume.name, volume.was)}
        by_volume = (old for old in gone if names.intersection(volume.name for volume in old.volumes))
        return next(by_volume, None) or next((old for old in gone if old.address and old.address == new.address), None)

    return [(old, new) for new in after.services if (old := old_by_name.get(new.name) or find_renamed(new))]


def _pair_volumes(before: Inventory, after: Inventory) -> Iterator[tuple[Service, Volume, Service, Volume]]:
    """Yield each volume that keeps its data, with a service that uses it: first as they were, then as they will be."""
    earlier = {volume.name: (service, volume) for service in before.services for volume in service.volumes}
    earlier_volumes = {new.name: old.volumes for old, new in _pair_services(before, after)}
    for service in after.services:
        names = {volume.name for volume in service.volumes}
        renamed = [volume.name for volume in earlier_volumes.get(service.name, ()) if volume.name not in names]
        for volume in service.volumes:
            possible_names = (volume.name, volume.was) if volume.was is not None else (volume.name, *renamed)
            if old := next((earlier[name] for name in possible_names if name in earlier), None):
                yield (*old, service, volume)


def _compare_copies(before: Inventory, off: set[str], after: Inventory, off_after: set[str]) -> Iterator[Cost]:
    for _, old, service, new in _pair_volumes(before, after):
        count = len({*old.nodes} - off) if old.is_copied else 0
        left = [name for name in new.nodes if name not in off_after]
        if count and not left:
            yield Cost(CostCode.NO_COPY, service.app_name, "no running Pi has the data of {}")
        elif count > 1 and (len(left) == 1 or not new.is_copied):
            place = f", on {left[0]}" if len(left) == 1 else ""
            yield Cost(CostCode.ONE_COPY, service.app_name, f"the data of {{}} has only one copy{place}")


# ── backups ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def _compare_backups(before: Inventory, after: Inventory, gone: Collection[str], *, moves_backups: bool) -> Iterator[Cost]:
    old = before.backup
    new = after.backup
    if old is None:
        return
    for place in old.places:
        is_lost = place == old.node and (place in gone or after.node(place) is None)
        if (moves_backups and place == old.to) or (new and place in new.places and not is_lost):
            continue
        if is_lost:
            text = f"the backups on {place} are lost"
            if new is None:
                text += ", and backups stop"
            elif new.to == place:
                text += ". Afterwards, run: picluster backup --new-repository"
        else:
            change = f"backups start over in {new.to}" if new and place == old.to else f"{place} no longer receives backups"
            text = f"{change if new else 'backups stop'}. Existing versions stay in {place}, where restore does not look"
        yield Cost(CostCode.BACKUPS_LOST, place, text)
    if new is None:
        return
    pairs = [pair for pair in _pair_volumes(before, after) if pair[0].name not in old.without]
    for name in dict.fromkeys(service.app_name for _, _, service, _ in pairs if service.name in new.without):
        yield Cost(CostCode.BACKUPS_LOST, name, "{} will no longer be backed up")
    if fewer := [key for key in ("days", "weeks", "months") if getattr(new, key) < getattr(old, key)]:
        text = f"the next backup deletes older versions because fewer {join_with_and(fewer)} are kept"
        yield Cost(CostCode.BACKUPS_LOST, "", text)
    beside = (
        service.app_name
        for _, was, service, volume in pairs
        if volume.nodes == new.places and was.nodes != old.places and service.name not in new.without
    )
    for name in dict.fromkeys(beside):
        yield Cost(CostCode.BACKUPS_BESIDE_DATA, name, f"the data of {{}} and its only backups are both on {new.to}")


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
