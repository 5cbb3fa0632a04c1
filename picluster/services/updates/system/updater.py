"""Tries an update on the node on which its services run, and prepares every start while an update is open.

The trial only notes its phase and asks for a restart. Files and data are exchanged by `prepare`, which systemd runs before
each start. So an undo, a takeover and the first start after a power cut all take the same way.

New settings and images of containers take a shorter way. A running container notices no new unit, so that is put in place
before the restart, and `prepare` only has to see to the data.
"""

from __future__ import annotations

import fcntl
import shutil
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.agent.requests import UpdateEnded
from picluster.agent.system.control import ask
from picluster.core.conditions.working import list_excused, observe_containers
from picluster.core.model.serialization import to_plain
from picluster.core.model.service_notes import note_path, seed_note_name
from picluster.core.model.services import RunMode, Service
from picluster.core.model.snapshot import ServiceView
from picluster.core.system.programs import run
from picluster.errors import ControlError, PiclusterError, ProvisionError
from picluster.inventory.stored import load_installed, read_installed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.places import locate_in_volume
from picluster.runtime.layer_places import is_replaced_by_update
from picluster.services.health.home_pages import WorkingPage
from picluster.services.updates.addresses import move_to_present_address
from picluster.services.updates.items import is_owner_file
from picluster.services.updates.node_paths import ANSWER, PREPARED
from picluster.services.updates.record import (
    DataState,
    Phase,
    Side,
    TrialEnding,
    TrialEvent,
    TrialMessage,
    TrialOptions,
    TrialResult,
    UpdateRecord,
)
from picluster.services.updates.remote.trials import Answer
from picluster.services.updates.system.agent_calls import (
    ADDRESS_LEFT,
    AGENT,
    AGENT_S,
    HOLD_S,
    await_service_views,
    fetch_container_names,
    fetch_service_views,
    has_executor_taken_up,
    hold_address,
    release_hold,
    renew_hold_and_check_lease,
    restart_services,
)
from picluster.services.updates.system.baseline import Baseline
from picluster.services.updates.system.data import PLACE, choose_version_for_data, list_volume_data
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.system.units import (
    StartProgress,
    read_last_log_lines,
    read_note,
    read_unit_state,
    systemctl,
    visit_running_pages,
    watch_trials,
)
from picluster.services.updates.trial import Trial
from picluster.volumes.requests import OpenVolume
from picluster.volumes.system.replicator_socket import ask_replicator

ERRORS = (PiclusterError, Failure, OSError)
BACKUP_S = 20_000.0
BACKUP = ("/opt/picluster/bin/picluster", "backup", "--here")
SHORT_WATCH_S = 3
"""The seconds for which a new version is watched after a reload, and on nodes after the first."""
CRASHES_IN_AN_UNDO = 2
QUIET_S = 900.0
EXECUTOR_S = 10.0
"""A container that the executor has not taken up by then cannot start here, which the trial finds out."""
POLL_S = 0.2
ANSWER_POLL_S = 0.02
CONTROLLER_S = 20.0
"""A controller that does not answer for this long is gone."""
SEEN_S = 5.0


