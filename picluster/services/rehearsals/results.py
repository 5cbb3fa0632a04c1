"""Turns the way in which the copies of an app have ended into the result of its rehearsal, or into another try."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

from picluster.core.conditions.working import compare_containers
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port
from picluster.core.model.services import Rehearsal, RehearsalOutcome
from picluster.errors import CopyTooLargeError, GaveWayError, PiclusterError
from picluster.services.containers.image import PAGE_SIZE_FIX, advise_on_page_size
from picluster.services.rehearsals.records import SHOWN_LINES, redact_line

PAUSES_S = (1.0, 5.0)
Result = TypeVar("Result")


def retry_on_setup_error(
    attempt: Callable[[], Result], say: Callable[[str], None], pause: Callable[[float], None]
) -> Result:
    """Call `attempt` up to three times with pauses, and return its first result, or raise the error of the last call.

    Only PiclusterError and OSError cause a retry, which `say` announces. A rehearsal that has given way or is too large is
    not repeated. A setup fails, for example, when a newer copy has just replaced its data.
    """
    for pause_s in PAUSES_S:
        try:
            return attempt()
        except (GaveWayError, CopyTooLargeError):
            raise
        except (PiclusterError, OSError) as error:
            say(f"{error}; trying again")
            pause(pause_s)
    return attempt()


ILLEGAL_INSTRUCTION = 132
MOST_PARTS = 20
OTHER_PROCESSOR = re.compile(r"illegal instruction|exec format error", re.IGNORECASE)
NO_ROOM = re.compile(r"no space left|(insufficient|not enough|too little)( \w+){0,2} space|disk (is )?full", re.IGNORECASE)


@frozen_dataclass
class CopyResult:
    reason: str = ""
    """The reason why the copies have failed, which quotes none of their output; empty if they work."""
    part: str = ""
    """The service that has failed."""
    lines: tuple[str, ...] = ()
    """The last lines of output of the service that has failed."""
    code: int | None = None
    """The exit code of the service that has failed, if it is known."""
    answered: tuple[str, ...] = ()
    """The parts that work."""
    ready_s: float = 0.0
    """The seconds until all copies answered."""
    gaps: tuple[str, ...] = ()
    """What the copies have lacked, and no check has made up for."""
    listeners: tuple[Port, ...] = ()
    """The ports that the copies have opened in the network that stands for the node's."""
    has_small_folders: bool = False
    """Whether the copies could write to an overlay, which has less room than its folder."""


def judge_success(blank: Rehearsal, ending: CopyResult, works_on_holder: Mapping[str, bool]) -> Rehearsal:
    """Return a copy of `blank` with the outcome of a rehearsal in which no container has failed.

    It has passed if all containers answered that work on the holder, and the copies lacked nothing. Otherwise it is skipped.
    `works_on_holder` tells, by container name, whether each works on the node that runs the app now.
    """
    comparison = compare_containers(works_on_holder, dict.fromkeys(ending.answered, True))
    rehearsal = replace(blank, ready_ms=max(1, round(ending.ready_s * 1_000)), excused=comparison.excused[:MOST_PARTS])
    if comparison.works and not ending.gaps:
        return replace(rehearsal, outcome=RehearsalOutcome.PASSED, cause="")
    gap = ending.gaps[0] if ending.gaps else f"{comparison.unobserved[0]} was skipped"
    cause = redact_line(f"{gap}; otherwise, the rehearsal passed there", ())
    return replace(rehearsal, outcome=RehearsalOutcome.SKIPPED, cause=cause, answered=ending.answered[:MOST_PARTS])


def judge_failure(
    blank: Rehearsal, ending: CopyResult, node: str, secrets: Sequence[str], advise_on_room: Callable[[], str]
) -> Rehearsal:
    """Return a copy of `blank` as a failed rehearsal, with its cause and the app's last lines without secrets. It has a fix
    only for an unsuitable processor or page size, or a lack of space.

    The app's lines choose the fix, and are no part of any published text. `advise_on_room` is called only for a lack of
    space, and returns that fix.
    """
    blames_processor = ending.code == ILLEGAL_INSTRUCTION or any(map(OTHER_PROCESSOR.search, ending.lines))
    blames_room = any(map(NO_ROOM.search, ending.lines)) and not ending.has_small_folders
    relevant_lines = [line for line in ending.lines if OTHER_PROCESSOR.search(line) or NO_ROOM.search(line)]
    if blames_processor:
        fix = f"The CPU of {node} cannot run that image. Choose another tag, or other nodes for it"
    elif blames_room:
        fix = advise_on_room()
    else:
        fix = PAGE_SIZE_FIX if advise_on_page_size(ending.lines) else ""
    return replace(
        blank,
        outcome=RehearsalOutcome.FAILED,
        part=ending.part,
        cause=redact_line(ending.reason, ()),
        lines=tuple(redact_line(line, secrets) for line in (relevant_lines or ending.lines)[-SHOWN_LINES:]),
        cure=fix,
        blames_processor=blames_processor,
        blames_room=blames_room,
        answered=ending.answered[:MOST_PARTS],
    )
