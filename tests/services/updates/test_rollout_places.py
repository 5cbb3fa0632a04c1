"""By what the agents report: where an update is tried, who hands its address over first, and what is started afterwards."""

import json

import pytest

from picluster import __version__
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, Service
from picluster.errors import ProvisionError
from picluster.inventory.groups import ServiceGroup
from picluster.provision.nodes.pool import NodePool
from picluster.services.updates.record import TrialEnding, TrialResult, UpdateRecord
from picluster.services.updates.requests import StageUpdate
from picluster.services.updates.rollout import Rollout, UpdateOutcome
from tests.controller.shells import Answering, Heard, inventory_of
from tests.core.conditions.snapshots import FAILED, NAMES, RUNNING, STARTING, STOPPED, cluster, everywhere, once
from tests.support.calls import answer_with, read_steps
from tests.support.tables import cases

ON_PI2 = cluster(once(STOPPED, RUNNING), holder="pi2")


class Agents:
    """They report the next snapshot at each turn of a wait, and note what they are asked to do."""

    def __init__(self, *snapshots):
        self._snapshots, self._now, self.steps = snapshots, snapshots[0], []

    def make_wait(self, _patience_s):
        for snapshot in self._snapshots:
            self._now = snapshot
            yield

    def make_stage_reporter(self, _node):
        return lambda _text: None

    def fetch_snapshot(self, _node):
        return self._now

    def prepare_restart(self, node, _services):
        self.steps.append(f"drain {node}")

    def prepare_reload(self, node, _services):
        self.steps.append(f"reload {node}")

    def ask(self, node, _request):
        self.steps.append(f"start {node}")


def rollout_with(agents, pool=None, **options):
    rollout = Rollout(pool, inventory_of(*NAMES), "me", pytest.fail, **options)
    rollout.cluster = agents
    return rollout


@cases(
    "snapshots, options, steps",
    {
        "it runs": ([cluster(once()), ON_PI2], {}, "try pi1"),
        "a reload": ([cluster(once())], {"reloads": True}, "try pi1"),
        "a start is waited for": ([cluster(once(STARTING)), ON_PI2], {}, "try pi2"),
        "a move is waited for": ([cluster(once(STOPPED), holder=None), ON_PI2], {}, "try pi2"),
        "another service is not": ([cluster(once(), once(STARTING, FAILED, name="other")), ON_PI2], {}, "try pi1"),
        "stopped by hand": ([cluster(once(STOPPED, FAILED, stopped=True)), ON_PI2], {}, "try pi1"),
        "it has failed on another Pi": ([cluster(once(pi3=FAILED))], {}, "try pi1, start pi3"),
        "it has failed on the holder": ([cluster(once(FAILED)), ON_PI2], {}, "try pi1, start pi1, start pi2, start pi3"),
        "everywhere": ([cluster(everywhere())], {}, "drain pi2, try pi2, drain pi3, try pi3, drain pi1, try pi1"),
        "a reload everywhere": (
            [cluster(everywhere(STARTING)), ON_PI2],
            {"reloads": True},
            "reload pi2, try pi2, reload pi3, try pi3, reload pi1, try pi1, start pi1",
        ),
    },
)
def test_the_steps_of_an_update(snapshots, options, steps):
    agents, staged = Agents(*snapshots), set()

    def enter(node):
        def program(line, root):
            assert root
            if " stage " in line:
                staged.add(node.name)
            elif " try " in line:
                assert staged == set(NAMES)
                agents.steps.append(f"try {node.name}")
            runs = node.name in agents.fetch_snapshot(node).services[0].runs_on
            return 0, [
                json.dumps(
                    {"result": to_plain(TrialResult(TrialEnding.PROVEN if runs else TrialEnding.IDLE, notes=("noted",)))}
                )
            ]

        return Answering(answer_with(None), program=program)

    group = ServiceGroup("wiki", (Service("wiki", "wiki.service", snapshots[0].services[0].run, "web"),))
    ending, offers = UpdateOutcome(("wiki",), **options), dict.fromkeys(NAMES, UpdateRecord("wiki", "first", (), ()))
    with NodePool(enter, Heard().prompts()) as pool:
        rollout_with(agents, pool).update(group, offers, ending, rehearses=False)
    assert (ending.failure, ", ".join(agents.steps), sorted(ending.updated)) == ("", steps, list(NAMES))
    assert len(ending.notes) == steps.count("try")


