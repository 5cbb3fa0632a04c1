"""What a rehearsal makes of its copies, of a hitch, and of a change on its node."""

from dataclasses import replace

import pytest

from picluster.core.model.containers import Port, Volume
from picluster.core.model.services import Rehearsal, RehearsalOutcome, RunMode, Service, ServiceState
from picluster.errors import CopyTooLargeError, GaveWayError, VolumeError
from picluster.inventory.groups import ServiceGroup
from picluster.services.rehearsals.records import SETUP_ERROR_CAUSE, MachineState, RehearsalRecord, record_setup_error
from picluster.services.rehearsals.results import CopyResult, judge_success, retry_on_setup_error
from picluster.services.rehearsals.schedule import choose_next_rehearsal
from picluster.services.rehearsals.system.of_takeover import build_failed_rehearsal
from picluster.services.rehearsals.system.second_copy import count_allowed_restarts
from picluster.services.rehearsals.system.snapshots import find_rehearsal_obstacle
from tests.services.rehearsals.home import FAILS, PASSES, Home
from tests.support.tables import cases

BLANK = Rehearsal("wiki", RehearsalOutcome.SKIPPED, cause="its rehearsal was interrupted")
WIKI = Service("wiki", "wiki.service", RunMode.ONCE, "web")


@cases(
    "db_worked, ending, outcome, excused",
    {
        "all work": (True, CopyResult(answered=("web", "db")), RehearsalOutcome.PASSED, ()),
        "one was left out": (True, CopyResult(answered=("web",)), RehearsalOutcome.SKIPPED, ()),
        "which did not work before": (False, CopyResult(answered=("web",)), RehearsalOutcome.PASSED, ("db",)),
        "a setting was left out": (
            True,
            CopyResult(answered=("web", "db"), gaps=("db is privileged",)),
            RehearsalOutcome.SKIPPED,
            (),
        ),
    },
)
def test_only_a_whole_copy_counts_as_tried(db_worked, ending, outcome, excused):
    result = judge_success(BLANK, ending, {"web": True, "db": db_worked})
    assert (result.outcome, result.excused) == (outcome, excused)


def test_the_lines_of_a_failure_lose_the_secrets_of_their_app_and_are_not_published(tmp_path):
    (tmp_path / "secret").write_text("PASSWORD=sesame\n")
    group = ServiceGroup("wiki", (replace(WIKI, secrets=((str(tmp_path / "secret"), "wiki"),)),))
    result = build_failed_rehearsal(
        BLANK, CopyResult("wiki exited with code 1", "wiki", ("sesame is refused",)), "pi2", group
    )
    assert result.lines == ("… is refused",)
    assert "refused" not in repr(RehearsalRecord(result).build_report(0, MachineState()))


@cases(
    "settings, obstacle",
    {
        "none": ({}, ""),
        "a device": ({"devices": ("/dev/ttyUSB0",)}, "it needs a device"),
        "another service": ({"after": ("db",)}, "it needs services that do not move with it"),
        "no snapshots": ({"volumes": (Volume("a", "/a", ("pi1",)),)}, "rehearsals need volumes with snapshot copies"),
    },
)
def test_what_keeps_a_copy_from_running(settings, obstacle):
    assert find_rehearsal_obstacle(ServiceGroup("wiki", (replace(WIKI, **settings),))) == obstacle


@pytest.mark.parametrize(("policy", "restarts"), [("", 0), ("no", 0), ("on-failure:1", 1), ("on-failure", 2), ("always", 2)])
def test_a_copy_is_restarted_by_the_policy_of_its_container(policy, restarts):
    assert count_allowed_restarts(replace(WIKI, restart=policy), is_alone=True) == restarts


@pytest.mark.parametrize(("kind", "count"), [(VolumeError, 3), (OSError, 3), (GaveWayError, 1), (CopyTooLargeError, 1)])
def test_only_a_hitch_is_retried(kind, count):
    attempts = []

    def attempt():
        attempts.append(kind("Could not statfs"))
        raise attempts[-1]

    with pytest.raises(kind):
        retry_on_setup_error(attempt, print, id)
    assert len(attempts) == count


@pytest.mark.parametrize("verdict", [PASSES, FAILS])
def test_a_hitch_changes_no_verdict_unless_it_lasts_for_an_hour(verdict):
    record = RehearsalRecord(verdict)
    for now_s in range(10_000, 13_600, 300):
        assert not record.is_paused(now_s)
        record = record_setup_error(record, BLANK, MachineState(), now_s, is_asked=False)
        assert (record.rehearsal, record.is_paused(now_s + 60)) == (verdict, True)
    assert record_setup_error(record, BLANK, MachineState(), 13_600, is_asked=False).rehearsal.cause == SETUP_ERROR_CAUSE


@pytest.mark.parametrize("last", [None, RehearsalRecord(replace(PASSES, version="earlier"))])
def test_a_hitch_of_a_new_version_leaves_it_untried(last):
    assert record_setup_error(last, BLANK, MachineState(), 1, is_asked=False).rehearsal == replace(
        BLANK, cause=SETUP_ERROR_CAUSE
    )


@pytest.mark.parametrize(
    ("listener", "matters"),
    [(Port(80, 80), True), (Port(81, 81), False), (Port(80, 80, "udp"), False), (Port(80, 80, at="192.0.2.2"), False)],
)
def test_a_program_that_takes_or_leaves_a_port_of_the_app_outdates_its_verdict(listener, matters):
    machines = (MachineState(), MachineState(listeners=(listener,)))
    for before, now in (machines, reversed(machines)):
        record = RehearsalRecord(PASSES, before).watch_ports([Port(80, 8080, at="192.0.2.1")])
        assert (record.build_report(0, before).is_outdated, record.build_report(0, now).is_outdated) == (False, matters)


@pytest.mark.parametrize(
    ("state", "for_s", "is_excused", "due"),
    [("failed", 500, True, ""), ("running", 5, True, ""), ("running", 500, True, "wiki"), ("starting", 5, False, ""),
     ("failed", 5, False, "wiki")],
)  # fmt: skip
def test_a_side_part_is_waited_for_and_rehearsed_when_it_has_recovered(tmp_path, state, for_s, is_excused, due):
    home = Home(tmp_path)
    home.pis["pi2"].results = [replace(PASSES, excused=("side",)) if is_excused else None]
    home.run(60)
    snapshot = home.snapshot()
    [main] = snapshot.services
    report = replace(main.nodes[0], state=ServiceState(state), for_s=for_s)
    side = replace(main, name="side", is_side_part=True, nodes=(report, main.nodes[1]))
    assert choose_next_rehearsal(replace(snapshot, services=(main, side)), "pi2") == due
