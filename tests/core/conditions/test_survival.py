"""Whether another dead Pi would be survived: SAFE is said only when it is true."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.survival import describe_counts, judge_survival, predict_failure_effects
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import BackupState, NodeState, QuorumView, ServiceNodeView
from tests.dashboard.example import HOUSE, SCENES, hearing, node
from tests.support.notes import reasons_in

SAFE = SCENES["house"]


def with_service(name, **changes):
    return replace(SAFE, services=tuple(replace(one, **changes) if one.name == name else one for one in SAFE.services))


def reported(name, **states):
    """The service has these states, each alone or with a note, on these nodes."""
    [service] = [one for one in SAFE.services if one.name == name]
    reports = {report.node: report for report in service.nodes}
    for where, given in states.items():
        state, note = given if isinstance(given, tuple) else (given, "")
        reports[where] = ServiceNodeView(where, state, 5, reasons=reasons_in(note))
    return with_service(name, nodes=tuple(reports.values()))


def said(snapshot):
    seen = judge_survival(snapshot)
    return f"{seen.word} {seen.text}"


def test_a_healthy_cluster_is_safe_and_has_no_problems():
    assert judge_survival(SAFE).word == "SAFE"
    assert list_cluster_problems(SAFE) == ()
    assert predict_failure_effects(SAFE)["pi2"][0] == "pi1 takes over"


def test_after_one_dead_pi_of_three_nothing_has_a_successor():
    assert said(SCENES["house-cut"]) == "AT RISK No failover left: if another Pi dies, everything stops."
    assert predict_failure_effects(SCENES["house-cut"])["pi3"][0] == "everything stops"


def test_a_service_that_is_tied_to_one_pi_is_named_with_the_reason():
    missing = (ServiceState.MISSING, "no /dev/ttyUSB0")
    tied = reported("photos", pi1=missing, pi2=missing)
    assert said(tied) == "AT RISK If pi3 dies, photos stops."
    assert [str(problem) for problem in list_cluster_problems(tied)] == [
        "photos cannot fail over: pi1 has no /dev/ttyUSB0; pi2 has no /dev/ttyUSB0"
    ]


def test_one_copy_of_the_data_is_no_failover():
    assert (
        said(reported("photos", pi3=(ServiceState.RUNNING, "one copy of its data"))) == "AT RISK If pi3 dies, photos stops."
    )


def test_a_trial_that_lasts_longer_than_keep_is_a_risk():
    note = "its writes during the trial of an update have no copy yet"
    assert said(reported("photos", pi3=(ServiceState.RUNNING, note))) == f"AT RISK photos: {note}."


def test_a_service_that_runs_everywhere_needs_a_running_successor():
    stopped = reported("pihole", pi2=ServiceState.STOPPED, pi3=ServiceState.STOPPED)
    assert said(stopped) == "AT RISK If pi1 dies, pihole stops."


def test_a_service_without_an_address_needs_a_second_node():
    alone = with_service("pihole", address=None, nodes=SAFE.services[0].nodes[:1])
    assert said(alone) == "AT RISK If pi1 dies, pihole stops."


def test_two_pis_that_do_not_reach_each_other_would_be_no_majority():
    split = hearing(HOUSE, deaf={("pi2", "pi3")})
    assert split.quorum.spare_votes
    assert "If pi1 dies, pihole, home-assistant, mqtt and photos stop." in said(split)


def test_a_holder_that_is_no_voter_depends_on_the_voters():
    nodes = (*SAFE.nodes, node(4, voter=False))
    quorum = QuorumView(("pi1", "pi2", "pi5"), ("pi1", "pi2"), 2)
    assert (
        said(replace(SAFE, nodes=nodes, quorum=quorum)) == "AT RISK No failover left: if pi1 or pi2 dies, everything stops."
    )


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        (ServiceState.FAILED, "DOWN photos is down."),
        (ServiceState.UNHEALTHY, "DOWN photos is down."),
        (ServiceState.STOPPED, "DOWN photos is down."),
        (ServiceState.STARTING, "WAIT photos is starting."),
    ],
)
def test_a_service_that_does_not_run_is_never_safe(state, expected):
    assert said(reported("photos", pi3=state)) == expected


def test_a_service_that_was_stopped_by_hand_is_a_problem_but_no_risk():
    stopped = with_service("photos", stopped=True, nodes=())
    assert judge_survival(stopped).word == "SAFE"
    assert "picluster services start photos" in str(list_cluster_problems(stopped)[0])


def test_an_old_snapshot_promises_nothing():
    assert judge_survival(replace(SAFE, outdated=True)).word == "UNKNOWN"


def test_problems_are_sorted_with_the_worst_first():
    failed = with_service("photos", data=replace(SAFE.services[3].data, backup=BackupState.FAILED))
    snapshot = replace(failed, nodes=(replace(failed.nodes[0], state=NodeState.STANDBY), *failed.nodes[1:]))
    assert [str(problem).partition(".")[0] for problem in list_cluster_problems(snapshot)] == [
        "photos: its last backup failed",
        "pi1 is on standby",
    ]


def test_one_service_is_counted_in_the_singular():
    assert describe_counts(replace(SAFE, services=SAFE.services[:1])) == "3 of 3 Pis up, 1 of 1 service running"
