"""What `picluster recover` says of its findings, and what it leaves to the owner."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.recovery.decision import Decision, Found, Rescue, Source
from picluster.core.texts.amounts import duration, listed


def findings(found: Found, decision: Decision) -> Iterator[str]:
    if found.silent:
        yield f"Only {listed(found.nodes)} answer{'s' if len(found.nodes) == 1 else ''}."
    if found.fresh:
        yield f"New cards are in {listed(found.fresh)}, which will be set up."
    if decision.voters and found.silent:
        yield f"{listed(found.silent)} will be given up, and {listed(decision.voters)} will vote alone."
    if found.behind:
        yield f"{listed(found.behind)} missed a recovery, and will get the present inventory."
    for rescue in decision.rescues:
        yield f"  {rescue.service.app or rescue.service.name}: {_told(found, rescue)}"


def _told(found: Found, rescue: Rescue) -> str:
    node, volumes = rescue.node, rescue.service.volumes
    copy = f"the older copy on {node}{_ago(rescue.copy_age_s)}"
    match rescue.source:
        case Source.CURRENT if rescue.service.name in found.running:
            return "it runs"
        case Source.CURRENT:
            lag_s = max(volume.copy_s for volume in volumes if volume.copy_s or volume is volumes[0])
            return f"{node} has its data" + (
                f", except for the last {duration(lag_s)} at most" if lag_s and found.silent else ""
            )
        case Source.OLDER_COPY:
            other = "" if rescue.backup_age_s is None else f" The backup{_ago(rescue.backup_age_s)} is older."
            return f"it goes on with {copy}. Later changes are lost.{other}"
        case Source.BACKUP:
            other = "" if rescue.copy_age_s is None else f" It is newer than {copy}."
            age = _ago(rescue.backup_age_s) or ", whose date is shown first"
            return f"it is restored on {node} from the newest backup{age}. Later changes are lost.{other}"
        case Source.NO_NODE:
            return f"it waits for a new {' or '.join(volumes[0].nodes)}, since no other node can have its data"
        case Source.NOTHING:
            empty = f". To begin without: picluster volumes start-empty {volumes[0].name} --node {node}"
            return f"no copy and no backup of its data is left{empty if volumes[0].is_copied else ''}"


def _ago(age_s: float | None) -> str:
    return "" if age_s is None else f" of {duration(age_s)} ago"


def question(found: Found) -> str:
    if not found.silent:
        return "Go on?"
    return f"{'Is' if len(found.silent) == 1 else 'Are'} {listed(found.silent)} switched off for good?"


def no_node_answers(names: tuple[str, ...]) -> Iterator[str]:
    yield "No Pi answers. If they are gone for good, write new cards, switch the Pis on, and recover again:"
    yield from (f"    picluster image flash {name}" for name in names)
    yield "    picluster recover"
    yield "If they have only got other addresses, such as from a new router, see: picluster docs lost"


def next_steps(found: Found, voters: tuple[str, ...], wanted_voters: int = 3) -> Iterator[str]:
    """`voters` are those of the inventory by now."""
    vote = " --voter" if len(voters) < wanted_voters else ""
    for name in found.inventory.node_names:
        if name in found.silent and name in voters:
            yield f"  for a new {name}: picluster node replace {name}"
        elif name in found.silent:
            yield f"  for a new {name}: picluster image flash {name}, then: picluster node add {name}{vote}"
        elif name in found.behind and name not in voters and vote:
            yield f"  to let {name} vote again: picluster node add {name}{vote}"
    backup = found.inventory.backup
    if backup is not None and backup.node in (*found.silent, *found.fresh):
        yield f"  once {backup.node} runs with a new card, begin its backups anew: picluster backup --new-repository"
