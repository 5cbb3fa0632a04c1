"""What the companion has told of the takeovers that this node rehearses."""

from __future__ import annotations

from picluster.agent.requests import Rehearse, Rehearsed, Rehearsing
from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.messages import DataReports
from picluster.core.model.services import Rehearsal

KEPT_NS = 180 * NS_PER_S
"""How long a report of a result counts. The companion repeats its reports more often."""
STATE_KEPT_NS = 45 * NS_PER_S
"""How long a report of the rehearsal under way counts."""


class LocalRehearsals:
    """The results of this node's rehearsals, the one under way, and those that a user has asked for."""

    def __init__(self) -> None:
        self._last_results: dict[str, tuple[int, Rehearsal]] = {}
        """The time of the report and the last rehearsal, by app."""
        self._asked_ns: dict[str, int] = {}
        self._state = Rehearsing()
        self._state_ns = 0

    def receive(self, now_ns: int, request: Rehearse | Rehearsed | Rehearsing) -> bool:
        """Store a request for a rehearsal, a result, or the present state. Returns whether peers should be told at once.

        That is so for a request, a changed state and a newer result. A newer result also clears its app's request, and a
        request drops those of other apps that have no result yet.
        """
        if isinstance(request, Rehearsing):
            previous_state = self._state
            self._state = request
            self._state_ns = now_ns
            return previous_state != request
        if isinstance(request, Rehearse):
            self._asked_ns = {name: time_ns for name, time_ns in self._asked_ns.items() if name in self._last_results}
            self._asked_ns[request.subject] = now_ns
            return True
        new = request.rehearsal
        old = self._last_results.get(new.subject)
        if is_newer := old is None or new.age_s + 1 < old[1].age_s + (now_ns - old[0]) // NS_PER_S:
            self._asked_ns.pop(new.subject, None)
        self._last_results[new.subject] = now_ns, new
        return is_newer

    def get_ready_ms(self, subject: str) -> int:
        """Return how many milliseconds the app took to become ready in its last rehearsal; 0 if that is unknown.

        `subject` is the app's name.
        """
        return self._last_results[subject][1].ready_ms if subject in self._last_results else 0

    def list_apps_left_to_others(self, now_ns: int) -> tuple[str, ...]:
        """Return the apps that other nodes should take over instead, since their rehearsal has failed here."""
        return self._get_current_state(now_ns).left_to_others

    def add_to_reports(self, now_ns: int, reports: DataReports) -> DataReports:
        """Return a copy of the reports with the results of rehearsals and the one under way. Expired results are
        dropped."""
        self._last_results = {name: entry for name, entry in self._last_results.items() if now_ns - entry[0] < KEPT_NS}
        rehearsals = tuple(
            replace(last.with_added_age((now_ns - reported_ns) // NS_PER_S), is_asked=name in self._asked_ns)
            for name, (reported_ns, last) in self._last_results.items()
        )
        return replace(reports, rehearsals=rehearsals, rehearsing=self._get_current_state(now_ns).subject)

    def _get_current_state(self, now_ns: int) -> Rehearsing:
        """Return the companion's last report on what it is rehearsing, or an empty one if that has expired."""
        return self._state if now_ns - self._state_ns < STATE_KEPT_NS else Rehearsing()
