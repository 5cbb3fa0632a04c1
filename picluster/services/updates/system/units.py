"""Looks at the units of a trial, and follows them until all have passed or one has failed."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.core.console.log_lines import clean_log_line
from picluster.core.model.containers import service_of_unit
from picluster.core.model.service_notes import end_note_name, note_path
from picluster.core.model.services import Check, Service
from picluster.core.slow_starts import LONGEST_START_S, may_continue_start
from picluster.core.system.programs import run
from picluster.errors import ProvisionError
from picluster.runtime.places import log_path
from picluster.services.health.home_pages import HomePage, WorkingPage, choose_home_page, find_working_pages
from picluster.services.health.known_checks import apply_known_times, find_port_check, find_starting_page
from picluster.services.logs.program_log import COPY_LOGS, LINES, SEARCHED_LINES, extract_program_lines
from picluster.services.logs.remote.reader import read_program_lines
from picluster.services.system.fresh_health import renew_health
from picluster.services.system.health_checks import run_health_check, visit_home_page
from picluster.services.updates.system.data import list_files_written_since
from picluster.services.updates.trial import Trial, UnitState, choose_port_check

PROPERTIES = ("ActiveState", "SubState", "InvocationID", "Result", "ExecMainStatus", "CanReload", "NRestarts")
POLL_S = 0.5
QUICK_POLL_S = 0.1
QUICK_START_S = 3.0
"""Services that do not answer yet are polled more often during these first seconds."""
SYSTEMD_S = 120.0
MARGIN_S = 60.0
LOG_S = 5.0


def systemctl(*arguments: str) -> str:
    """Run systemctl with these arguments, and return its output. Raises ProvisionError if it fails."""
    return run("systemctl", *arguments, most_s=SYSTEMD_S, kind=ProvisionError)


def read_unit_state(unit: str) -> UnitState:
    """Ask systemd for the unit's state, and return it with the note on how its container has last ended."""
    lines = systemctl("show", f"--property={','.join(PROPERTIES)}", "--", unit).splitlines()
    properties = dict(line.split("=", 1) for line in lines if "=" in line)
    active, sub, invocation, result, status, reloads, restarts = (properties.get(name, "") for name in PROPERTIES)
    return UnitState(
        active,
        sub,
        invocation,
        result,
        status,
        reloads == "yes",
        int(restarts or 0),
        read_note(end_note_name(service_of_unit(unit) or unit.removesuffix(".service"))),
    )


def read_note(name: str) -> str:
    """Return the text of a note that a unit's steps have left on this node, or an empty string if there is none."""
    with suppress(FileNotFoundError):
        return Path(note_path(name)).read_text(encoding="utf-8", errors="replace")
    return ""


class StartProgress:
    """Shows the log of services that take long to start, and finds out whether they are still at work: a migration that is
    stopped halfway may leave data that no version can read. `paths` have their data, and `is_saved` if it can go back."""

    def __init__(self, say: Callable[[str], None], paths: Sequence[str], *, is_saved: bool = True) -> None:
        self._say = say
        self._paths = paths
        self._is_saved = is_saved
        self._last_new_line_s = 0.0
        self._shown_lines = set[str]()
        self._times_s: dict[str, tuple[float, float]] = {}
        """The time at which each unit's start began, and the time at which its log is read next."""

    def show_new_log_lines(self, trials: Mapping[str, Trial]) -> None:
        """Show the new log lines of services that have been starting for a while, and note when a new kind of line appeared.

        `trials` has the services' trials, by unit. Each log is read at most every `LOG_S`, and lines are remembered, so that
        none is shown twice.
        """
        now_s = time.time()
        for unit, trial in trials.items():
            if not trial.is_starting:
                continue
            began_s, due_s = self._times_s.setdefault(unit, (now_s - 2 * POLL_S, now_s + 2 * LOG_S))
            self._times_s[unit] = (began_s, due_s if now_s < due_s else now_s + LOG_S)
            for line in read_last_log_lines(unit, began_s, is_final=False) if now_s >= due_s else ():
                if line not in self._shown_lines:
                    self._say(f"{trial.service.name} | {line}")
                if (kind := re.sub(r"\d+", "", line)) not in self._shown_lines:  # a repeated error differs only in its time
                    self._last_new_line_s = now_s
                self._shown_lines |= {line, kind}

    def deserves_more_time(self, listens: Callable[[], bool], waited_s: float, limit_s: float) -> bool:
        """Return whether a late start gets more time: it still writes data or new log lines, or its data could not be saved.

        A program whose port is open (`listens`) has started and answers wrongly, so its activity does not count. `waited_s`
        is the wait so far, and `limit_s` its usual limit.
        """

        def has_progressed(within_s: float) -> bool:
            since_s = time.time() - within_s
            has_logged = self._last_new_line_s > since_s
            return (has_logged or any(list_files_written_since(path, since_s) for path in self._paths)) and not listens()

        return may_continue_start(
            waited_s, limit_s, has_progressed if self._is_saved else None, can_roll_back=self._is_saved
        )


