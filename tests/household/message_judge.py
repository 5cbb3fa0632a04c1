"""Decides whether the owner was told: one message for each fault that lasts, one for its end, and none without a fault."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from tests.household.history import Fault
from tests.household.judge import Violation
from tests.household.plan import BROKEN_UPDATES, MIGRATIONS

LASTING_S = {"power": 15.0, "cable": 15.0, "freeze": 15.0, "full-card": 22.0, "power-all": 0.0, "rot": 0.0}
"""A shorter fault may go untold, and so may the other kinds, which picluster can fix before anybody notices."""
PROMPT_S = 30.0
SAME_S = 660.0
"""More damage on the same card is not told again for ten minutes."""
AFTERMATH_S = 240.0
"""So long after a fault its consequences may still be told."""
STUCK_S = 55.0
"""A hung disk is noticed after 25 s, and a service is reported after 30 s more."""
NODE_FAULTS = ("power", "cable", "freeze", "kill-agent", "stop-agent", "hung-disk")
CAUSES = {
    "node": NODE_FAULTS,
    "majority": NODE_FAULTS,
    "power": ("power-all",),
    "card": ("full-card",),
    "volume": ("full-volume",),
    "update": (*BROKEN_UPDATES, *MIGRATIONS),
    "damage": ("rot",),
    "storage": ("hung-disk",),
}
"""By topic, the faults that may cause a message. Any fault may cause one of another topic."""
WITHOUT_END = ("power", "update", "damage", "storage", "data", "restart")
BESIDES = ("storage", "data", "restart")
"""Topics whose message comes beside the one that its fault causes anyway."""
FLAPPING = "(repeatedly)"
PAST = "had no majority"
"""Such a message tells of a fault and of its end."""


@dataclass(frozen=True)
class Notification:
    at_s: float
    id: str
    about: tuple[str, ...]
    resolved: bool
    title: str

    @property
    def topic(self) -> str:
        return self.about[0].partition(":")[0]


def judge_messages(faults: Sequence[Fault], messages: Sequence[Notification], *, timed: bool = True) -> list[Violation]:
    """Without `timed`, a message may come late."""
    first = list({message.id: message for message in reversed(messages)}.values())[::-1]
    first = [one for message in first for one in (*[replace(message, resolved=False)] * (PAST in message.title), message)]
    found = [*_repeated(faults, messages), *_ends(first), *_unfounded(faults, first), *_missing(faults, first, timed=timed)]
    return sorted(found)


def unended(messages: Sequence[Notification]) -> dict[str, Notification]:
    """By key. The end of a flapping problem comes half an hour later, and is not waited for."""
    return {key: message for key, message in _open(messages).items() if FLAPPING not in message.title}


def _open(messages: Sequence[Notification]) -> dict[str, Notification]:
    found: dict[str, Notification] = {}
    for message in messages:
        for key in message.about:
            if message.resolved:
                found.pop(key, None)
            elif message.topic not in WITHOUT_END:
                found.setdefault(key, message)
    return found


def _repeated(faults: Sequence[Fault], messages: Sequence[Notification]) -> Iterator[Violation]:
    """A message may come twice if its sender was cut off or died before the others knew of the first."""
    seen: dict[str, float] = {}
    for message in messages:
        first_s = seen.setdefault(message.id, message.at_s)
        cuts = (fault for fault in faults if fault.kind in ("power", "power-all", "cable", "freeze"))
        if first_s < message.at_s and not any(abs(fault.start_s - first_s) < 3 for fault in cuts):
            yield Violation(message.at_s, "message twice", message.title)


def _ends(messages: Sequence[Notification]) -> Iterator[Violation]:
    for number, message in enumerate(messages):
        before = messages[:number]
        # The message for a power cut, or for the end of an outage, names what is left in its text.
        outages = ("majority", "power") if message.topic == "node" else ("majority", "power", "node")
        is_leftover = any(earlier.topic in outages for earlier in before)
        if message.resolved and message.about[0] not in _open(before) and not is_leftover:
            yield Violation(message.at_s, "end without a message", message.title)
    for message in unended(messages).values():
        yield Violation(message.at_s, "no message for the end", message.title)


def _unfounded(faults: Sequence[Fault], messages: Sequence[Notification]) -> Iterator[Violation]:
    """Each message uses up a fault: the latest that can have caused it."""
    left = sorted(faults, key=lambda fault: -fault.start_s)
    begun = [message for message in messages if not (message.resolved or _tells_of_stuck_service(faults, message))]
    for message in sorted(begun, key=lambda message: message.topic not in CAUSES):
        cause = next((fault for fault in (faults if message.topic in BESIDES else left) if _may_cause(fault, message)), None)
        if cause is None:
            yield Violation(message.at_s, "message too many", message.title)
        elif message.topic not in BESIDES:
            left.remove(cause)


def _tells_of_stuck_service(faults: Sequence[Fault], message: Notification) -> bool:
    """A process that writes to a hung disk cannot be killed, so its service is down until the board is reset."""
    hangs = (fault for fault in faults if fault.kind == "hung-disk")
    return message.topic == "service" and any(fault.start_s + STUCK_S <= message.at_s <= fault.end_s for fault in hangs)


def _may_cause(fault: Fault, message: Notification) -> bool:
    topic, _, subject = message.about[0].partition(":")
    is_there = topic not in ("node", "card") or subject in fault.nodes
    in_time = fault.start_s <= message.at_s <= fault.end_s + AFTERMATH_S
    return in_time and is_there and fault.kind in CAUSES.get(topic, (fault.kind,))


def _missing(faults: Sequence[Fault], messages: Sequence[Notification], *, timed: bool) -> Iterator[Violation]:
    for fault in faults:
        if fault.end_s - fault.start_s < LASTING_S.get(fault.kind, float("inf")) or _is_hidden(fault, faults):
            continue
        known = _open([message for message in messages if message.at_s < fault.start_s])
        if fault.kind == "rot" and any(
            0 < fault.start_s - other.start_s < SAME_S for other in faults if _is_twin(other, fault)
        ):
            continue
        if fault.kind != "power-all" and f"{'card' if fault.kind == 'full-card' else 'node'}:{fault.nodes[0]}" in known:
            continue
        told = [message for message in messages if message.topic in CAUSES and not message.resolved]
        told_s = next((message.at_s for message in told if _may_cause(fault, message)), None)
        what = f"{fault.kind} of {', '.join(fault.nodes)}"
        if told_s is None:
            yield Violation(fault.start_s, "no message", f"{what} lasted {fault.end_s - fault.start_s:.0f} s")
        elif timed and fault.kind not in ("power-all", "rot") and told_s - fault.start_s > PROMPT_S:
            yield Violation(told_s, "late message", f"{what} was told after {told_s - fault.start_s:.0f} s")


def _is_twin(other: Fault, fault: Fault) -> bool:
    return (other.kind, other.nodes) == (fault.kind, fault.nodes)


def _is_hidden(fault: Fault, faults: Sequence[Fault]) -> bool:
    """A node that is being rebooted is expected to be away; and a card is reported by the node's agent and companion."""
    if fault.kind != "full-card":
        return fault.kind != "power-all" and len(fault.nodes) > 1
    overlapping = (other for other in faults if other.start_s < fault.end_s and fault.start_s < other.end_s + PROMPT_S)
    return len(fault.nodes) > 1 or any(other is not fault and fault.nodes[0] in other.nodes for other in overlapping)