class Updater:
    """Tries, keeps and undoes the updates of one group of services on this node. Methods raise one of `ERRORS`."""

    def __init__(self, files: UpdateFiles, place: Path = PLACE, agent: Path = AGENT) -> None:
        """`place` is the folder of the copied volumes, and `agent` the agent's runtime folder."""
        self._files = files
        self._list_volume_data = partial(list_volume_data, place=place)
        self._agent = agent

    def _announce_outcome(
        self, update: UpdateRecord, outcome: str, *, is_undone: bool = False, is_watched: bool = False
    ) -> None:
        """Tell the agent how the update has ended, for its events. `outcome` completes the sentence "the update of NAME …".

        An agent that does not answer is ignored. Only an answer shows that a watching owner is still there: the connection
        to a closed laptop seems to be open.
        """
        text = f"the {'rollback' if update.rolls_back else 'update'} of {_describe_subject(update)} {outcome}"
        is_seen = is_watched and self._ask_controller(TrialMessage(text, TrialEvent.ENDED), SEEN_S) is Answer.YES
        with suppress(ControlError):
            ask(self._agent, UpdateEnded(update.changed[0], text, is_undone, is_seen))

    def _ask_controller(self, question: TrialMessage, most_s: float) -> Answer | None:
        file = self._files.runtime_path(ANSWER)
        deadline_s = time.monotonic() + most_s
        with suppress(OSError):  # a full /run must not keep the agent from being told
            file.unlink(missing_ok=True)
            self._files.append_progress(to_plain(question))
            while not file.exists() and time.monotonic() < deadline_s:
                time.sleep(ANSWER_POLL_S)
            return Answer(file.read_text(encoding="ascii"))
        return None

    def _await_other_nodes(self) -> None:
        """Raises ProvisionError unless they have staged the update. It then stays staged, and the old version runs on."""
        question = TrialMessage("waiting until the other Pis have the new version", TrialEvent.READY)
        began_s = time.monotonic()
        while (answer := self._ask_controller(question, CONTROLLER_S)) is Answer.NOT_YET:
            time.sleep(min(2.0, (time.monotonic() - began_s) / 10 + ANSWER_POLL_S))
        if answer is not Answer.YES:
            raise ProvisionError("the trial has not begun, since the other Pis may lack the new version")

    def _report_progress(self, text: str) -> None:
        """Send a line of progress to the controller that follows the trial."""
        self._files.append_progress({"say": text})

    # ── before each start ───────────────────────────────────────────────────────────────────────────────────────────

    def prepare(self, unit: str = "") -> bool:
        """Put in place the files of the version that belongs to the data. systemd runs this before each start in an update.

        That may begin the trial, or conclude or undo the update. An exchange waits until the group's services have
        stopped, and raises ProvisionError after `QUIET_S`. Only the trial's beginning does not wait for those that keep
        running. Returns whether the version in place has this unit; without an open update, the result is True.
        """
        if (update := self._files.read_open_update()) is None:
            return True
        app = update.app
        self._open_volumes(update)
        deadline_s = time.monotonic() + QUIET_S
        while time.monotonic() < deadline_s:
            with self._files.hold_lock():
                if (update := self._files.read_open_update()) is None or self._try_to_prepare(update):
                    return not (app and unit) or self._files.has_app_unit(app, unit)
            time.sleep(POLL_S)
        raise ProvisionError("the other services that share this data did not stop, so the update cannot continue")

    def _open_volumes(self, update: UpdateRecord) -> None:
        """Ask the replicator to mount the update's copied and mirrored volumes that are still in use."""
        for volume in update.volumes:
            if (volume.snapshots or volume.mirrored) and self._files.uses_copied_volume(update, volume.name):
                ask_replicator(OpenVolume(volume.name, ""))

    def _try_to_prepare(self, update: UpdateRecord) -> bool:
        """Make files and data fit each other for a start: begin or continue the trial, or conclude the update as the data
        says.

        Returns False if that has to wait until the group's other units have stopped.
        """
        volumes = self._list_volume_data(update)
        is_new, is_mixed = choose_version_for_data(update, volumes)
        is_tried = update.phase is Phase.TRIAL and self.is_trial_running()
        if is_tried and update.side is Side.NEW and (update.data is DataState.ON_TRIAL or not volumes):
            for data in volumes:
                data.mount_trial_data()
            return True
        for data in volumes if update.data is DataState.UNTOUCHED else ():  # otherwise the undo completes it
            data.check_complete()
        if update.phase is Phase.STAGED and update.side is Side.OLD and not is_new and not is_mixed:
            return True
        stopping = (unit for unit in update.units if not (is_tried and unit in update.running))
        if volumes and not all(read_unit_state(unit).is_quiet for unit in stopping):
            return False
        self._open_volumes(update)  # the last service that stopped has closed them
        if is_tried:
            self._switch_to_trial(update)
        elif is_new:
            for data in volumes:
                data.keep_new()
            self._files.conclude(update, Side.NEW)
        else:
            for data in volumes if update.data is not DataState.UNTOUCHED else ():
                data.undo()
            self._files.conclude(update, Side.OLD)
            if update.phase is Phase.TRIAL:
                self._announce_outcome(
                    update, "was interrupted, so the earlier version and its data were restored", is_undone=True
                )
        if is_mixed and not is_tried:
            text = "reached only some of its volumes, so the later version runs on a mix of old and new data. Check it"
            self._announce_outcome(update, text, is_undone=True)
        return True

    def _switch_to_trial(self, update: UpdateRecord) -> None:
        """Save the volumes' data, mount the data for the trial, and put the new version's files in place."""
        update = self._files.save_record(replace(update, data=DataState.CHANGING))
        for data in self._list_volume_data(update):
            data.begin_trial()
            data.mount_trial_data()
        self._files.switch_version(self._files.save_record(replace(update, data=DataState.ON_TRIAL)), Side.NEW)

    # ── the trial ───────────────────────────────────────────────────────────────────────────────────────────────────

    def is_trial_running(self) -> bool:
        """Return whether a process holds the lock of this group's trial."""
        with self._files.runtime_path("trial").open("w") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def attempt(self, update_id: str, options: TrialOptions) -> TrialResult:
        """Try the staged update: rehearse it, restart the services and watch them; then keep the new version, or undo it.

        Data that is too large to copy is backed up first, unless `options.unsaved` is set. There is no trial if the services
        do not run here (`IDLE`), the rehearsal fails (`REFUSED`) or that backup fails (`UNSAVED`). Raises ProvisionError if
        the update is not staged, a rollback has no room for the present data, or the trial has no verdict.
        """
        update = self._files.read_open_update(update_id)
        if update is None or update.phase is not Phase.STAGED:
            raise ProvisionError("no update is staged here; run picluster up again")
        is_running = any(read_unit_state(unit).is_active for unit in update.units)
        views = await_service_views() if is_running else fetch_service_views() or ()
        services = self._move_to_present_address(_exclude_stopped(list_update_services(update), views))
        earlier = self._move_to_present_address(_list_earlier_services(update, services, views))
        # A rollback is also for a service that has failed.
        is_held = update.data_from and earlier and earlier[0].run is RunMode.ONCE and not renew_hold_and_check_lease(earlier)
        if not services or not (is_held or any(read_unit_state(service.unit).is_active for service in earlier)):
            return TrialResult(TrialEnding.IDLE, notes=(f"{_describe_subject(update)} is not running, so it had no trial",))
        update = replace(update, excused=_list_excused_side_parts(update, views))
        changed = [service for service in services if service.name in update.changed]
        reloads = update.reloads and all(read_unit_state(service.unit).can_reload for service in changed)
        notes = tuple(f"{name} did not work before either, so it is not checked" for name in update.excused)
        bystanders = self._move_to_present_address(_find_bystanders(update, services, views))
        running = self._files.list_running_versions(update)
        baseline = Baseline(running, bystanders, visit_running_pages([*running, *bystanders], [*services, *bystanders]))
        if options.rehearse and not reloads and services[0].run is RunMode.ONCE:
            rehearsal = self._rehearse(update, baseline.pages, options)
            if rehearsal.verdict is TrialEnding.REFUSED:
                with self._files.hold_lock():
                    self._files.conclude(update, Side.OLD)
                restart_services(_list_users_of_moved_proxy(earlier, services))
                self._announce_outcome(
                    update,
                    f"was not applied because its rehearsal failed: {rehearsal.reason}",
                    is_undone=True,
                    is_watched=options.watched,
                )
                return rehearsal
            if options.unattended and rehearsal.verdict is TrialEnding.IDLE:
                return rehearsal
            notes += rehearsal.notes
        if options.gated:
            self._await_other_nodes()
        volumes = () if reloads else zip(update.volumes, self._list_volume_data(update), strict=True)
        update = replace(update, volumes=tuple(replace(volume, saved=data.can_save()) for volume, data in volumes))
        if unsaved := tuple(volume.path for volume in update.volumes if not volume.saved):
            if update.data_from:
                problem = "the current data cannot be set aside: it is too large, or the disk is too full"
                raise ProvisionError(f"{problem}. To roll back only the version, add --keep-data")
            if not options.unsaved and (problem := self._back_up(services, unsaved)):
                return TrialResult(TrialEnding.UNSAVED, problem, unsaved=unsaved)
            consequence = "a rollback could not restore it" if options.unsaved else "it was backed up first"
            notes += (f"{' and '.join(unsaved)} is too large to copy, so {consequence}",)
        with self._files.runtime_path("trial").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            tried = changed if reloads else services
            earlier = self._move_to_present_address(_list_earlier_services(update, tried, views))
            result = self._run_trial(update, tried, earlier, baseline, options, reloads=reloads)
        return replace(result, notes=(*notes, *result.notes), unsaved=unsaved)

    def _move_to_present_address(self, services: Iterable[Service]) -> list[Service]:
        return move_to_present_address(services, self._files.read_inventory_text())

    def _back_up(self, services: Sequence[Service], paths: Collection[str]) -> str:
        """Back up the services that have volumes at these paths. Return the error message, or an empty string after
        success."""
        names = [service.name for service in services if any(volume.path in paths for volume in service.volumes)]
        self._report_progress(f"backing up {' and '.join(paths)}")
        try:
            run(*BACKUP, *names, most_s=BACKUP_S, kind=ProvisionError)
        except ProvisionError as error:
            return str(error)
        return ""

    def recover(self) -> None:
        """Restart the group's services if the trial's process has ended without a verdict. Their start undoes the
        update. Without an agent, only those that run are known not to be stopped on purpose."""
        update = self._files.read_open_update()
        if update is not None and update.phase is Phase.TRIAL:
            views = fetch_service_views()
            services_by_name = {
                service.name: service
                for service in (*list_update_services(update), *_list_earlier_services(update, (), views or ()))
            }
            services = [*services_by_name.values()]
            if views is None:
                restart_services([service for service in services if read_unit_state(service.unit).is_active])
                return
            known = {view.name for view in views if view.app == update.app}
            restart_services([part for part in _exclude_stopped(services, views) if not update.app or part.name in known])

    def _rehearse(self, update: UpdateRecord, working_pages: Sequence[WorkingPage], options: TrialOptions) -> TrialResult:
        """Run the new version on a snapshot of the data, and return the result. An error becomes the verdict `IDLE` with a
        note."""
        from picluster.services.rehearsals.system.update_rehearsal import rehearse_update  # noqa: PLC0415  each start loads this module

        def report_failure(reason: str, lines: tuple[str, ...]) -> None:
            text = f"the new version failed in its rehearsal: {reason}"
            self._files.append_progress(to_plain(TrialMessage(text, TrialEvent.REHEARSAL_FAILED, lines)))

        self._report_progress(f"rehearsing the new version of {_describe_subject(update)} on a snapshot of its data")
        try:
            return rehearse_update(
                update, self._report_progress, working_pages, report_failure, is_awaited=not options.unattended
            )
        except ERRORS as error:
            return TrialResult(TrialEnding.IDLE, notes=(f"{_describe_subject(update)} could not be rehearsed: {error}",))

    def _run_trial(
        self,
        update: UpdateRecord,
        services: Sequence[Service],
        earlier: Sequence[Service],
        baseline: Baseline,
        options: TrialOptions,
        *,
        reloads: bool,
    ) -> TrialResult:
        """Restart or reload the services in the new version, and watch them. Commit the update if they work, or else undo
        it.

        `earlier` are the services of the old version. Raises ProvisionError if there is no verdict, as when the address has
        left this node. With `reloads`, the units are reloaded instead of restarted, and watched only briefly.
        """
        max_watch_s = 0 if options.keep else SHORT_WATCH_S if reloads or not options.first else None
        kept_units = tuple(unit for unit in update.running if read_unit_state(unit).is_active)
        update = replace(update, phase=Phase.TRIAL, proven_s=time.time(), running=kept_units)
        kept_names = [service.name for service in services if service.unit in kept_units]
        is_saved = all(volume.saved for volume in update.volumes)
        progress = StartProgress(self._report_progress, [volume.path for volume in update.volumes], is_saved=is_saved)
        judged = _exclude_services(services, update.excused)
        earlier_services = _exclude_services(earlier, update.excused)
        create = partial(baseline.create_trials, progress=progress, max_watch_s=max_watch_s)
        # Apart, since no crash is excused by a database that was ready all the time.
        trials = create(_exclude_services(judged, kept_names), restarts=not reloads)
        trials |= create([service for service in judged if service.name in kept_names], restarts=False)
        undo_trials = baseline.create_undo_trials(earlier_services, StartProgress(self._report_progress, ()))
        for service in services:
            Path(note_path(seed_note_name(service.name))).unlink(missing_ok=True)
        self._report_progress(f"trying the new version of {_describe_subject(update)}")
        try:
            self._begin_trial(update, services, options, reloads=reloads)
            with self._files.runtime_path(PREPARED).open("w") as prepared:
                if options.stage and not update.volumes:
                    fcntl.flock(prepared, fcntl.LOCK_EX)
                hold_address(list({service.name: service for service in (*services, *earlier_services)}.values()), HOLD_S)
                staying_services = self._switch_containers(update, Side.NEW, services)
                if reloads:
                    systemctl("reload", *trials)
                else:
                    restart_services(_exclude_services(staying_services, kept_names))
                on_answer = partial(self._report_first_answer, update, trials.values())
                unit, reason = watch_trials(trials, progress, partial(renew_hold_and_check_lease, services), on_answer)
            if not reason:
                unit, reason = baseline.judge_bystanders(services)
            if options.keep and reason not in ("", ADDRESS_LEFT) and not self.commit():
                return self._keep_failed_version(update, services, unit, reason)
            reason = reason or self.commit()
        except ERRORS as error:
            unit = ""
            reason = str(error)
        if not reason:
            release_hold(services, answer=True)
            self._announce_outcome(update, "succeeded")
            seed_notes = (line for service in services for line in read_note(seed_note_name(service.name)).splitlines())
            return TrialResult(
                TrialEnding.PROVEN, notes=(*_describe_unchecked_ports(trials.values()), *dict.fromkeys(seed_notes))
            )
        lines = read_last_log_lines(unit or services[0].unit, update.proven_s)
        notes, problem = self._undo(earlier if update.app else services, baseline, undo_trials, reason)
        notes += [f"the earlier version does not work either: {problem}"] if problem else []
        self._announce_outcome(update, f"was rolled back: {reason}", is_undone=True, is_watched=options.watched)
        if reason == ADDRESS_LEFT or (
            self._files.read_open_update() is not None and any(volume.mirrored for volume in update.volumes)
        ):
            raise ProvisionError(reason)  # no verdict: the other nodes go by the data that they find
        return TrialResult(TrialEnding.UNDONE, reason, lines, tuple(notes), is_down=bool(problem))

    def _keep_failed_version(self, update: UpdateRecord, services: Sequence[Service], unit: str, reason: str) -> TrialResult:
        release_hold(services, answer=False)
        self._announce_outcome(update, f"was kept although it failed: {reason}")
        return TrialResult(TrialEnding.PROVEN, reason, read_last_log_lines(unit, update.proven_s))

    def _begin_trial(
        self, update: UpdateRecord, services: Sequence[Service], options: TrialOptions, *, reloads: bool
    ) -> None:
        with self._files.hold_lock():
            self._files.save_record(update)
            if not update.rolls_back:
                _delete_replaced_layers(service for service in services if service.name in update.changed)
            if not reloads:
                self._files.add_hooks(update, services)
            if reloads or options.stage or _can_switch_before_stop(update, services):
                self._files.switch_version(update, Side.NEW)

    def _report_first_answer(self, update: UpdateRecord, trials: Collection[Trial]) -> None:
        """Tell the controller that the new version answers or runs, and for how long it will still be watched."""
        verb = "answers" if any(trial.ask for trial in trials) else "runs"
        watch_s = max((trial.watch_s for trial in trials if not trial.has_passed), default=0)
        watch = f"; watching it for {watch_s:g} s and rolling back if it fails" if watch_s else ""
        text = f"the new version of {_describe_subject(update)} {verb}{watch}"
        self._files.append_progress(to_plain(TrialMessage(text, TrialEvent.LIVE, watch_s=watch_s)))

    def _switch_containers(self, update: UpdateRecord, side: Side, services: Sequence[Service]) -> Sequence[Service]:
        """Give the node's inventory the containers of the old or the new version, and wait until the agent follows it.

        The agent stops the containers that go, and starts those that come. Returns the `services` that stay, and so need a
        restart.
        """
        if not update.app:
            return services
        all_services = (*list_update_services(update), *list_update_services(update, update.inventory_before))
        present_names = fetch_container_names(update.app)
        deadline_s = time.monotonic() + AGENT_S + sum(service.stop_s for service in all_services)
        self._files.put_containers(update, side)
        text = update.inventory if side is Side.NEW else update.inventory_before
        wanted_names = {service.name for service in load_installed(text).services if service.app == update.app}
        while fetch_container_names(update.app) != wanted_names or any(
            renew_hold_and_check_lease([service]) for service in services
        ):
            if time.monotonic() > deadline_s:
                raise ProvisionError(renew_hold_and_check_lease(services) or "the agent has not loaded its inventory")
            time.sleep(POLL_S / 4)
        # The executor learns of new containers later, and until then would start the others without waiting for them.
        new_names = wanted_names - present_names
        deadline_s = time.monotonic() + EXECUTOR_S
        while new_names and not has_executor_taken_up(new_names) and time.monotonic() < deadline_s:
            time.sleep(POLL_S / 4)
        return [service for service in services if service.name in present_names]

    def commit(self) -> str:
        """Make the trial's data and the new version permanent. Return an empty string, or why the new version cannot
        stay."""
        with self._files.hold_lock():
            update = self._files.read_open_update()
            if (
                update is None
                or update.side is not Side.NEW
                or not all(data.is_on_trial() for data in self._list_volume_data(update))
            ):
                return ADDRESS_LEFT
            for data in self._list_volume_data(update):
                data.commit()
            update = self._files.save_record(replace(update, phase=Phase.PROVEN))
            for data in self._list_volume_data(update):
                data.keep_new()
            self._files.conclude(update, Side.NEW)
        return ""

    def _undo(
        self, services: Sequence[Service], baseline: Baseline, undo_trials: dict[str, Trial], reason: str
    ) -> tuple[list[str], str]:
        """Bring the earlier version back with its data, restart it, and check that it works.

        Returns notes for the owner, and why the earlier version does not work; that is empty if it does. `reason` is why the
        trial has failed. Raises ProvisionError, and undoes nothing, if the new version or its data is committed already.

        `undo_trials` judge the earlier version, by unit. They are changed to count only the units' next runs, and to allow
        `CRASHES_IN_AN_UNDO` crashes.
        """
        self._report_progress(f"{reason}; restoring the earlier version")
        with self._files.hold_lock():
            volumes = self._list_volume_data(update) if (update := self._files.read_open_update()) else []
            if update and (update.phase is Phase.PROVEN or any(data.has_new_data() for data in volumes)):
                raise ProvisionError(f"the new version works, but its update is not finished: {reason}")
            if update:  # already now, since systemd would not even prepare a unit whose new file it cannot read
                self._files.switch_version(self._files.save_record(replace(update, phase=Phase.UNDONE)), Side.OLD)
        for unit, trial in undo_trials.items():
            state = read_unit_state(unit)  # systemd may restart it by itself meanwhile
            trial.before = state.invocation
            trial.ending = state.ending
            trial.crashes_allowed = CRASHES_IN_AN_UNDO
        try:
            hold_address(services, HOLD_S)
            staying_services = (
                self._switch_containers(update, Side.OLD, services) if update and reason != ADDRESS_LEFT else services
            )
            problem = renew_hold_and_check_lease(services)
        except ERRORS as error:
            problem = str(error)
        if not problem:
            restart_services(staying_services)
            problem = (
                watch_trials(undo_trials, None, partial(renew_hold_and_check_lease, services))[1]
                or baseline.judge_bystanders(services)[1]
            )
        release_hold(services, answer=not problem)
        notes = [
            f"the data in {volume.path} was rolled back; the new version's data is kept in {data.trial}"
            for volume, data in zip(update.volumes if update else (), volumes, strict=True)
            if data.trial.exists()
        ]
        return notes, problem


