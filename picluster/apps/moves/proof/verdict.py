"""The result of a move's proof, and the rules for when it is final and how long clients went without an answer."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field
from itertools import pairwise

from picluster.apps.moves.proof.comparison import REFUSAL_STATUSES, STARTING_S, Finding
from picluster.apps.moves.proof.observation import Entrance, Observation
from picluster.core.frozen import frozen_dataclass
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.services.health.answers import Answer

PAUSE_S = 2.0
WATCHED_ENTRANCES = 3
KINDS = ("mount", "port", "name", "link", "route", "guard")


@frozen_dataclass
class Verdict:
    """The result of comparing apps before and after their move."""

    differences: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()
    """A sentence for each thing that was known to be unprovable before anything stopped."""
    findings: tuple[Finding, ...] = ()
    outages_s: Mapping[str, float] = field(default_factory=dict)
    """An app is missing here unless a client got its answers in both places."""
    closed_routes: Mapping[str, Collection[str]] = field(default_factory=dict)
    """These routes of each app are no difference, since the owner has chosen that. The report still names them."""

    def describe(self, app: str) -> str:
        """Return the app's evidence for the report, such as `down for 12 s; 2 mounts and 1 route are unchanged`.

        Routes that stay closed are named at the end.
        """
        evidence = self._describe_evidence(app)
        closed_routes = sorted(self.closed_routes.get(app, ()))
        return (
            f"{evidence}, but {join_with_and(closed_routes)} {'stay' if closed_routes[1:] else 'stays'} closed"
            if closed_routes
            else evidence
        )

    def _describe_evidence(self, app: str) -> str:
        findings = [finding for finding in self.findings if finding.app == app and finding.kind in KINDS]
        changed_subjects = {finding.subject for finding in findings if finding.difference}
        counts = Counter(
            {finding.subject: finding.kind for finding in findings if finding.subject not in changed_subjects}.values()
        )
        amounts = join_with_and(f"{counts[kind]} {kind}{'s' * (counts[kind] > 1)}" for kind in KINDS if counts[kind])
        evidence = f"{amounts or 'nothing'} {'are' if counts.total() > 1 else 'is'} unchanged"
        if not findings:
            return "only checked that it is running"
        outage = f"down for {format_duration(self.outages_s[app])}" if app in self.outages_s else "outage not measured"
        return f"{outage}; {evidence}"


def await_equality(
    compare: Callable[[], list[Finding]], now_s: Callable[[], float], pause: Callable[[float], None]
) -> list[Finding]:
    """Compare again until nothing differs, or a difference has outlasted its patience. Return the last findings.

    No patience reaches beyond `STARTING_S` from the beginning.
    """
    began_s = now_s()
    deadlines_s: dict[tuple[str, float], float] = {}
    while True:
        asked_s = now_s()
        findings = compare()
        differing = {(finding.subject, finding.patience_s) for finding in findings if finding.difference}
        subjects = {subject for subject, _ in differing}
        deadlines_s = {key: deadline_s for key, deadline_s in deadlines_s.items() if key[0] in subjects}
        for subject, patience_s in differing:
            deadlines_s.setdefault((subject, patience_s), min(now_s() + patience_s, began_s + STARTING_S))
        if not differing or any(asked_s >= deadlines_s[key] for key in differing):
            return findings
        pause(PAUSE_S)


def choose_watched_entrances(before: Observation) -> dict[Entrance, Answer]:
    """Choose a few entrances of each app for measuring its outage. Their answer has to be the app's own, and no proxy's."""
    watched: dict[Entrance, Answer] = {}
    for entrance, answer in before.answers.items():
        if not isinstance(answer, Answer) or not answer.is_working or entrance.needs_switch_of:
            continue
        is_from_proxy = (entrance.name and not answer.is_served) or (
            entrance.is_guarded and answer.status in REFUSAL_STATUSES
        )
        if not is_from_proxy and sum(other.app == entrance.app for other in watched) < WATCHED_ENTRANCES:
            watched[entrance] = answer
    return watched


def find_longest_gap_s(answered_s: Sequence[float]) -> float:
    """`answered_s` has the moments of the answers from all places, in any order. Fewer than two give 0."""
    return max((later - earlier for earlier, later in pairwise(sorted(answered_s))), default=0.0)
