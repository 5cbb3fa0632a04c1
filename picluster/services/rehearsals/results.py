"""Turns the way in which the copies of an app have ended into the result of its rehearsal."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from picluster.core.conditions.working import compare_containers
from picluster.core.model.containers import Port
from picluster.core.model.services import Outcome, Rehearsal
from picluster.services.containers.image import PAGE_SIZE_CURE, page_size_advice
from picluster.services.rehearsals.records import SHOWN_LINES, screened

ILLEGAL_INSTRUCTION = 132
MOST_PARTS = 20
OTHER_PROCESSOR = re.compile(r"illegal instruction|exec format error", re.IGNORECASE)
NO_ROOM = re.compile(r"no space left|(insufficient|not enough|too little)( \w+){0,2} space|disk (is )?full", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Ending:
    reason: str = ""
    """Why the copies have failed, without any words of theirs; empty if they work."""
    part: str = ""
    lines: tuple[str, ...] = ()
    """The last ones of that part."""
    code: int | None = None
    answered: tuple[str, ...] = ()
    """The parts that work."""
    ready_s: float = 0.0
    """How long all of them took to answer."""
    gaps: tuple[str, ...] = ()
    """What the copies have lacked, and no check has made up for."""
    listeners: tuple[Port, ...] = ()
    """The ports that they have opened in the network that stands for the node's."""
    has_small_folders: bool = False
    """Whether they could write to an overlay, which has less room than its folder."""


def judge_success(blank: Rehearsal, ending: Ending, before: Mapping[str, bool]) -> Rehearsal:
    """Judge copies of which none has failed. `before` tells which containers work on the holder."""
    comparison = compare_containers(before, dict.fromkeys(ending.answered, True))
    result = replace(blank, ready_ms=max(1, round(ending.ready_s * 1_000)), excused=comparison.excused[:MOST_PARTS])
    if comparison.works and not ending.gaps:
        return replace(result, outcome=Outcome.PASSED, cause="")
    gap = ending.gaps[0] if ending.gaps else f"{comparison.unobserved[0]} was left out"
    cause = screened(f"{gap}; apart from that, a copy has worked there", ())
    return replace(result, outcome=Outcome.SKIPPED, cause=cause, answered=ending.answered[:MOST_PARTS])


def judge_failure(
    blank: Rehearsal, ending: Ending, node: str, secrets: Sequence[str], advise_on_room: Callable[[], str]
) -> Rehearsal:
    """The app's lines choose the cure, and are no part of any published text."""
    blames_processor = ending.code == ILLEGAL_INSTRUCTION or any(map(OTHER_PROCESSOR.search, ending.lines))
    blames_room = any(map(NO_ROOM.search, ending.lines)) and not ending.has_small_folders
    telling = [line for line in ending.lines if OTHER_PROCESSOR.search(line) or NO_ROOM.search(line)]
    if blames_processor:
        cure = f"The processor of {node} cannot run that image. Choose another tag, or other nodes for it"
    elif blames_room:
        cure = advise_on_room()
    else:
        cure = PAGE_SIZE_CURE if page_size_advice(ending.lines) else ""
    return replace(
        blank,
        outcome=Outcome.FAILED,
        part=ending.part,
        cause=screened(ending.reason, ()),
        lines=tuple(screened(line, secrets) for line in (telling or ending.lines)[-SHOWN_LINES:]),
        cure=cure,
        blames_processor=blames_processor,
        blames_room=blames_room,
        answered=ending.answered[:MOST_PARTS],
    )
