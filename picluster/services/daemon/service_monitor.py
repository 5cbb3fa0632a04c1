"""Observes the services of this node for the executor: their state, their crashes, and what keeps them from starting."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping

from picluster.core.conditions.reasons import Code, Reason, make_reason, parse_reasons
from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.executor_messages import (
    Task,
)
from picluster.core.model.service_notes import DAMAGE_NOTE, end_note_name, parse_noted_exit_code, start_note_name
from picluster.core.model.volume_notes import (
    closing_note_name,
    fault_note_name,
    kill_note_name,
    opening_note_name,
    parse_kill_note,
)
from picluster.services.daemon.share_watch import ShareWaits, ShareWatch
from picluster.services.daemon.world import ExecutorDependencies
from picluster.services.rules.crash_loops import CrashHistory, build_failure_reason
from picluster.services.rules.lifecycle import ServiceLifecycle
from picluster.services.rules.pauses import KillCause
from picluster.services.rules.restarts import ExitHistory, RestartState
from picluster.services.rules.start_blockers import Obstacles
from picluster.services.rules.unit_view import GONE, UNKNOWN, UnitView

ASK_NS = 40_000_000
"""Shortest time between two queries to systemd: its answers wake the executor up, too."""
STATUS_NS = 2_000_000_000
"""Interval of status reports to the agent while nothing changes."""
ASK_ALL_NS = 20_000_000_000
"""Interval of queries about units that are stopped and have no process."""
RECENT_VIEW_NS = 400_000_000
"""How long the view of a container that starts, is blocked or runs elsewhere is used, unless its unit's state changes."""
PODMAN_KILL_MARGIN_S = 2
"""Podman kills a container this long before its `stop_s` is over."""
FULL_CARD = Reason(Code.CARD_FULL)
CRASHES = Reason(Code.KEEPS_CRASHING)


