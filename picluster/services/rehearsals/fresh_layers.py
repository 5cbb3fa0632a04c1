"""Finds out whether the copies of an app fail because of what their layers hold, such as a pid file."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from picluster.core.model.services import Rehearsal, RehearsalOutcome
from picluster.services.rehearsals.records import SHOWN_LINES, redact_line
from picluster.services.rehearsals.results import MOST_PARTS, CopyResult


def try_fresh_layers(
    failure: CopyResult, with_layer: Sequence[str], run: Callable[[Sequence[str]], CopyResult]
) -> tuple[tuple[str, ...], CopyResult]:
    """Return the containers that need a fresh layer, and the run that has worked. If none works, return `failure`.

    `run` starts the copies, with fresh layers for the containers that it is given. A container counts only if the copies
    fail again when it alone gets its layer back, so a failure by chance costs no takeover its files.
    """
    fresh: tuple[str, ...] = ()
    ending = failure
    while ending.reason:
        suspects = [name for name in with_layer if name not in (*fresh, *ending.answered)]
        if not suspects:
            return (), failure
        fresh += (ending.part,) if ending.part in suspects else tuple(suspects)
        ending = run(fresh)
    for name in fresh:
        others = tuple(other for other in fresh if other != name)
        if not (control := run(others)).reason:
            fresh, ending = others, control
    return fresh, ending


def judge_fresh_start(success: Rehearsal, fresh: Sequence[str], databases: Sequence[tuple[str, str]]) -> Rehearsal:
    """`success` is the result with fresh layers. `databases` has a container and a path for each kept layer with one.

    If the copies have lacked something, such as a device, that may be all that the files in the layer need.
    """
    if not fresh:
        return success
    if success.outcome is not RehearsalOutcome.PASSED:
        return replace(success, cause=redact_line(f"{success.cause}, but only on a fresh layer", ()))
    if not databases:
        return replace(success, fresh_layers=tuple(fresh[:MOST_PARTS]))
    part = databases[0][0]
    return replace(
        success,
        outcome=RehearsalOutcome.FAILED,
        part=part,
        cause=f"after a power cut, {part} starts only on a fresh layer, but its layer contains a database",
        lines=tuple(redact_line(f"{name} has the database {path}", ()) for name, path in databases[:SHOWN_LINES]),
        cure="Mount the directory of that database in the Compose file, and run picluster up",
        answered=tuple(fresh[:MOST_PARTS]),
        fresh_layers=tuple(fresh[:MOST_PARTS]),
        blames_node=True,
    )
