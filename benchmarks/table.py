"""The results as plain text: for each scenario a row for each system, then the goals. They follow from the results alone."""

from __future__ import annotations

from collections.abc import Iterator

from benchmarks.figures import Column, ratio_in_words
from benchmarks.goals import GOALS
from benchmarks.page import judged, page, wrapped
from benchmarks.results import Finding, Results
from benchmarks.scenarios import SCENARIOS, Scenario
from benchmarks.systems import SYSTEMS, System, system
from benchmarks.verdicts import verdicts

TITLE = 29
CELL = 20
BRACKETS = "A figure in brackets is the ratio to the system that is named under its table."
NARROW = 11
"""A column's width where it has no ratio beside it."""


def table(results: Results) -> str:
    """Ends without a line feed."""
    sections = ["\n".join(_section(results, one)) for one in SCENARIOS if _findings(results, one)]
    return page(results, [BRACKETS], sections, verdicts(GOALS, results))


def _findings(results: Results, one: Scenario) -> list[tuple[System, Finding]]:
    found = [(subject, results.finding(subject.key, one.key)) for subject in SYSTEMS]
    return [(subject, finding) for subject, finding in found if finding is not None]


def _section(results: Results, one: Scenario) -> Iterator[str]:
    found = _findings(results, one)
    headings = "".join(f"{_heading(column):>{_width(column)}}" for column in one.columns)
    yield f"{one.title}\n{'':<{TITLE}}{headings}  goals"
    for subject, finding in found:
        if finding.failure:
            yield f"{subject.title:<{TITLE}}failed: {finding.failure}"
            continue
        cells = "".join(f"{_cell(results, subject, one, column):>{_width(column)}}" for column in one.columns)
        verdict = judged(verdicts(GOALS, results, (subject.key, one.key)))
        yield f"{subject.title:<{TITLE}}{cells}  {verdict}".rstrip()
    played = {subject.key for subject, finding in found if not finding.failure}
    compared = [
        subject for subject, _ in found if subject.against in played and any(column.compared for column in one.columns)
    ]
    for peer in dict.fromkeys(subject.against for subject in compared):
        names = ", ".join(subject.title for subject in compared if subject.against == peer)
        yield from wrapped(f"  compared with {system(peer).title}: {names}")


def _heading(column: Column) -> str:
    return f"{column.heading} {column.unit}".strip()


def _width(column: Column) -> int:
    return CELL if column.compared else max(NARROW, len(_heading(column)) + 2)


def _cell(results: Results, subject: System, one: Scenario, column: Column) -> str:
    value = results.value(subject.key, one.key, *column.name)
    if value is None:
        return "–"
    ratio = results.ratio(subject.key, subject.against, one.key, *column.name) if column.compared else None
    return f"{value:,.{column.digits}f}" + (f" ({ratio_in_words(ratio)})" if ratio is not None else "")