class ServiceMonitor:
    """Keeps the history of each service's runs on this node, and builds its `UnitView` in each turn."""

    def __init__(self, world: ExecutorDependencies, lifecycle: ServiceLifecycle, tasks: Mapping[str, Task]) -> None:
        """Begin without any history. `tasks` are the services by name, which the executor keeps up to date."""
        self._world = world
        self._lifecycle = lifecycle
        self._tasks = tasks
        self.is_in_maintenance = False
        self.endings: dict[str, CrashHistory] = defaultdict(CrashHistory)
        self.exits: dict[str, ExitHistory] = defaultdict(ExitHistory)
        self.obstacles: dict[str, Obstacles] = defaultdict(Obstacles)
        self.restarts: dict[str, RestartState] = defaultdict(RestartState)
        self.failure_reasons: dict[str, Reason | None] = {}
        """The reason for each service's last failure."""
        self._cached_views: dict[str, tuple[UnitView, int]] = {}
        """The view of each container whose lease is far from its end, and the time until which it is used."""
        self._last_views: dict[str, tuple[Task, UnitView, int]] = {}
        self._shares = ShareWatch(world.systemd, world.file_system)
        self._share_waits = ShareWaits(world.shares_in_check)
        self._end_notes: dict[str, str] = {}
        """The last end note that has been dealt with, for each container of an app that should run."""
        self._started: set[str] = set()
        """The services that this executor has started, and not stopped since."""
        self._old_pids: dict[str, str] = {}
        """The main process of each service before a restart that was ordered, and has not been seen yet."""
        self._asked_ns = 0
        self._asked_all_ns = 0

    def adopt(self, service: str, last_end_note: str) -> None:
        """Watch for the exit of a container that an earlier executor started. `last_end_note` is from before that start."""
        self._end_notes[service] = last_end_note

    def record_start(self, service: str, last_end_note: str) -> None:
        """Remember that this executor has started the service. An end note other than `last_end_note` then shows an exit."""
        self._end_notes[service] = last_end_note
        self.exits[service].record_start()
        self._started.add(service)
        self._cached_views.pop(service, None)

    def has_started(self, service: str) -> bool:
        return service in self._started

    def record_stop(self, service: str) -> None:
        """Remember that the service is stopped on purpose, so that its exit does not count for its restart policy."""
        self.restarts.pop(service, None)
        self._end_notes.pop(service, None)
        self.exits[service].record_stop()
        self._started.discard(service)
        self._cached_views.pop(service, None)

    def expect_restart(self, task: Task) -> None:
        """Ask systemd for the service's main process, so that the coming restart is noticed however quick it is."""
        self._world.detail(task.unit, "MainPID")  # systemd answers this before it restarts
        self._old_pids[task.name] = ""

    def forget_failures(self, service: str) -> None:
        self.endings[service].forget_crashes()
        self.restarts.pop(service, None)
        self.obstacles[service].dismiss_refusal(self._world.now_ns())

    def fetch_failure_reason(self, task: Task) -> bool:
        """Ask systemd why the task's unit has failed, and store the reason. Return False while the answer is missing."""
        result, status = (self._world.detail(task.unit, name) for name in ("Result", "ExecMainStatus"))
        if result is None or status is None:
            return False
        self.failure_reasons[task.name] = build_failure_reason(result, status)
        return True

    def observe_services(self, other_units: Collection[str]) -> dict[str, UnitView]:
        """Return the present view of each service by name, and update the records of crashes and obstacles.

        At most once in `ASK_NS`, systemd is asked for fresh states of their units and of `other_units`. The view of a steady
        container may come from a cache.
        """
        systemd = self._world.systemd
        now_ns = self._world.now_ns()
        if now_ns >= self._asked_ns + ASK_NS:
            self._asked_ns = now_ns
            if asks_for_all := now_ns >= self._asked_all_ns + ASK_ALL_NS:
                self._asked_all_ns = now_ns
            units = (task.unit for task in self._tasks.values() if asks_for_all or not self._is_dormant(task))
            systemd.request_states([*units, *other_units])
        safely_leased = self._lifecycle.list_safely_leased_services(now_ns)
        views = self._reuse_absent_views(now_ns)
        for name, task in self._tasks.items():
            if name not in views:
                views[name] = self._observe_with_cache(task, now_ns, is_safely_leased=name in safely_leased)
                self._last_views[name] = task, views[name], now_ns
        return views

    def _reuse_absent_views(self, now_ns: int) -> dict[str, UnitView]:
        """Return the recent views of the containers that run elsewhere. Their notes are read no more often while other
        services start than while nothing happens. The kernel is still asked for their processes in each turn."""
        held = self._lifecycle.list_held_services()
        return {
            name: view
            for name, (task, view, seen_ns) in self._last_views.items()
            if task.restart and name not in held and now_ns < seen_ns + RECENT_VIEW_NS and task == self._tasks[name]
            if view.state == self._world.systemd.state(task.unit) == "inactive"
            and not (view.pids or view.frozen or self._world.processes.pids(name))
        }

    def _observe_with_cache(self, task: Task, now_ns: int, *, is_safely_leased: bool) -> UnitView:
        """Return the service's view. That of an app's container is cached while its unit's state stays the same.

        It is used for two seconds if the container just runs, or waits for its turn or for another container. So a change of
        one service causes no look at the processes and notes of the others.
        """
        view, until_ns = self._cached_views.pop(task.name, (GONE, 0))
        state = self._world.systemd.state(task.unit)
        may_cache = task.restart and is_safely_leased and task.name not in self._lifecycle.pauses
        if may_cache and view.state == state and now_ns < until_ns:
            self._cached_views[task.name] = view, until_ns
            return view
        view = self._observe_service(task, now_ns)
        is_due_to_start = task.name in self._started and (view.may_have_job or not view.paused)
        is_waiting = state == "inactive" and not (is_due_to_start or view.has_processes)
        is_running = state == "active" and view.has_processes
        if may_cache and (is_waiting or is_running or state == "activating"):
            is_steady = state != "activating" and view == UnitView(state, view.pids)
            self._cached_views[task.name] = view, now_ns + (STATUS_NS if is_steady else RECENT_VIEW_NS)
        return view

    def _is_dormant(self, task: Task) -> bool:
        """Tell whether the service is stopped, and only this executor would start it.

        Then systemd is rarely asked about it. Without a lease, the kernel is still asked for its processes in every turn.
        """
        if not task.once or task.name in self._started:
            return False
        is_inactive = self._world.systemd.state(task.unit) == "inactive"
        return is_inactive and (task.name in self._cached_views or not self._world.processes.pids(task.name))

    def _observe_service(self, task: Task, now_ns: int) -> UnitView:
        """Build a fresh view of the service from systemd and the kernel, and update its record of crashes and obstacles."""
        world = self._world
        endings = self.endings[task.name]
        state = world.systemd.state(task.unit) or UNKNOWN
        obstacles = self._update_obstacles(task, now_ns, state)
        restart_count = world.detail(task.unit, "NRestarts") if state in ("active", "activating") else None
        if (
            endings.record_restart_count(
                now_ns, int(restart_count) if restart_count else None, has_run=not obstacles.is_waiting
            )
            and state == "active"
        ):
            state = "activating"  # it has restarted between two looks
        if not task.restart:
            self._follow_systemd_restarts(task, now_ns, state, restart_count)
        if self._has_restarted(task, state):
            state = "activating"
        if not (task.restart and task.name in self._started and state != "active"):  # then it has ended by itself
            endings.follow_stop(now_ns, state, max(1, task.stop_s - PODMAN_KILL_MARGIN_S) if task.image else task.stop_s)
        if state == "failed" and endings.was_just_killed(now_ns):
            state = "inactive"
        if task.stopped or self.is_in_maintenance or obstacles.cause:
            endings.forget_crashes()
        if crashing := endings.keeps_crashing(now_ns):
            self.failure_reasons[task.name] = CRASHES
        pids = world.processes.pids(task.name)
        is_sending = self._is_sending(task, now_ns)
        view = UnitView(state, pids, is_sending, crashing=crashing, blocked=bool(obstacles.cause))
        job = world.detail(task.unit, "Job") if state == "inactive" and task.name in self._started else ""
        if job is None:
            view = replace(view, may_have_job=True)
        elif job not in ("", "0"):
            view = replace(view, has_job=True)
            obstacles.delay = obstacles.delay or Reason(Code.AWAITS_UNIT)
        if task.name in self._lifecycle.pauses:
            if world.freezer and world.freezer.is_frozen(task.name):
                view = replace(view, frozen=True, blocks_systemd=world.freezer.blocks_systemd(task.name))
            view = replace(view, replicator_kill=self._read_replicator_kill(task))  # last, since it precedes the kill
        return self._apply_restart_policy(task, now_ns, view) if task.restart else view

    def _follow_systemd_restarts(self, task: Task, now_ns: int, state: str, restart_count: str | None) -> None:
        """Record the exits of a service that systemd restarts. Only a container notes its exit code."""
        exits = self.exits[task.name]
        has_run = not self.obstacles[task.name].is_waiting
        has_restarted = bool(restart_count) and exits.follow_systemd(int(restart_count or 0), has_run=has_run)
        if not (has_restarted or (task.image and state == "failed")):
            return
        note = self._world.own_note(end_note_name(task.name)) if task.image else ""
        code = parse_noted_exit_code(note) if note != exits.note else None
        exits.note = note
        if code is not None or (has_restarted and not task.image):
            self._record_exit(task.name, now_ns, code, is_crash=code != 0)

    def _record_exit(self, service: str, now_ns: int, code: int | None, *, is_crash: bool) -> None:
        """The time of the end note lies between the last line of that run and the first line of the next."""
        wall_s = self._world.wall_s()
        at_s = (None if code is None else self._world.note_time_s(end_note_name(service))) or wall_s
        ended_ns = now_ns - round(max(0.0, wall_s - at_s) * NS_PER_S)
        self.exits[service].record_exit(ended_ns, at_s, code, is_crash=is_crash)

    def _read_replicator_kill(self, task: Task) -> KillCause | None:
        """Return why the replicator kills the paused service, or None if it has not done so in this pause."""
        killed_ns, is_taken = parse_kill_note(self._world.volume_note(kill_note_name(task.name)) or "") or (0, False)
        if not killed_ns or killed_ns < self._lifecycle.get_life_end_ns(task.name):
            return None
        return KillCause.SUCCESSOR if is_taken else KillCause.VOLUME_CLOSED

    def _apply_restart_policy(self, task: Task, now_ns: int, view: UnitView) -> UnitView:
        """Record a new run or exit of an app's container, and return its view adjusted by its restart policy.

        The view then tells whether the container waits for its restart, has done its work, or has failed. The cause of a
        failure is stored in `failure_reasons`.
        """
        name = task.name
        has_ended = view.state in ("inactive", "failed")
        if task.stopped or view.blocked:
            self.restarts.pop(name, None)
        restarts = self.restarts[name]
        if view.state == "active":
            restarts.record_running(now_ns)
            if name not in self._end_notes:  # an earlier executor has started it
                self._end_notes[name] = self._world.own_note(end_note_name(name))
        elif (
            has_ended
            and name in self._end_notes
            and (note := self._world.own_note(end_note_name(name))) != self._end_notes[name]
        ):
            self._end_notes[name] = note
            if (code := parse_noted_exit_code(note)) is not None:
                is_crash = restarts.record_exit(now_ns, code, task.restart, serves=task.serves)
                self._record_exit(name, now_ns, code, is_crash=is_crash)
                self._lifecycle.unblock(name)
                self._world.emit(f"{name} exited with code {code}")
        if has_failed := restarts.has_failed(now_ns):
            is_final_exit = restarts.has_given_up or not restarts.code
            self.failure_reasons[name] = (
                make_reason(Code.ENDED, f"exited with code {restarts.code}") if is_final_exit else CRASHES
            )
        is_paused = has_ended and restarts.is_paused(now_ns)
        # A start that fails before its container runs leaves no note.
        is_resting = restarts.is_resting and (is_paused or view.state != "failed")
        is_resting |= view.state == "deactivating" and name in self._started and restarts.has_run and not task.serves
        if not (has_failed or is_paused or is_resting):
            return view
        state = "inactive" if is_paused else view.state
        return replace(view, state=state, crashing=view.crashing or has_failed, paused=is_paused, resting=is_resting)

    def _has_restarted(self, task: Task, state: str) -> bool:
        """Tell, once, that an ordered restart has happened between two observations, as a new main process shows.

        The agent has to hear of the new run, or it gives that run no time to answer. `state` is the unit's ActiveState.
        """
        if state != "active":
            self._old_pids.pop(task.name, None)
        if task.name not in self._old_pids or not (pid := self._world.detail(task.unit, "MainPID")):
            return False
        if self._old_pids[task.name] in ("", pid):
            self._old_pids[task.name] = pid
            return False
        del self._old_pids[task.name]
        return True

    def _update_obstacles(self, task: Task, now_ns: int, state: str) -> Obstacles:
        """Update and return what keeps the service from starting here. When that has just ended, allow a start at once.

        While it is `active` or `reloading`, the notes of volumes and start conditions are ignored. This may also retry the
        mount of a missing share.
        """
        obstacles = self.obstacles[task.name]
        is_active = state in ("active", "reloading")
        was_blocked = bool(obstacles.cause)
        notes = () if is_active else (self._world.volume_note(opening_note_name(volume)) or "" for volume in task.volumes)
        refusal = "" if is_active or task.stopped else self._world.own_note(start_note_name(task.name))
        if task.stopped:  # A restore, which removes the cause, stops the service too.
            obstacles.dismiss_refusal(now_ns)
        obstacles.update(
            now_ns, next(self._find_unmet_needs(task, now_ns, state), None), notes, refusal, is_retried=task.once
        )
        if task.shares and (
            silent := self._share_waits.find_silent_shares(now_ns, task.name, is_starting=state == "activating")
        ):
            obstacles.delay = make_reason(Code.AWAITS_SHARE, " or ".join(silent))
        if was_blocked and not obstacles.cause:
            self._lifecycle.unblock(task.name)
        return obstacles

    def _find_unmet_needs(self, task: Task, now_ns: int, state: str) -> Iterator[Reason]:
        """Yield each thing that this node lacks for the service, such as a device, share, image, memory, card space or
        usable data.

        This also retries the mount of a missing share when that is due, unless the service is stopped or the node is in
        maintenance.
        """
        world = self._world
        yield from (make_reason(Code.NO_DEVICE, device) for device in task.devices if not world.exists(device))
        for share in self._shares.find_missing_shares(
            now_ns, task.shares, may_mount=not (self.is_in_maintenance or task.stopped)
        ):
            yield make_reason(Code.NO_SHARE, share)
        if not task.once and world.has_left_ports(task.name):
            yield Reason(Code.PORTS_LEFT)
        if task.image and not world.exists(task.image):
            yield Reason(Code.NO_IMAGE)
        if task.memory_mb > world.memory_mb:
            yield make_reason(Code.LOW_MEMORY, task.memory_mb, world.memory_mb)
        # Podman writes to the card at each start. Other programs may do without, so only their failures are put down to it.
        has_failed = state == "failed" or self.obstacles[task.name].cause == FULL_CARD
        is_running = state in ("active", "reloading", "deactivating")  # the stop of a container may free the card
        if not (is_running or task.stopped) and world.awaits_recovery(task.name):  # `recover` stops it while it works
            yield Reason(Code.RESTORE_AWAITED)
        if task.once and not is_running and (task.image or has_failed) and world.is_card_full():
            yield FULL_CARD
        if task.once and not (is_running or task.stopped) and world.is_run_full():  # not even its permit can be written
            yield Reason(Code.RUN_FULL)
        for volume in task.volumes:
            yield from parse_reasons(world.volume_note(fault_note_name(volume)) or "")
        for note in map(world.volume_note, task.volumes):  # late, since a planned move can bring a copy up to date
            yield from (Reason(Code.COPY_UNCHECKED),) if note is None else parse_reasons(note)
        # Damage is only a doubt, until the service fails with it.
        cause = self.obstacles[task.name].cause
        if not is_running and (state == "failed" or (cause and cause.code is Code.CARD_DAMAGED)):
            yield from self.list_card_damage(task.name)

    def list_card_damage(self, service: str) -> list[Reason]:
        """Return what the card has lost or spoiled of the things that the service needs."""
        reasons = parse_reasons(self._world.own_note(DAMAGE_NOTE))
        return [reason for reason in reasons if reason.code is Code.CARD_DAMAGED and reason.value(1) in ("", service)]

    def _is_sending(self, task: Task, now_ns: int) -> bool:
        """Tell whether the replicator still sends the last changes of one of the service's volumes to other nodes."""
        notes = (self._world.volume_note(closing_note_name(volume)) or "" for volume in task.volumes)
        return any(note.isdecimal() and now_ns < int(note) for note in notes)