def visit_running_pages(running: Sequence[Service], new: Sequence[Service]) -> tuple[WorkingPage, ...]:
    """Return the home pages that work now. Nothing is sent to a service whose `new` version has a health check."""
    checked = {service.name for service in new if service.check}
    return find_working_pages((service for service in running if service.name not in checked), visit_home_page)


def has_broken_page(service: Service, working_pages: Sequence[WorkingPage]) -> bool:
    page = choose_home_page(service, working_pages)
    return page is not None and bool(run_health_check(page))


def create_trials(
    services: Sequence[Service],
    progress: StartProgress,
    max_watch_s: float | None,
    *,
    restarts: bool = True,
    ask: Callable[[Service, Check], str] = lambda _service, check: run_health_check(check),
    has_port: Callable[[Service], bool] | None = None,
    running: Sequence[Service] | None = None,
    working_pages: Sequence[WorkingPage] = (),
) -> dict[str, Trial]:
    """Return a new `Trial` for each service, by unit. `max_watch_s` shortens the time for which each is watched.

    With `restarts`, only a unit's next run counts. A service without a check is judged by its port, unless that is silent
    already: on this node, or as `has_port` says. Its home page counts too, if it is among the `working_pages`. `running` has
    the versions that run now, if they are not `services`. The trials call `ask` to run a check of a service. It returns the
    problem, or an empty string if the check passes.
    """

    def find_problem(service: Service, checks: Sequence[Check | None]) -> str:
        return next(filter(None, (ask(service, check) for check in checks if check)), "")

    def has_started(service: Service, port: Check | None, page: Check | None, home: HomePage | None) -> bool:
        starting = replace(home, only_if_starting=True) if home else None
        return port is not None and not find_problem(service, [port, page, starting])

    def has_error_page(service: Service, page: Check | None, home: HomePage | None) -> bool:
        if home is None or not ask(service, home):
            return False
        return not find_problem(service, [page, replace(home, only_if_starting=True)])

    running_by_name = {service.name: service for service in (services if running is None else running)}
    trials: dict[str, Trial] = {}
    for service in map(apply_known_times, services):
        port = find_port_check(service)
        page = find_starting_page(service)
        home = choose_home_page(service, working_pages)
        if has_port:
            check = service.check or (port if has_port(service) else None)
        else:
            check = service.check or choose_port_check(service, running_by_name.get(service.name), run_health_check)
        state = read_unit_state(service.unit)
        trials[service.unit] = Trial(
            service,
            partial(find_problem, service, [check, page, home]) if check else None,
            service.watch_s if max_watch_s is None else min(max_watch_s, service.watch_s),
            state.invocation if restarts else "",
            [trial for trial in trials.values() if trial.service.name in service.after],
            partial(progress.deserves_more_time, partial(has_started, service, port, page, home)),
            partial(renew_health, service_of_unit(service.unit) or service.unit.removesuffix(".service")),
            partial(has_error_page, service, page, home),
            ending=state.ending,
        )
    return trials