def list_update_services(update: UpdateRecord, inventory_text: str = "") -> list[Service]:
    """Return the update's services in the order of their start, as its new inventory or `inventory_text` describes them."""
    services_by_unit = {service.unit: service for service in load_installed(inventory_text or update.inventory).services}
    return [services_by_unit[unit] for unit in update.units if unit in services_by_unit]


def _can_switch_before_stop(update: UpdateRecord, services: Sequence[Service]) -> bool:
    """Tell whether only the units and images of an app's containers change, and none of them is starting.

    A start that is past `prepare` would run the new image on the live data. The caller has recorded the trial, so every
    later start gets the trial's data.
    """
    are_containers = all(service.app and service.container and service.run is RunMode.ONCE for service in services)
    if not are_containers or update.app or update.rolls_back or any(map(is_owner_file, update.new)):
        return False
    return all(read_unit_state(unit).active == "active" for unit in update.units)


def _delete_replaced_layers(services: Iterable[Service]) -> None:
    """Only an undo or a rollback may bring a layer back. An edit that returns to earlier settings gets an empty one."""
    for service in services:
        if service.layer:
            volume, files = service.locate_layer_files()
            for layer in locate_in_volume(Path(volume.path), files).parents[1].glob("*"):
                if is_replaced_by_update(layer.name):
                    shutil.rmtree(layer)


