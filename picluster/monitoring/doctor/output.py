"""Findings as lines for people and as JSON.

    ! secrets not copied
        …
    ✗ firewall  pi2
        its agent receives nothing from pi1 and pi3, whose agents run
        Agents that receive nothing from each other form no majority. ufw runs there, and has to allow UDP port 7654:
        picluster run -i home -l pi2 --root -- ufw allow 7654/udp
    35 topics examined; 1 bad and 1 worth a look

Bad findings come last, where they stay on the screen. A finding of several nodes is shown once, with one command for all of
them, and one of many apps is shown for the first of them. Hints (`→`) and what could not be checked are always shown; good
findings only on request.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence

from picluster.core.texts.amounts import join_with_and
from picluster.core.vitals import Rating
from picluster.monitoring.doctor.checks import Check, Diagnosis
from picluster.monitoring.doctor.evidence import NODES
from picluster.monitoring.doctor.findings import Finding

HINT = "→"
SIGNS = {Rating.BAD: "✗", Rating.WARNING: "!", Rating.UNKNOWN: "?", Rating.GOOD: "✓"}
"""The symbol of each verdict, the worst first."""
OPPOSITES = {"reached": "not reached", "secrets copied": "secrets not copied"}
"""The headings of problems whose checks are named after the good state."""
MOST_ALIKE = 2
"""If more apps have the same finding, it is shown once."""
AMOUNT = re.compile(r"<?\b\d[\d.]* (?:s|min|h|d|%|[kMG]B)(?!\w)")
INDENT = " " * 4
Paint = Callable[[Rating, str], str]
"""Colours a heading by its verdict, or returns it as it is."""


def exit_code(diagnoses: Sequence[Diagnosis]) -> int:
    """Return 2 if a finding is bad, 1 if one is a warning, and otherwise 0, even if some checks could not be made."""
    counts = _count_verdicts(diagnoses)
    if counts[Rating.BAD]:
        return 2
    return 1 if counts[Rating.WARNING] else 0


def format_diagnoses(
    diagnoses: Sequence[Diagnosis],
    paint: Paint,
    *,
    everything: bool = False,
    apps: Mapping[str, str] | None = None,
    wrap: Callable[[str], str] = str,
    wrap_command: Callable[[str], str] = str,
    shown: Container[Diagnosis] = (),
) -> Iterator[str]:
    """`apps` has the app for each name of an app or a service. Those `shown` before count only in the last line."""
    for verdict, sign in reversed(SIGNS.items()):
        for diagnosis in (diagnosis for diagnosis in diagnoses if diagnosis not in shown):
            findings = _group_equal_findings(diagnosis.findings_with(verdict))
            for finding, nodes, other_apps in _group_by_wording(findings, {} if everything else apps or {}):
                if verdict is Rating.GOOD and not (everything or finding.fix):
                    continue
                is_hint = verdict is Rating.GOOD and bool(finding.fix)
                yield paint(verdict, f"{HINT if is_hint else sign} {_name_finding(diagnosis.check, verdict)}") + (
                    f"  {', '.join(nodes)}" if nodes else ""
                )
                reason = "" if is_hint and not everything else diagnosis.check.why
                yield from _format_details(finding, reason, nodes, wrap, wrap_command)
                if other_apps:
                    yield wrap(f"{INDENT}The same goes for {join_with_and(other_apps)}; --all shows each.")
    yield _format_summary(diagnoses)


def as_json(diagnoses: Sequence[Diagnosis]) -> dict[str, object]:
    counts = _count_verdicts(diagnoses)
    return {
        "checks": len(diagnoses),
        "found": {verdict.value: counts[verdict] for verdict in SIGNS},
        "findings": [
            {
                "check": diagnosis.check.name,
                "group": diagnosis.check.group,
                "verdict": finding.verdict.value,
                "node": finding.about,
                "seen": finding.seen,
                "why": diagnosis.check.why,
                "mend": finding.fix,
                "command": _fill_in_command(finding, [finding.about]),
            }
            for diagnosis in diagnoses
            for finding in diagnosis.findings
        ],
    }


def _name_finding(check: Check, verdict: Rating) -> str:
    is_problem = verdict in (Rating.BAD, Rating.WARNING)
    return OPPOSITES.get(check.name, check.name) if is_problem else check.name


def _group_equal_findings(findings: Sequence[Finding]) -> Iterator[tuple[Finding, list[str]]]:
    """Yield each distinct finding once, with the names of the nodes that it is about."""
    groups: dict[tuple[str, str, str], list[Finding]] = {}
    for finding in findings:
        groups.setdefault((finding.seen, finding.fix, finding.command), []).append(finding)
    yield from ((group[0], [finding.about for finding in group if finding.about]) for group in groups.values())


def _group_by_wording(
    findings: Iterable[tuple[Finding, list[str]]], apps: Mapping[str, str]
) -> Iterator[tuple[Finding, list[str], list[str]]]:
    """Yield each finding with its nodes, and with the further apps for which only the name and amounts differ."""
    groups: dict[object, list[tuple[Finding, list[str], str]]] = {}
    for finding, nodes in findings:
        words = re.findall(r"[\w-]+", AMOUNT.sub("", " ".join((*nodes, finding.seen, finding.fix, finding.command))))
        app = next((apps[word] for word in words if word in apps), "")
        wording = tuple(word for word in words if apps.get(word) != app) if app else finding
        groups.setdefault(wording, []).append((finding, nodes, app))
    for group in groups.values():
        names = list(dict.fromkeys(app for _, _, app in group))
        if len(names) > MOST_ALIKE:
            yield *group[0][:2], names[1:]
        else:
            yield from ((finding, nodes, []) for finding, nodes, _ in group)


def _format_details(
    finding: Finding, reason: str, nodes: Sequence[str], wrap: Callable[[str], str], wrap_command: Callable[[str], str]
) -> Iterator[str]:
    yield wrap(INDENT + finding.seen)
    if finding.verdict is Rating.GOOD and not finding.fix:
        return
    command = _fill_in_command(finding, nodes)
    explanation = ". ".join(f"{sentence[0].upper()}{sentence[1:]}" for sentence in (reason, finding.fix) if sentence)
    yield wrap(f"{INDENT}{explanation}{':' if command else '.'}")
    if command:
        yield wrap_command(INDENT + command)


def _fill_in_command(finding: Finding, nodes: Sequence[str]) -> str:
    return finding.command.replace(NODES, ",".join(nodes))


def _count_verdicts(diagnoses: Sequence[Diagnosis]) -> Counter[Rating]:
    return Counter(finding.verdict for diagnosis in diagnoses for finding in diagnosis.findings)


def _format_summary(diagnoses: Sequence[Diagnosis]) -> str:
    """Return the summary line with the numbers of checks and problems.

    A finding of several nodes counts once, as it is shown once.
    """
    counts = {
        verdict: sum(len(list(_group_equal_findings(diagnosis.findings_with(verdict)))) for diagnosis in diagnoses)
        for verdict in SIGNS
    }
    phrases = [f"{counts[Rating.BAD]} bad"] if counts[Rating.BAD] else []
    phrases += [f"{counts[Rating.WARNING]} to review"] if counts[Rating.WARNING] else []
    unchecked_note = f"; {counts[Rating.UNKNOWN]} could not be checked" if counts[Rating.UNKNOWN] else ""
    return f"{len(diagnoses)} topics examined; {' and '.join(phrases) or 'nothing to fix'}{unchecked_note}"