def watch_trials(
    trials: Mapping[str, Trial],
    progress: StartProgress | None,
    interruption: Callable[[], str],
    on_answer: Callable[[], None] = lambda: None,
) -> tuple[str, str]:
    """Poll the units until all trials have passed or one has failed. Return the failed unit and why, or two empty strings.

    `interruption` is called at each poll, and may give a reason to end. `on_answer` is called once, when all services
    answer.
    """
    has_answered = False
    quick_until_s = time.monotonic() + QUICK_START_S
    remaining_s = MARGIN_S + sum(
        trial.service.stop_s + trial.service.answer_timeout_s + trial.watch_s for trial in trials.values()
    )
    while True:
        began_s = time.monotonic()
        states = {unit: read_unit_state(unit) for unit in trials}
        if reason := interruption():
            return next(iter(trials)), reason
        for unit, trial in trials.items():
            if reason := trial.observe(time.monotonic(), states[unit]):
                return unit, f"{trial.service.name} {reason}"
        if not has_answered and all(trial.answers_s is not None for trial in trials.values()):
            has_answered = True
            on_answer()
        pending_units = [unit for unit, trial in trials.items() if not trial.has_passed]
        if not pending_units:
            return "", ""
        if remaining_s < 0:
            return pending_units[0], f"{trials[pending_units[0]].service.name} was not started"
        if progress:
            progress.show_new_log_lines(trials)
        is_quick = not has_answered and began_s <= quick_until_s
        time.sleep(QUICK_POLL_S if is_quick else compute_poll_pause_s(trials.values(), time.monotonic()))
        # Saving the data, and each start, have their own limits.
        if not any(states[unit].sub == "condition" or trial.is_starting for unit, trial in trials.items()):
            remaining_s -= time.monotonic() - began_s


def compute_poll_pause_s(trials: Iterable[Trial], now_s: float) -> float:
    """One poll falls on the end of the watch. More follow quickly, since a trial needs a new result of its check then."""
    left_s = max(math.inf if trial.answers_s is None else trial.answers_s + trial.watch_s for trial in trials) - now_s
    return QUICK_POLL_S if -POLL_S < left_s <= 0 else min(POLL_S, abs(left_s))


def is_making_progress(unit: str, paths: Sequence[str], within_s: float) -> bool:
    """Return whether the unit has written data below the paths, or logged a new kind of line, in the last `within_s`
    seconds."""
    since_s = time.time() - within_s
    earlier = {
        re.sub(r"\d+", "", line) for line in read_last_log_lines(unit, since_s - LONGEST_START_S, since_s, is_final=False)
    }
    recent = {re.sub(r"\d+", "", line) for line in read_last_log_lines(unit, since_s, is_final=False)}
    return bool(recent - earlier) or any(list_files_written_since(path, since_s) for path in paths)


def read_last_log_lines(
    unit: str, since_s: float, until_s: float = 0.0, *, is_final: bool = True, shown: int = LINES
) -> tuple[str, ...]:
    """Return the last `shown` lines that the unit's program has logged in this period, from the journal and its log file.

    If it wrote none, only a reading with `is_final` has the lines of systemd and Podman. An error is returned as a line. The
    period is from `since_s` to `until_s`, in seconds since 1970. An `until_s` of 0 means until now.
    """
    max_lines = SEARCHED_LINES if is_final else 300
    options: tuple[str, ...] = (
        f"--since=@{since_s:.6f}",
        f"--lines={max_lines}",
        "--output=short-unix",
        "--no-hostname",
        "--no-pager",
        "--quiet",
    )
    options += (f"--until=@{until_s:.6f}",) if until_s else ()
    if is_final:
        with suppress(ProvisionError):
            run("journalctl", "--sync", kind=ProvisionError)
    try:
        journal = run("journalctl", f"--unit={unit}", "--all", *options, kind=ProvisionError)
    except ProvisionError as error:
        return (str(error),)
    log = Path(log_path(service_of_unit(unit))) if service_of_unit(unit) else Path(COPY_LOGS, unit)
    try:
        logged = read_program_lines(log, max_lines, since_s, until_s)
    except OSError as error:
        return (f"its log cannot be read: {error}",)
    lines = [clean_log_line(line) for line in (*journal.split("\n"), *logged) if line]
    return tuple(extract_program_lines(lines, only_own=not is_final, most=shown))
