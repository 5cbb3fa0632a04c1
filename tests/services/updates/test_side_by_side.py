"""The other Pis get an update while the holder rehearses it, and the owner hears of it as it goes."""

import json
import threading
from dataclasses import replace

import pytest

from picluster import __version__
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, Service
from picluster.errors import AccessError
from picluster.inventory.groups import ServiceGroup
from picluster.provision.facts import AgentFact, Facts
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import ProgressKind
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.record import TrialEnding, TrialEvent, TrialMessage, TrialResult, UpdateRecord
from picluster.services.updates.rollout import UpdateOutcome
from tests.controller.shells import Exchanging, Heard
from tests.core.conditions.snapshots import NAMES, cluster, once
from tests.services.updates.test_changes import COPIED, planned
from tests.services.updates.test_deployment import IMAGE, facts_of
from tests.services.updates.test_rollout_places import Agents, rollout_with
from tests.support.calls import answer_with, name_called

GROUP = ServiceGroup("wiki", (Service("wiki", "wiki.service", RunMode.ONCE, "web"),))


class Pi(Exchanging):
    """Plays the program for updates. All Pis note their steps in one list."""

    def __init__(self, name, pis):
        self._name = name
        self._pis = pis

    def talk(self, request, _blobs=()):
        if name_called(request) == "answer_trial":
            self._answer = request["arguments"]["answer"]
            self._pis.has_asked.set()
        elif name_called(request) != "change_node":
            self._pis.steps.append(f"{self._name} {name_called(request)} {request['arguments']['group']}")
        return answer_with(None)

    def run(self, command, emit, **_options):
        action, _, *words = command.split()[3:-1]
        if action == "try":
            message = self._try(words, lambda *fields, **more: emit(json.dumps(to_plain(TrialMessage("", *fields, **more)))))
        elif action == "stage" and self._name == self._pis.broken:
            message = {"error": "its card is full"}
        else:
            self._pis.steps.append(" ".join((self._name, action, *words[:1])))
            message = {"result": "follow" in words if self._pis.release == __version__ else None}
        emit(json.dumps(message))
        return 0

    def _try(self, words, say):
        self._pis.steps.append("pi1 rehearse")
        self._answer = "not-yet" if "gated" in words else "yes"
        while self._answer == "not-yet":
            say(TrialEvent.READY)
        if self._answer == "no":
            return {"error": "the trial has not begun"}
        self._pis.steps.append("pi1 try")
        say(TrialEvent.LIVE, watch_s=15)
        return {"result": to_plain(TrialResult(TrialEnding.PROVEN))}

    def close(self):
        pass


class Pis:
    def __init__(self, release=__version__, broken=""):
        self.release = release
        self.broken = broken
        self.steps = []
        self.has_asked = threading.Event()
        self.heard = Heard()

    def load_late(self, node, _shell):
        assert self.has_asked.wait(30)
        self.steps.append(f"{node.name} load")

    def roll_out(self, load):
        outcome = UpdateOutcome(("wiki",))
        with NodePool(lambda node: Pi(node.name, self), self.heard.prompts()) as pool:
            rollout = rollout_with(Agents(cluster(once(), pi1={"version": self.release})), pool)
            rollout.preparations = {"pi2": load}
            rollout.update(GROUP, dict.fromkeys(NAMES[:2], UpdateRecord("wiki", "", (), ())), outcome, rehearses=True)
        return outcome

    @property
    def farewells(self):
        return [progress.farewell for progress in self.heard.all if progress.farewell]


def test_the_successor_loads_during_the_rehearsal_and_the_trial_waits_for_it():
    pis = Pis()
    assert pis.roll_out(pis.load_late).updated == ["pi1", "pi2"]
    assert pis.steps == ["pi1 rehearse", "pi2 load", "pi2 stage follow", "pi1 try", "pi2 finish new"]
    assert pis.heard.of("pi1", ProgressKind.NOTE) == ["wiki is live"]
    assert pis.farewells == ["the Pis finish the update of wiki by themselves, and undo it if it fails"]


def test_the_previous_release_stages_first_and_needs_the_controller():
    pis = Pis("0.10.0")
    assert not pis.roll_out(lambda _node, _shell: None).failure
    assert (sorted(pis.steps[:2]), pis.steps[2], pis.farewells) == (["pi1 stage", "pi2 stage follow"], "pi1 rehearse", [])


def test_nothing_restarts_if_the_successor_cannot_stage():
    pis = Pis(broken="pi2")
    assert "its card is full" in pis.roll_out(pis.load_late).failure
    assert pis.steps == ["pi1 rehearse", "pi2 load"]


@pytest.mark.parametrize("release", [__version__, "0.10.0"])
def test_a_successor_that_gets_no_image_is_left_out(release):
    def fail(_node, _shell):
        raise AccessError("it is off")

    pis = Pis(release)
    outcome = pis.roll_out(fail)
    assert (outcome.failure, outcome.updated, outcome.unprepared) == ("", ["pi1"], {"pi2": "it is off"})
    assert not pis.farewells


def test_the_next_run_waits_for_the_trial_before_it_ends_the_following():
    pis = Pis()
    closed = Facts(stamps={"version-wiki": "{}"})
    staged = Facts(stamps={"version-wiki.next": "{}"})
    with NodePool(lambda node: Pi(node.name, pis), pis.heard.prompts()) as pool:
        rollout = rollout_with(None, pool)
        assert not rollout.await_open_updates(dict.fromkeys(NAMES, closed))
        assert rollout.await_open_updates({"pi1": staged, "pi2": staged, "pi3": closed})
    assert [step.split(" ", 1)[1] for step in pis.steps] == ["await_trial wiki"] * 2 + ["end_following wiki"] * 2


@pytest.mark.parametrize("holds", [(), ("web",)])
def test_only_the_holder_loads_the_image_before_the_rehearsal(holds):
    inventory, plan = planned(COPIED, facts_of(COPIED), *IMAGE)
    facts = replace(facts_of(COPIED), agent=replace(AgentFact("1", "pi1", "home", 1, ""), holds=holds))
    postponed = UpdatePlanner(inventory.services).plan(plan.nodes[:1], {"pi1": facts}).find_postponed_images(plan.nodes[0])
    assert [step.service for change in postponed for step in change.steps] == ([] if holds else ["notes.next"])
