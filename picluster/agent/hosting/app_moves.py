"""Whether an app that fails here should move. A move fixes only a fault of the Pi, and it interrupts all parts.

    a side part fails                       it is restarted in place
    unless it worked on the last Pi,
    and never here                          it counts as a main part
    it has never answered                   it stays: a first start must not be cut short
    unless its port is taken                it moves
    a part fails while one that it needs
    is starting                             it stays, as long as that one may take
    a part is late                          it stays for an hour
    a main part fails, having worked        it moves
    it fails on the next Pi too             it stays there, and the first Pi is a successor again

Times are CLOCK_BOOTTIME in nanoseconds.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.services import Service, ServiceReport, ServiceState
from picluster.core.slow_starts import may_continue_start
from picluster.inventory.app_parts import App

ANSWERED_S = 10
"""How long all main parts have to run together, on any node, before the app counts as having answered."""
PROVEN_S = 120
"""If a side part fails after so long a run on this node, its takeover is not the cause."""
OLD_VERSION_S = 86_400
"""A version of this age has had its first start, also if all agents have forgotten that in a power cut."""
CHECKED_GRACE_S = 30
"""How long after a database's start its clients' crashes are not reported. Its first server may be a temporary one."""
UNCHECKED_GRACE_S = 120
"""How long such crashes are not reported if the database has neither a check nor a port."""
LEAST_START_S = 300
REMEMBER_NS = 600 * NS_PER_S
"""How long a node on which the app has failed is no successor, while the app works elsewhere."""
STRANDED_NS = 10 * NS_PER_S
"""If the app starts nowhere for this long because its data is missing, the node on which it failed takes it back: only a
holder can send the data."""
CALM_NS = 3_600 * NS_PER_S
"""A failure after a move counts as a new one only if there was none for this long."""

Reports = Mapping[str, ServiceReport]


class AppMoves:
    """Decides whether one app should leave this node. Its methods take reports by service name."""

    def __init__(self, app: App) -> None:
        self.app = app
        self._main = app.main
        self._digest = ""
        self._has_answered = False
        self._failure: ServiceReport | None = None
        self._failed_ns = 0
        self._stays_until_ns = 0
        self._data_missed_ns = 0
        """When another node last said that it lacks the newest data."""
        self._active_elsewhere_ns = 0
        self._worked_elsewhere: set[str] = set()
        """The parts that worked on the last node, until they have worked here too."""
        self._passed_here: set[str] = set()
        """The parts that have answered since the app came here."""
        self._judged_exits: dict[str, tuple[float, bool]] = {}
        """The time of each part's last exit, and whether it only waited for another part."""

    @property
    def failure(self) -> ServiceReport | None:
        """The report of the failed part because of which another node should have the app; None if there is none."""
        return self._failure

    def clear_failure(self) -> None:
        """Forget the app's failure and allow a new move, because the owner has changed or restarted the app."""
        self._failure = None
        self._stays_until_ns = 0

    def receive_peer_reports(self, now_ns: int, reports: Reports, *, is_unable: bool) -> None:
        """Note how the app does on another node. If it fails there too, it stops moving for a while.

        `is_unable` says whether that node wants others to have the app's address. A failure there counts only if that is so,
        the app has failed here, or it is staying already; this node's `failure` is then cleared.
        """
        if self._is_app_answering(reports):
            self._has_answered = True
            self._worked_elsewhere = {part.name for part in self.app.parts if _has_worked(reports.get(part.name))}
        part_reports = [reports[part.name] for part in self.app.parts if part.name in reports]
        if any(report.find_reason(Code.DATA_ELSEWHERE) for report in part_reports):
            self._data_missed_ns = now_ns
        elif any(report.state in (ServiceState.STARTING, ServiceState.RUNNING) for report in part_reports):
            self._active_elsewhere_ns = now_ns
        fails_there = any(reports[part.name].state.is_trouble for part in self._main if part.name in reports)
        if fails_there and (is_unable or self._failure or now_ns < self._stays_until_ns):
            self._failure = None
            self._stays_until_ns = now_ns + CALM_NS

    def update_verdict(
        self, now_ns: int, wall_s: float, reports: Reports, passed: Collection[str], *, is_held: bool
    ) -> Reports:
        """Decide from this node's reports whether the app should move away, and set `failure` accordingly.

        Returns the reports to publish in place of the given ones, by service. `passed` are the parts whose check has passed
        in their present run. `is_held` says whether the app should run here, and is in no trial. `wall_s` is the Unix time.
        An app moves only if it has answered, its version is old by that time, or its port is taken. A new version clears the
        failure and what is known of earlier runs.
        """
        newest = max((reports[part.name] for part in self.app.parts), key=lambda report: report.version)
        if newest.digest not in ("", self._digest):
            self._has_answered = self._has_answered and not self._digest
            self._worked_elsewhere = set() if self._digest else self._worked_elsewhere
            self._digest = newest.digest
            self.clear_failure()
        self._has_answered = (
            self._has_answered or self._is_app_answering(reports) or 0 < newest.version < wall_s - OLD_VERSION_S
        )
        replacements = {
            part.name: excused_report
            for part in self.app.parts
            if (excused_report := self._excuse_early_exit(part, reports))
        }
        if not is_held:
            is_stranded = self._data_missed_ns > max(self._failed_ns, self._active_elsewhere_ns) + STRANDED_NS
            self._failure = self._failure if now_ns < self._failed_ns + REMEMBER_NS and not is_stranded else None
            if self._failure and reports[self._failure.service].state in (ServiceState.STOPPED, ServiceState.STOPPING):
                current_report = reports[self._failure.service]
                for_s = (now_ns - self._failed_ns) // NS_PER_S
                causes = (cause for cause in self._failure.reasons if cause.code is not Code.RUNS_AGAIN)
                replacements[current_report.service] = replace(
                    current_report.with_state(ServiceState.FAILED, *causes), for_s=for_s
                )
            return replacements
        self._worked_elsewhere = {name for name in self._worked_elsewhere if not _has_worked(reports[name], PROVEN_S)}
        unproven_parts = [
            part for part in self.app.parts if part.name in self._worked_elsewhere and part.essential is not False
        ]
        failing = (
            reports[part.name] for part in (*self._main, *unproven_parts) if self._has_part_failed(part, reports, passed)
        )
        failure = next((report for report in failing if self._has_answered or report.find_reason(Code.PORT_TAKEN)), None)
        if failure and now_ns < self._stays_until_ns:
            self._stays_until_ns = now_ns + CALM_NS
            if failure.state.is_trouble:
                replacements[failure.service] = failure.with_state(
                    failure.state, *failure.reasons, Reason(Code.MOVED_IN_VAIN)
                )
        elif failure:
            self._failure = failure
            self._failed_ns = now_ns
        elif self._failure and reports[self._failure.service].state is ServiceState.RUNNING:
            self._failure = None
        return replacements

    def excuse_waiting_exits(self, reports: Reports, passed: Collection[str], *, is_held: bool) -> Reports:
        """Return, by service, the reports to publish in place of those whose last exit was no crash: the part had not
        answered yet, and one that it needs was still starting."""
        replacements = {}
        for part in self.app.parts:
            report = reports[part.name]
            if (ending := report.last_exit) and ending.is_crash:
                if self._judged_exits.get(part.name, (None,))[0] != ending.at_s:
                    may_wait = not ending.is_out_of_memory and part.name not in self._passed_here
                    has_waited = may_wait and any(
                        _is_starting(other, _set_back(reports[other.name], ending.ago_s), UNCHECKED_GRACE_S)
                        for other in self.app.list_dependencies(part)
                    )
                    self._judged_exits[part.name] = ending.at_s, has_waited
                if self._judged_exits[part.name][1]:
                    replacements[part.name] = replace(report, last_exit=replace(ending, is_crash=False))
            if not is_held:
                self._passed_here.discard(part.name)
            elif part.name in passed:
                self._passed_here.add(part.name)
        return replacements

    def _is_app_answering(self, reports: Reports) -> bool:
        """Return whether all main parts have been running for `ANSWERED_S`, and none has a port that does not answer. An app
        without main parts gives False."""
        main_reports = [reports.get(part.name) for part in self._main]
        return bool(main_reports) and all(
            report
            and report.state is ServiceState.RUNNING
            and report.for_s >= ANSWERED_S
            and not report.find_reason(Code.PORT_SILENT)
            for report in main_reports
        )

    def _has_part_failed(self, part: Service, reports: Reports, passed: Collection[str]) -> bool:
        """Return whether a part is in trouble that no starting dependency explains, or takes far too long to start.

        `passed` names the parts whose check has passed in their present run. An unhealthy part that is not among them counts
        as starting.
        """
        report = reports[part.name]
        if report.state is ServiceState.UNHEALTHY and report.find_reason(Code.UNREACHABLE):
            return True
        is_late = report.state is ServiceState.STARTING or (
            report.state is ServiceState.UNHEALTHY and part.name not in passed
        )
        if is_late or not report.state.is_trouble:
            return is_late and not may_continue_start(report.for_s, part.start_s)
        if self._cannot_start(report):
            return True
        dependencies = self.app.list_dependencies(part)
        return not any(_is_starting(other, reports[other.name], max(LEAST_START_S, other.start_s)) for other in dependencies)

    def _cannot_start(self, report: ServiceReport) -> bool:
        """Tell whether a part that has just come here has failed in a way that no database fixes, as by a taken port."""
        return report.service in self._worked_elsewhere and bool(report.find_reason(Code.ENDED))

    def _excuse_early_exit(self, part: Service, reports: Reports) -> ServiceReport | None:
        """Return a failed part's report changed to "starting" if a part that it needs is still starting; otherwise None.

        Many programs wait for their database by ending.
        """
        report = reports[part.name]
        if report.state is not ServiceState.FAILED or self._cannot_start(report):
            return None
        for dependency in self.app.list_dependencies(part):
            if _is_starting(dependency, reports[dependency.name], UNCHECKED_GRACE_S):
                return report.with_state(ServiceState.STARTING, make_reason(Code.ENDS_EARLY, dependency.name))
        return None


def _set_back(report: ServiceReport, ago_s: int) -> ServiceReport:
    return replace(report, for_s=report.for_s - ago_s)


def _has_worked(report: ServiceReport | None, least_s: int = ANSWERED_S) -> bool:
    return report is not None and report.state is ServiceState.RUNNING and report.for_s >= least_s


def _is_starting(part: Service, report: ServiceReport, unchecked_s: int) -> bool:
    """Return whether a part is starting, or started so recently that it may not be ready.

    `unchecked_s` is the time allowed to a part without a check or a port, which does not tell when it is ready.
    """
    within_s = CHECKED_GRACE_S if part.check or part.tcp_port else unchecked_s
    is_young = report.state in (ServiceState.RUNNING, ServiceState.UNHEALTHY) and report.for_s < within_s
    return report.state is ServiceState.STARTING or (is_young and not report.find_reason(Code.WORK_DONE))
