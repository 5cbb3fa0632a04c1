"""What the new holder tells of a start: its agent, systemd and its clock."""

import json
from dataclasses import replace

import pytest

from picluster.power.drill.service_start import ServiceStartTimes, fetch_start_times
from picluster.services.install.service_resources import format_lease_drop_in
from tests.controller.shells import Answering
from tests.power.drill.started_service import BOX, DATA, UNIT

OPEN = ["picluster-runtime", "admit", "home", "volume=home"]


def commands(*runs):
    """As busctl prints them."""
    data = [[words[0], words, False, 7, began_us, 7, ended_us, 321, 1, 0] for words, began_us, ended_us in runs]
    return json.dumps({"type": "a(sasbttttuii)", "data": data})


def times(began_us, active_us, state="active"):
    return [
        f"ActiveState={state}",
        f"InactiveExitTimestampMonotonic={began_us}",
        f"ActiveEnterTimestampMonotonic={active_us}",
    ]


def events(*takings):
    past = [{"uptime_us": at_us, "event": {"kind": "took", "address": name, "node": node}} for at_us, name, node in takings]
    return [json.dumps({"ok": True, "past": past})]


MAIN = commands((["/usr/bin/home"], 450, 0))
ANSWERS = {
    "monotonic_ns": ["1000", "a warning", "2000", "3000"],
    "agent.sock": events((5, "home", "pi3"), (90, "home", "pi1"), (95, "web", "pi1")),
    "home.service": times(100, 500),
    "unit/home_2eservice": [commands((OPEN, 130, 400)), MAIN],
    "container-box.service": times(510, 900),
    "unit/container_2dbox_2eservice": [commands(), commands((["/usr/bin/podman"], 520, 800))],
}


def asked(service=UNIT, others=(), **changed):
    """A command that has no answer fails."""
    answers = ANSWERS | changed

    def program(line, _root):
        lines = next(lines for word, lines in answers.items() if word in line)
        return (1, ["failed"]) if lines is None else (0, lines)

    arrivals_ns = iter([1_070, 1_080, 2_050, 3_060])
    return fetch_start_times(Answering(program=program), service, others, "pi1", lambda: next(arrivals_ns))


def test_a_unit_with_a_volume():
    assert asked() == ServiceStartTimes(50, 90_000, None, 100_000, ((130_000, 400_000),), 450_000, 500_000)
    assert asked().started_ms == 0.4


def test_the_opening_of_a_volume_is_found_among_the_commands_of_the_drop_in():
    notes = replace(UNIT, name="notes", volumes=(replace(DATA, name="notes"),))
    [line] = (line for line in format_lease_drop_in(notes).splitlines() if line.startswith("ExecCondition="))
    answer = {"unit/home_2eservice": [commands((["/bin/true"], 110, 120), (line.split(), 140, 390)), MAIN]}
    assert asked(notes, **answer) == ServiceStartTimes(50, 90_000, None, 100_000, ((140_000, 390_000),), 450_000, 500_000)


def test_the_first_command_begins_before_its_unit_and_one_of_an_earlier_start_has_ended_by_then():
    for began_us, ended_us, volumes in ((99, 400, ((99_000, 400_000),)), (10, 99, ())):
        answer = {"unit/home_2eservice": [commands((OPEN, began_us, ended_us)), MAIN]}
        assert asked(**answer).volumes == volumes


def test_a_container_after_another_service():
    assert asked(BOX, [UNIT]) == ServiceStartTimes(50, 90_000, 500_000, 510_000, (), 900_000, 900_000)


@pytest.mark.parametrize(("main_process", "program_ns"), [("conmon", 700_000), ("picluster-runti", None)])
def test_a_container_runs_once_conmon_is_the_main_process_of_its_unit(main_process, program_ns):
    box = replace(BOX, container=replace(BOX.container, ready=("true",)))
    answers = {"MainPID": [main_process, "700"], **ANSWERS}
    shell = Answering(program=lambda line, _root: (0, next(lines for word, lines in answers.items() if word in line)))
    assert fetch_start_times(shell, box, (), "pi1", lambda: 0).program_ns == program_ns


@pytest.mark.parametrize("lines", [None, ["x"], ["x"] * 2, ['{"data": [[1]]}'] * 2])
def test_without_the_bus_only_the_whole_start_is_known(lines):
    assert asked(**{"unit/home_2eservice": lines}) == ServiceStartTimes(50, 90_000, began_ns=100_000, active_ns=500_000)


@pytest.mark.parametrize("lines", [None, ["x"], times("", ""), times(100, 500, "failed"), times(0, 0)])
def test_a_unit_that_does_not_run_has_no_start(lines):
    assert asked(**{"home.service": lines}) == ServiceStartTimes(50, 90_000)


def test_times_of_an_earlier_start_are_left_out():
    assert asked(**{"home.service": times(600, 500, "activating")}) == ServiceStartTimes(50, 90_000, began_ns=600_000)


@pytest.mark.parametrize(
    "lines",
    [
        None,
        ['{"ok": true}'],
        [events((90, "home", "pi1"))[0].replace("uptime_us", "clock")],
        events((90, "home", "pi1"), (95, "home", "pi3")),
    ],
)
def test_an_agent_may_not_know_when_it_took_the_address_from_the_node_that_was_cut(lines):
    assert asked(**{"agent.sock": lines}) == replace(asked(), took_ns=None)
