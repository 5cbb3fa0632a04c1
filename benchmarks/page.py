"""What the tables of all benches have in common: what they begin with, how verdicts are told, and what they end with."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence

from benchmarks.results import Results
from benchmarks.verdicts import Verdict

WIDTH = 120


def page(results: Results, notes: Sequence[str], sections: Sequence[str], found: Sequence[Verdict]) -> str:
    """The machine, the day, the versions and the notes; the sections; the verdicts; what is missing. Ends without a line
    feed."""
    parts = ["\n".join([f"{results.machine}, {results.taken}", *wrapped(", ".join(results.versions)), *notes])]
    parts += sections
    parts.append("\n".join(_summed(found)))
    if results.missing:
        parts.append("\n".join(f"not measured: {sentence}" for sentence in results.missing))
    return "\n\n".join(parts)


def judged(found: Sequence[Verdict]) -> str:
    """Of one row. What was not measured is neither met nor missed: a ratio, for instance, to a peer that was not played."""
    measured = [one for one in found if one.value is not None]
    missed = dict.fromkeys(one.goal.column.heading for one in measured if not one.met)
    if missed:
        return f"not met: {', '.join(missed)}"
    return "met" if measured else ""


def wrapped(words: str) -> list[str]:
    return textwrap.wrap(words, WIDTH, subsequent_indent="    ", break_on_hyphens=False)


def _summed(found: Sequence[Verdict]) -> Iterator[str]:
    """Those that were not measured are counted, and those that were not met are told."""
    measured = [one for one in found if one.value is not None]
    missed = [one for one in measured if not one.met]
    unknown = len(found) - len(measured)
    reached = f"{len(measured) - len(missed)} of {len(measured)} goals met"
    yield reached + (f"; {unknown} {'was' if unknown == 1 else 'were'} not measured" if unknown else "")
    for one in missed:
        yield f"  not met: {one.goal.title}: {one.reached}, wanted {one.wanted}"
