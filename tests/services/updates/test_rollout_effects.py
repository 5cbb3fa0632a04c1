"""A rollout over three Pis that run the real program for updates: which version each has afterwards."""

import json
import shlex
import threading

import pytest

from picluster import __version__
from picluster.core.model.serialization import to_plain
from picluster.errors import AccessError
from picluster.inventory.groups import group_of
from picluster.inventory.stored import load_installed
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import ProgressKind
from picluster.services.updates.node_paths import PROGRAM
from picluster.services.updates.rollout import Rollout, UpdateOutcome
from tests.controller.shells import Answering, Heard
from tests.core.conditions.snapshots import NAMES, cluster, once
from tests.services.updates.played_pi import HOME, WIKI, Behaviour, PlayedPi
from tests.support.calls import answer_with, read_steps

ONE_AT_A_TIME = threading.Lock()
"""The Pis share the modules of this process."""


class Shell(Answering):
    def __init__(self, pi):
        super().__init__(program=self._answer)
        self._pi = pi

    def talk(self, request, _blobs=()):
        for step in read_steps(request):
            self._pi.stamp(step.name, step.value)
        return answer_with(None)

    def _answer(self, line, _root):
        if line.startswith(" ".join(PROGRAM)):
            with ONE_AT_A_TIME:
                return self._pi.run_program(*shlex.split(line)[len(PROGRAM) : -1])
        return 0, [json.dumps({"ok": True, "status": {"cluster": to_plain(cluster(once(), pi1={"version": __version__}))}})]


@pytest.fixture
def pis(tmp_path, monkeypatch):
    """pi1 holds the address."""
    return {name: PlayedPi(tmp_path / name, monkeypatch) for name in NAMES}


def roll_out(pis, services=WIKI, absent="", **options):
    def log_in(node):
        if node.name == absent:
            raise AccessError("it is off")
        return Shell(pis[node.name])

    inventory = load_installed(HOME + services)
    offers = {name: pi.make_offer(services=services, with_data=False) for name, pi in pis.items()}
    outcome = UpdateOutcome(("wiki",), "new")
    heard = Heard()
    with NodePool(log_in, heard.prompts()) as pool:
        rollout = Rollout(pool, inventory, "me", pytest.fail)
        rollout.update(group_of(inventory.services, "wiki"), offers, outcome, rehearses=False, **options)
    for name, pi in pis.items():
        assert (name in outcome.updated) is (pi.installed.digest == "new")
        if pi.starts:
            kinds = [progress.kind for progress in heard.all if progress.node == name]
            assert kinds[-2:] == [ProgressKind.STAGE, ProgressKind.ENDED]
    return outcome


@pytest.mark.parametrize("at_once", [False, True])
@pytest.mark.parametrize("works", [False, True])
def test_all_pis_end_with_the_version_that_the_holder_runs(pis, works, at_once):
    pis["pi1"].behaviours["wiki", "new"] = Behaviour() if works else Behaviour(crashes_s=10)
    outcome = roll_out(pis, at_once=at_once)
    assert (bool(outcome.failure), outcome.is_undone, outcome.is_tried) == (not works, not works, True)
    assert [(pi.node.read_text("/etc/wiki.conf"), pi.remains) for pi in pis.values()] == [
        ("new" if works else "old", [])
    ] * 3
    assert not works or outcome.describe().startswith("✓")
    assert [bool(pi.starts) for pi in pis.values()] == [True, False, False]


def test_nothing_restarts_if_a_pi_cannot_get_the_update(pis):
    assert "it is off" in roll_out(pis, absent="pi3").failure
    assert [pi.starts for pi in pis.values()] == [[], [], []]


def test_only_the_first_pi_is_watched_at_length_and_a_failure_spares_the_holder(pis):
    everywhere = WIKI.replace("once", "everywhere")
    pis["pi3"].behaviours["wiki", "new"] = Behaviour(crashes_s=3)
    assert roll_out(pis, everywhere).is_undone
    assert ([pi.serving["wiki"] for pi in pis.values()], pis["pi1"].starts) == (["old", "new", "old"], [])
    pis["pi3"].behaviours.clear()
    assert not roll_out(pis, everywhere).failure
    assert pis["pi1"].clock.passed_s < 6
    assert pis["pi2"].clock.passed_s > 2 * 15