def _list_earlier_services(update: UpdateRecord, services: Sequence[Service], views: Sequence[ServiceView]) -> list[Service]:
    """Return these services with their settings from before the update, as far as those are known.

    If the update exchanges an app's containers, return those that the app had, without any that the owner has stopped.
    """
    if update.app:
        return _exclude_stopped(list_update_services(update, update.inventory_before), views)
    earlier_by_name: dict[str, Service] = {}
    with suppress(PiclusterError):
        earlier_by_name = {service.name: service for service in list_update_services(update, update.inventory_before)}
    return [earlier_by_name.get(service.name, service) for service in services]


def _list_users_of_moved_proxy(earlier: Sequence[Service], new: Sequence[Service]) -> list[Service]:
    """Return the containers that admit only the reverse proxy's earlier address until their next start."""
    proxies = {service.container.door for service in new if service.container} - {""}
    users = (service for service in earlier if service.container and service.container.door not in ("", *proxies))
    return list(users) if proxies else []


def _describe_unchecked_ports(trials: Iterable[Trial]) -> Iterator[str]:
    for service in (trial.service for trial in trials if not trial.ask and trial.service.tcp_port):
        yield f"the port {service.tcp_port} of {service.name} did not respond before either, so it was not checked"


def _exclude_services(services: Sequence[Service], names: Collection[str]) -> list[Service]:
    return [service for service in services if service.name not in names]


