"""Findings as lines for people and as JSON.

    ✗ firewall  pi2
        its agent receives nothing from pi1 and pi3, whose agents run
        Agents that receive nothing from each other form no majority. ufw runs there, and has to allow UDP port 7654:
        picluster run -i home -l pi2 --root -- ufw allow 7654/udp
    ! secrets copied
        …
    35 checks, 1 bad and 1 worth a look

Bad findings come first. A finding of several nodes is shown once, with one command for all of them. Hints (`→`) and what
could not be checked are always shown; good findings only on request.
"""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from picluster.core.vitals import Verdict
from picluster.monitoring.doctor.checks import Check, Diagnosis
from picluster.monitoring.doctor.evidence import NODES
from picluster.monitoring.doctor.findings import Finding

HINT = "→"
SIGNS = {Verdict.BAD: "✗", Verdict.WARNING: "!", Verdict.UNKNOWN: "?", Verdict.GOOD: "✓"}
"""In the order in which they are shown."""
COLUMNS = 110
INDENT = " " * 4
Paint = Callable[[Verdict, str], str]
"""Colours a heading by its verdict, or returns it as it is."""


def exit_code(diagnoses: Sequence[Diagnosis]) -> int:
    """2: something is bad; 1: something needs a look; 0: neither, among what could be checked."""
    found = _count(diagnoses)
    return 2 if found[Verdict.BAD] else 1 if found[Verdict.WARNING] else 0


def lines(diagnoses: Sequence[Diagnosis], paint: Paint, *, everything: bool = False) -> Iterator[str]:
    """`everything`: include good findings; otherwise only those of them that are hints."""
    for verdict, sign in SIGNS.items():
        for diagnosis in diagnoses:
            for finding, nodes in _together(diagnosis.of(verdict)):
                if verdict is Verdict.GOOD and not (everything or finding.mend):
                    continue
                mark = HINT if verdict is Verdict.GOOD and finding.mend else sign
                yield paint(verdict, f"{mark} {diagnosis.check.name}") + (f"  {', '.join(nodes)}" if nodes else "")
                yield from _details(diagnosis.check, finding, nodes)
    yield _sum(diagnoses)


def as_json(diagnoses: Sequence[Diagnosis]) -> dict[str, object]:
    found = _count(diagnoses)
    return {
        "checks": len(diagnoses),
        "found": {verdict.value: found[verdict] for verdict in SIGNS},
        "findings": [
            {
                "check": diagnosis.check.name,
                "group": diagnosis.check.group,
                "verdict": finding.verdict.value,
                "node": finding.about,
                "seen": finding.seen,
                "why": diagnosis.check.why,
                "mend": finding.mend,
                "command": _command(finding, [finding.about]),
            }
            for diagnosis in diagnoses
            for finding in diagnosis.findings
        ],
    }


def _together(findings: Sequence[Finding]) -> Iterator[tuple[Finding, list[str]]]:
    """Equal findings once, with the nodes that they are about."""
    groups: dict[tuple[str, str, str], list[Finding]] = {}
    for finding in findings:
        groups.setdefault((finding.seen, finding.mend, finding.command), []).append(finding)
    yield from ((those[0], [finding.about for finding in those if finding.about]) for those in groups.values())


def _details(check: Check, finding: Finding, nodes: Sequence[str]) -> Iterator[str]:
    yield from _wrapped(finding.seen)
    if finding.verdict is Verdict.GOOD and not finding.mend:
        return
    command = _command(finding, nodes)
    words = ". ".join(f"{sentence[0].upper()}{sentence[1:]}" for sentence in (check.why, finding.mend) if sentence)
    yield from _wrapped(f"{words}{':' if command else '.'}")
    if command:
        yield f"{INDENT}{command}"


def _command(finding: Finding, nodes: Sequence[str]) -> str:
    return finding.command.replace(NODES, ",".join(nodes))


def _wrapped(sentence: str) -> list[str]:
    return textwrap.wrap(
        sentence, COLUMNS, initial_indent=INDENT, subsequent_indent=INDENT, break_long_words=False, break_on_hyphens=False
    )


def _count(diagnoses: Sequence[Diagnosis]) -> Counter[Verdict]:
    return Counter(finding.verdict for diagnosis in diagnoses for finding in diagnosis.findings)


def _sum(diagnoses: Sequence[Diagnosis]) -> str:
    """The summary line. A finding of several nodes counts once, as it is shown once."""
    found = {verdict: sum(len(list(_together(diagnosis.of(verdict)))) for diagnosis in diagnoses) for verdict in SIGNS}
    words = [f"{found[Verdict.BAD]} bad"] if found[Verdict.BAD] else []
    words += [f"{found[Verdict.WARNING]} worth a look"] if found[Verdict.WARNING] else []
    unseen = f"; {found[Verdict.UNKNOWN]} could not be checked" if found[Verdict.UNKNOWN] else ""
    return f"{len(diagnoses)} checks, {' and '.join(words) or 'nothing to fix'}{unseen}"
