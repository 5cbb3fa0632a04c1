"""Whether an event has cost the cluster more than its twin. Pure.

`LIMITS` is all that is excused. The manual has the same sentences.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from tests.ordinary_days.apps import KEEP_S
from tests.ordinary_days.outcome import Outcome, Seen
from tests.ordinary_days.plan import Event

DELAY_S = 30
STARTING_DELAY_S = 120
LATE_RETURN_S = 25
HUNG_CARD_S = 25
OLDEST_LOSS_S = KEEP_S + 10
"""The copy that was under way does not count."""
LIMITS = (
    f"**Clients may wait longer,** because the Pis first agree on who runs an app: up to {DELAY_S} s more than with Docker, "
    f"and {STARTING_DELAY_S} s more if the app has to start.",
    "**A Pi that looks dead is treated as dead.** Its apps restart on their successor, and may lose the last changes, "
    "as `keep` allows. That can happen if its card stalls for "
    f"{HUNG_CARD_S} s, or if its link or power returns more than {LATE_RETURN_S} s after the others'.",
    "**`systemctl restart picluster` moves that Pi's apps,** just as restarting Docker restarts its containers. They stop "
    "cleanly, start once, and lose nothing.",
)


def looks_dead(event: Event) -> bool:
    """Whether the other Pis cannot tell it from the death of the Pi that it hits."""
    match event.kind:
        case "card":
            return event.seconds >= HUNG_CARD_S
        case "switch" | "power":
            return event.gap_s > LATE_RETURN_S
    return False


def judge(event: Event, cluster: Outcome, twin: Outcome) -> list[str]:
    findings = []
    for name, seen in cluster.containers.items():
        may_move = looks_dead(event) and name in cluster.hit
        allowed = twin.containers[name]
        if (event.kind, event.daemon) == ("restart", "agent") and name in cluster.hit:
            allowed = replace(allowed, starts=max(1, allowed.starts))
        findings += [f"{name}: {text}" for text in _compare(seen, allowed, may_move=may_move)]
    return [*findings, *dict.fromkeys(cluster.complaints)]


def _compare(ours: Seen, twin: Seen, *, may_move: bool) -> Iterator[str]:
    starts = max(twin.starts, int(may_move))
    is_loss_excused = may_move and ours.starts and ours.lost_age_s <= OLDEST_LOSS_S
    if ours.overlaps:
        yield f"it ran twice at once, for {ours.overlaps} writes"
    if not ours.stored:
        yield "no write was seen"
    if ours.starts > starts:
        yield f"starts: {ours.starts}, under Docker {twin.starts}"
    if ours.lost > twin.lost and not is_loss_excused:
        yield f"lost writes: {ours.lost}, under Docker {twin.lost}"
    if ours.failed > twin.failed:
        yield f"failed writes: {ours.failed}, under Docker {twin.failed}"
    # Whether a client sees its connection break at a start, or has given it up before, is chance.
    if ours.broken > max(twin.broken, ours.starts):
        yield f"broken connections: {ours.broken}, under Docker {twin.broken}"
    if ours.waited_s > twin.waited_s + (STARTING_DELAY_S if ours.starts else DELAY_S):
        yield f"its client waited {ours.waited_s:.0f} s, under Docker {twin.waited_s:.0f} s"