def _list_excused_side_parts(update: UpdateRecord, views: Sequence[ServiceView]) -> tuple[str, ...]:
    """Return the side containers that did not work before the update, and so need not work after it.

    The main ones always have to work, or a broken app would get a ✓.
    """
    side_parts = (view for view in views if view.unit in update.units and view.is_side_part and not view.stopped)
    names = [service.name for service in list_update_services(update)]
    before = observe_containers(side_parts)
    return list_excused(before, dict.fromkeys((*names, *before)))


def _find_bystanders(update: UpdateRecord, services: Sequence[Service], views: Sequence[ServiceView]) -> list[Service]:
    """Return the containers of the same app that work, and that this update does not restart."""
    apps = {service.app for service in services if service.app and service.run is RunMode.ONCE}
    works = observe_containers(views)
    parts = (service for service in load_installed(update.inventory).services if service.app in apps)
    return [part for part in parts if part.unit not in update.units and works.get(part.name)]


def _exclude_stopped(services: Sequence[Service], views: Sequence[ServiceView]) -> list[Service]:
    return _exclude_services(services, {view.name for view in views if view.stopped})


def _describe_subject(update: UpdateRecord) -> str:
    inventory = read_installed(update.inventory)
    apps = {service.name: service.app_name for service in inventory.services} if inventory else {}
    return update.app or " and ".join(dict.fromkeys(apps.get(name, name) for name in update.changed))
