"""Waits for the verdicts on takeovers, and tells them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence

from picluster.agent.clients.agents import Agents
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.services import cure_of_failure
from picluster.core.conditions.successors import Succession, succession
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import listed
from picluster.core.texts.services import describe_takeover
from picluster.services.rehearsals.schedule import holder_of, is_open, rehearsed

STALLED_S = 90.0
"""How long no node may be at work on any rehearsal."""
LONGEST_S = 3_600.0
PASSING = (Code.ONE_COPY, Code.COPY_UNDER_WAY, Code.COPY_UNCHECKED, Code.COPY_INCOMPLETE, Code.DATA_ELSEWHERE)
"""The reasons of a new app whose first copy is not made yet."""


def until_rehearsed(agents: Agents, names: Collection[str], report: Callable[[str], None]) -> ClusterSnapshot:
    """Raises ControlError."""
    wait = agents.waiting(STALLED_S)
    for snapshot in agents.snapshots(wait):
        known = rehearsed(snapshot)
        waiting = [name for name in names if name in known and _is_awaited(snapshot, known[name])]
        if not waiting:
            break
        busy = {node: name for name, parts in known.items() for node in parts[0].rehearsing_on}
        if busy and wait.waited_s < LONGEST_S:
            wait.extend()
        steps = [f"{node} rehearses {name}" for node, name in busy.items()]
        report(listed(steps) or f"waiting for the rehearsal of {listed(waiting)}")
    return snapshot


def takeovers(snapshot: ClusterSnapshot) -> Iterator[tuple[str, ServiceView, Succession]]:
    """Of each app that runs, and of other services that are rehearsed: its name, a main part, and what would happen."""
    mains = {view.app_name: view for view in snapshot.services if view.runs_on and not view.is_side_part}
    return ((name, view, succession(snapshot, view)) for name, view in mains.items() if view.is_rehearsed is not None)


def takeover_lines(name: str, view: ServiceView, found: Succession, app_lines: Sequence[str] = ()) -> Iterator[str]:
    """A ✓ only for one that was tried."""
    verdict = found.verdict
    sign = {Proof.TRIED: "✓", Proof.FAILED: "✗"}.get(verdict.proof, "!") if verdict else "!"
    yield f"{sign} {name}: {describe_takeover(found)}"
    yield from (f"    | {line}" for line in app_lines)
    if verdict and verdict.proof is Proof.FAILED and verdict.rehearsal:
        yield f"    {': '.join(cure_of_failure(view, verdict.rehearsal))}"


def _is_awaited(snapshot: ClusterSnapshot, parts: Sequence[ServiceView]) -> bool:
    if not holder_of(parts):
        return False
    found = succession(snapshot, next(part for part in parts if not part.is_side_part))
    reasons = {cause.code for cause in found.reasons} - {Code.DATA_ONLY_ON}
    return is_open(parts) or (bool(reasons) and reasons <= {*PASSING})
