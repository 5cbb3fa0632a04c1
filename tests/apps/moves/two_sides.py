"""A model of one app between Docker and the Pis. The sequence, the marks, the stop's note and the rules of `up` are real.

Each step can fail, be interrupted or be killed, before or after its effect. Clients write between any two steps.
"""

from dataclasses import replace
from functools import wraps

from picluster.apps.moves.commands.docker_side import find_states_before_stop, format_stop_note
from picluster.apps.moves.projects import OldContainer
from picluster.apps.moves.sequence import Export, MoveIn
from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.moved_apps import judge_origins, list_apps_to_await
from picluster.core.app_marks import AppMark, AppPlace, find_absence
from picluster.errors import PiclusterError
from tests.agent.support.workbench import inventory

SERVICE = '[services.app]\nunit = "app.service"\naddress = "web"\n'
INVENTORIES = {"with from": inventory(more=f"{SERVICE}held = true\n"), "plain": inventory(more=SERVICE), "": inventory()}


class Killed(BaseException):
    """The controller is gone, so nothing that it does from now on has an effect."""


FAULTS = (PiclusterError, KeyboardInterrupt, Killed)


def step(effect):
    @wraps(effect)
    def run(world, *arguments, **keywords):
        world.pass_time(effect.__name__)
        result = effect(world, *arguments, **keywords)
        world.pass_time(effect.__name__)
        return result

    return run


class TwoSides:
    def __init__(self):
        self.container = OldContainer("id", "app-web-1", "web", "web", "1", True, False, "always", (), (), "")
        self.note = ""
        self.is_blocked = False
        self.runs_haproxy = True
        self.app_mark = None
        self.runs_on_pis = False
        self.file = "with from"
        self.installed = ""
        self.data = {"docker": frozenset({0}), "pis": frozenset()}
        self.replaced_data = None
        self.promised = {0}
        """The writes that no move may lose: all but those to a new side that is still being proved."""
        self.clock = 0
        self.broken_rules = []
        self.begin_run()

    def begin_run(self, events=(), failing_side="", doubts=(), differences=(), is_accepted=False):
        """`events` has a fault or a function for some moments of the run."""
        self.events = dict(events)
        self.failing_side = failing_side
        self.doubts = doubts
        self.differences = differences
        self.is_accepted = is_accepted
        self.moments = []
        self.named = None
        self.is_killed = False
        self.replaced_data = None

    @property
    def place(self):
        return self.app_mark and self.app_mark.place

    @property
    def is_admitted(self):
        return bool(self.installed) and not find_absence("app", self.app_mark, is_held=self.installed == "with from")

    @property
    def sides(self):
        return ["docker"] * self.container.is_running + ["pis"] * self.runs_on_pis

    def pass_time(self, name):
        if self.is_killed:
            raise Killed
        event = self.events.get(len(self.moments))
        self.moments.append(name)
        if event and event not in FAULTS:
            event(self)
        self.serve_clients()
        if event in FAULTS:
            self.is_killed = event is Killed
            raise event("a fault")

    def serve_clients(self):
        """The Pis start at once, and stop only if somebody waits for it."""
        self.runs_on_pis |= self.is_admitted
        self.clock += 1
        if self.is_blocked and self.container.is_running:
            self.broken_rules.append(f"Docker has the app, but cannot start it after {self.moments}")
        if len(self.sides) > 1:
            self.broken_rules.append(f"it runs twice after {self.moments}")
        for side in self.sides:
            if not self.promised <= self.data[side]:
                self.broken_rules.append(f"{side} runs it on old data after {self.moments}")
            self.data[side] |= {self.clock}
            settled = (AppPlace.HERE, AppPlace.LEAVING) if side == "pis" else (None, AppPlace.AWAITED, AppPlace.GIVEN_AWAY)
            if self.place in settled:
                self.promised |= self.data[side]

    def reboot_docker(self):
        self.container = replace(self.container, is_running=self.container.restart == "always")

    def reboot_pis(self):
        self.runs_on_pis = self.is_admitted

    def give_new_id(self):
        self.container = replace(self.container, id=f"id{self.clock}")

    def up(self):
        move = MoveIn(*[self] * 6)
        if any(judge_origins(self._situation())):
            return "refused"
        ending = move.resume() if self.file == "with from" and self.app_mark and self.installed else None
        self.install()
        if self.file == "with from":
            ending = move.resume() or move.run()
            self.install()
        return ending

    def export(self):
        export = Export(*[self] * 6)
        return export.resume() or export.run()

    def _situation(self):
        holdings = Holdings(INVENTORIES[self.installed], marks=tuple(filter(None, [self.app_mark])))
        return EditSituation(INVENTORIES[self.file], {"pi1": holdings}, frozenset({"pi1"}))

    @step
    def install(self):
        if list_apps_to_await(self._situation()):
            self.mark(AppPlace.AWAITED)
        self.installed = self.file
        self.runs_on_pis &= bool(self.file)

    @step
    def read_place(self):
        return self.place

    @step
    def mark(self, place):
        self.app_mark = AppMark("app", place, "old", self.clock)

    @step
    def await_stop(self):
        self.runs_on_pis = self.is_admitted

    @step
    def await_answer(self):
        return ["it crashes"] if self.failing_side == "pis" or not self.runs_on_pis else []

    @step
    def remove_origins(self):
        self.file = "plain"

    @step
    def stop(self):
        self.note = format_stop_note(find_states_before_stop(self.note, [self.container]))
        self._change_container(restart="no")
        self._change_container(is_running=False)

    @step
    def _change_container(self, **changes):
        self.container = replace(self.container, **changes)

    @step
    def block_starts(self):
        self.is_blocked = True

    @step
    def check_stopped(self):
        if self.container.is_running:
            raise PiclusterError("something has started it")

    @step
    def has_note(self):
        return bool(self.note)

    @step
    def undo_stop(self):
        state = find_states_before_stop(self.note, [self.container])["web"]
        self._change_container(restart=state.restart)
        self._change_container(is_running=state.is_running or self.container.is_running)

    @step
    def delete_note(self):
        self.note = ""

    @step
    def retire(self):
        self.runs_haproxy = False

    @step
    def bring_back(self):
        self.runs_haproxy = True

    @step
    def copy_while_running(self):
        if not self.container.is_running:
            self.broken_rules.append("the long copy is a part of the outage")

    @step
    def copy_rest(self):
        self.data["pis"] = self.data["docker"]

    def name_written_files(self):
        self.named = self.data["pis"] - self.data["docker"]

    @step
    def release_networks(self):
        self.is_blocked = False

    @step
    def create_containers(self):
        self.give_new_id()

    @step
    def copy_data(self):
        self.replaced_data = self.data["docker"]
        self.data["docker"] = self.data["pis"]

    @step
    def start(self):
        self._change_container(restart="always", is_running=True)

    @step
    def list_failures(self):
        return ["it crashes"] if self.failing_side == "docker" else []

    @step
    def take_data_back(self):
        self.data["docker"] = self.replaced_data or self.data["docker"]

    @step
    def observe_before(self):
        return self.doubts

    @step
    def observe_after(self):
        return self.differences

    @step
    def accepts(self, _findings, *, has_moved):
        assert has_moved is ("observe_after" in self.moments)
        return self.is_accepted

    @step
    def agrees_to_go_back(self, _failures):
        return self.is_accepted
