"""A run that sets up a voter ends only when that voter counts for the volumes in use."""

from types import SimpleNamespace

import pytest

from picluster.agent.clients.waiting import Wait
from picluster.controller.edits.node_notes import NodeNotes
from picluster.controller.plan.report import Report
from picluster.controller.plan.verification import Verification
from tests.controller.edits.house import NAMES
from tests.controller.edits.situations import COPIED, PLAIN, Edit

NEW_CARD = {"pi3": {"inventory": None, "records": {}}}


def wait_for_records(app=COPIED, *, cards=NEW_CARD, arrives_s=30, runs_on=("pi1",)):
    """Return the seconds that the run has waited, and its warnings."""
    pauses = []
    before, after = Edit(app).given(**cards).situation(), Edit(app).situation()

    def look(names):
        return {name: (after if sum(pauses) >= arrives_s else before).seen[name] for name in names}

    service = SimpleNamespace(name="app", runs_on=runs_on)
    cluster = SimpleNamespace(
        inventory=before.asked,
        pool=SimpleNamespace(prompts=SimpleNamespace(watcher=SimpleNamespace(handle_progress=lambda _progress: None))),
        try_snapshot=lambda _node: None if runs_on is None else SimpleNamespace(services=[service]),
        make_stage_reporter=lambda _node: lambda _text: None,
        make_wait=lambda patience_s: Wait(patience_s, pauses.append, lambda: sum(pauses)),
        pause=pauses.append,
    )
    notes = NodeNotes(before, NAMES, look, None, "me")
    report = Verification(cluster, None).await_records(Report((), 0.0, standing=object()), notes.fetch_unrecorded_volumes)
    return sum(pauses), report.warnings


@pytest.mark.parametrize("runs_on", [("pi1",), None], ids=["it runs", "the new agent does not answer"])
def test_it_waits_for_the_holders_next_comparison(runs_on):
    waited_s, warnings = wait_for_records(runs_on=runs_on)
    assert (30 <= waited_s < 33, warnings) == (True, ())


def test_a_record_that_never_arrives_is_named():
    [warning] = wait_for_records(arrives_s=1_000)[1]
    assert warning.startswith("pi3 does not know yet which replicas of data")


@pytest.mark.parametrize(
    "case", [{"cards": {}}, {"runs_on": ()}, {"app": PLAIN}], ids=["old cards", "stopped", "no replicas"]
)
def test_nothing_else_is_waited_for(case):
    assert wait_for_records(**case) == (0, ())