@cases(
    "snapshot, on_holder, failure, is_tried",
    {
        "the holder is left out": (cluster(once()), "old", "tested the change. Run this again and include pi1", False),
        "also while it is stopped": (cluster(once(STOPPED, stopped=True)), "old", "Run this again and include pi1", False),
        "the holder has tried it before": (cluster(once()), "new", "", True),
        "it runs nowhere": (cluster(once(STOPPED), holder=None), "old", "", False),
    },
)
def test_an_update_of_the_successor_alone(snapshot, on_holder, failure, is_tried):
    agents, ending, finished = Agents(snapshot), UpdateOutcome(("wiki",)), []

    def program(line, _root):
        finished.extend(line.split()[-3:-2] if " finish " in line else ())
        return 0, [json.dumps({"result": to_plain(TrialResult(TrialEnding.IDLE))})]

    group = ServiceGroup("wiki", (Service("wiki", "wiki.service", RunMode.ONCE, "web"),))
    with NodePool(lambda _node: Answering(program=program), Heard().prompts()) as pool:
        rollout = rollout_with(agents, pool)
        rollout._fetch_installed_digest = lambda _group, _node: on_holder
        rollout.try_and_conclude(group, ["pi2"], ending, rehearses=False, digests={"new"})
    assert (failure in ending.failure, ending.is_tried, finished) == (True, is_tried, ["old" if failure else "new"])


def test_an_unattended_update_is_never_installed_without_a_trial():
    ending, finished = UpdateOutcome(("wiki",)), []

    def program(line, _root):
        finished.extend(line.split()[-3:-2] if " finish " in line else ())
        return 0, [json.dumps({"result": to_plain(TrialResult(TrialEnding.IDLE))})]

    group = ServiceGroup("wiki", (Service("wiki", "wiki.service", RunMode.ONCE, "web"),))
    with NodePool(lambda _node: Answering(program=program), Heard().prompts()) as pool:
        rollout = rollout_with(Agents(cluster(once())), pool, is_unattended=True)
        rollout.try_and_conclude(group, NAMES, ending, rehearses=True, digests={"new"})
    assert (ending.is_tried, finished) == (False, ["old"] * len(NAMES))


def called(*lines):
    return rollout_with(None).send(None, Answering(program=lambda _line, _root: (0, lines)), StageUpdate("wiki"))


def test_other_lines_do_not_hide_the_result_of_a_node():
    assert called("a warning", '{"result": 7}', "another one") == 7


@pytest.mark.parametrize(("lines", "said"), [((), "without a result"), (("Traceback", "MemoryError", " "), "^MemoryError$")])
def test_without_a_result_its_last_words_are_the_error(lines, said):
    with pytest.raises(ProvisionError, match=said):
        called(*lines)


@cases(
    "release, failing, on_holder, updated",
    {
        "one request": (__version__, "", ["try wiki stage first"], NAMES),
        "another node cannot stage": (__version__, "pi3", ["try wiki stage first"], ("pi1", "pi2")),
        "no verdict": (__version__, "pi1", ["try wiki stage first"], ()),
    },
)
def test_new_settings_are_tried_at_once(release, failing, on_holder, updated):
    requests = {name: [] for name in NAMES}

    def enter(node):
        def program(line, _root):
            [upload] = shell.requests
            assert [step.value for step in read_steps(upload)] == [offers[node.name].serialize()]
            requests[node.name].append(" ".join(word for word in line.split()[3:-1] if word != "id=first"))
            return 0, [
                json.dumps(
                    {"error": "full"} if node.name == failing else {"result": to_plain(TrialResult(TrialEnding.PROVEN))}
                )
            ]

        shell = Answering(answer_with(None), program=program)
        return shell

    group = ServiceGroup("wiki", (Service("wiki", "wiki.service", RunMode.ONCE, "web"),))
    ending = UpdateOutcome(("wiki",), "first")
    offers = {name: UpdateRecord("wiki", "first", (), (), inventory_before=name) for name in NAMES}
    with NodePool(enter, Heard().prompts()) as pool:
        rollout = rollout_with(Agents(cluster(once(), pi1={"version": release})), pool)
        rollout.update(group, offers, ending, rehearses=False, at_once=True)
    assert requests["pi1"] == on_holder
    assert requests["pi2"] == (["stage wiki follow", "finish wiki new"] if updated else ["stage wiki follow"])
    assert ending.updated == list(updated)
    assert (f"{failing}: full" in "".join((ending.failure, *ending.notes))) is bool(failing)
    assert ("has its new version on pi1, but not yet on pi3" in ending.failure) is (failing == "pi3")
