"""How long a service was away, from what was asked of its address and of itself."""

from dataclasses import replace

import pytest

from picluster.core.model.containers import Network, NetworkMode
from picluster.core.model.probe import Probe
from picluster.core.model.services import Check, CheckKind, RunMode, Service
from picluster.core.model.snapshot import MoveView
from picluster.errors import ProvisionError
from picluster.power.drill.outage import OutageVerdict
from picluster.power.drill.service_outage import (
    OutagePhase,
    ServiceOutage,
    adjust_verdict_for_port,
    analyze_service_outage,
    find_client_port,
    longest_start_s,
    needs_newer_start_times,
)
from picluster.power.drill.service_start import ServiceStartTimes
from tests.power.drill.started_service import BOX, CUT_NS, MS, START, UNIT, node_ns, outage, probes


def service(check):
    return Service("home", "home.service", RunMode.ONCE, "home", check=check)


@pytest.mark.parametrize(
    ("kind", "target", "port"),
    [
        (CheckKind.TCP, "5432", 5_432),
        (CheckKind.DNS, "router.lan", 53),
        (CheckKind.HTTP, "http://localhost:8123/", 8_123),
        (CheckKind.HTTP, "http://localhost/", 80),
        (CheckKind.HTTP, "https://localhost/", 443),
    ],
)
def test_its_check_tells_where_it_answers(kind, target, port):
    assert find_client_port(service(Check(kind, (target,)))) == port


@pytest.mark.parametrize("check", [None, Check(CheckKind.COMMAND, ("/bin/true",))])
def test_where_nothing_tells_the_inventory_is_to_be_repaired(check):
    with pytest.raises(ProvisionError, match="tcp, http or dns check"):
        find_client_port(service(check))


def parts(away):
    assert sum(away.parts_ms.values()) == pytest.approx(away.away_ms)
    return {part.value: round(part_ms) for part, part_ms in away.parts_ms.items()}


def test_the_parts_make_the_whole():
    away = outage()
    assert parts(away) == {"address": 3_600, "unit": 200, "volume": 700, "program": 501}
    assert [span.part.value for span in away.spans] == ["address", "unit", "volume", "unit", "program"]
    assert (away.away_ms, away.waiting_ms, away.starting_ms, away.answering_ms) == (5_001, 3_601, 1_080, 320)
    assert away.longest_phase is OutagePhase.ADDRESS


@pytest.mark.parametrize("order", [1, -1])
def test_connections_that_were_kept_waiting_count_when_they_are_accepted(order):
    """The client has given up the older ones; the others are accepted together, in any order."""
    kept = [
        Probe(one.sent_ns, 6_001 * MS + (one.sent_ns - 5_200 * MS if order > 0 else 5_990 * MS - one.sent_ns) // 1_000)
        if 5_200 * MS <= one.sent_ns < 6_000 * MS
        else one
        for one in probes(1_000, 6_000)
    ]
    assert parts(analyze_service_outage(UNIT, probes(1_000, 4_600), kept, CUT_NS, START)) == parts(outage())


def test_a_container_without_a_volume_after_another_service():
    start = ServiceStartTimes(
        START.offset_ns, START.took_ns, node_ns(5_200), node_ns(5_250), (), node_ns(5_700), node_ns(5_700)
    )
    assert parts(outage(BOX, start)) == {"address": 3_600, "other_services": 600, "container": 500, "program": 301}


@pytest.mark.parametrize(("host_network", "away_ms"), [(False, 7_001), (True, 4_401)])
def test_connections_that_podman_accepts_before_the_container_runs_are_no_answers(host_network, away_ms):
    network = Network(NetworkMode.HOST if host_network else NetworkMode.BRIDGE)
    box = replace(BOX, container=replace(BOX.container, network=network))
    client = [*probes(1_000, 5_400, end_ms=5_600), *probes(0, 8_000)[560:]]
    starting = ServiceStartTimes(START.offset_ns, START.took_ns, began_ns=node_ns(4_620))
    started = replace(starting, program_ns=node_ns(5_700))
    assert (needs_newer_start_times(box, starting), needs_newer_start_times(box, started)) == (not host_network, False)
    assert analyze_service_outage(box, probes(1_000, 4_600), client, CUT_NS, started).away_ms == away_ms


def test_a_clock_that_was_read_late_is_corrected_by_the_takeover():
    assert parts(outage(start=replace(START, offset_ns=START.offset_ns + 120 * MS)))["program"] == 500


def test_a_slow_switch_does_not_shift_the_steps_of_the_node():
    assert parts(outage(address_ms=5_300)) == parts(outage())


def test_a_program_is_not_blamed_while_its_address_did_not_answer():
    assert parts(outage(address_ms=6_000)) == {"address": 3_600, "unit": 200, "volume": 700, "unknown": 501}


def test_without_the_event_the_address_has_moved_when_it_answers():
    assert parts(outage(start=replace(START, took_ns=None))) == {
        "address": 3_601,
        "unit": 199,
        "volume": 700,
        "program": 501,
    }


@pytest.mark.parametrize(
    "start",
    [
        ServiceStartTimes(),
        replace(START, offset_ns=None),
        replace(START, took_ns=None, began_ns=node_ns(500)),  # of an earlier time as the holder
        replace(START, took_ns=None, began_ns=node_ns(7_000), active_ns=None),  # it has restarted since
        replace(START, took_ns=None, volumes=(), program_ns=None),
    ],
)
def test_what_the_node_does_not_tell_is_not_guessed(start):
    assert parts(outage(start=start)) == {"address": 3_601, "unknown": 1_400}


def test_the_time_of_a_volume_is_not_given_to_the_unit():
    assert parts(outage(start=replace(START, volumes=()))) == {"address": 3_600, "unknown": 900, "program": 501}


def test_the_time_before_a_late_start_is_not_known():
    start = ServiceStartTimes(START.offset_ns, START.took_ns, began_ns=node_ns(5_500), program_ns=node_ns(5_900))
    assert parts(outage(BOX, start)) == {"address": 3_600, "unknown": 900, "container": 400, "program": 101}


def test_a_step_ends_with_the_first_answer_at_the_latest():
    assert parts(outage(start=replace(START, program_ns=node_ns(6_500)))) == {"address": 3_600, "unit": 701, "volume": 700}


@pytest.mark.parametrize(("moved_ms", "expected"), [(1_140, {"address": 141}), (2_000, {"address": 139, "network": 862})])
def test_a_service_that_runs_everywhere_starts_nowhere(moved_ms, expected):
    away = outage(
        replace(BOX, run=RunMode.EVERYWHERE), ServiceStartTimes(START.offset_ns, node_ns(1_139)), moved_ms, moved_ms
    )
    assert (parts(away), away.starting_ms) == (expected, None)


def test_what_was_never_away_never_came_back_or_never_answered():
    assert analyze_service_outage(UNIT, probes(0, 0), probes(0, 0), CUT_NS, ServiceStartTimes()) == ServiceOutage(0.0)
    assert outage(service_ms=99_999) == ServiceOutage(None)
    assert analyze_service_outage(UNIT, probes(1_000, 2_000), probes(0, 99_999), CUT_NS, START) == ServiceOutage(
        None, reached=False
    )


def test_a_service_is_given_the_time_of_those_before_it():
    first, second = replace(UNIT, name="a", start_s=5), replace(UNIT, name="b", start_s=7, after=("a",))
    assert longest_start_s(replace(UNIT, after=("a", "b")), [first, second]) == 72


@pytest.mark.parametrize(
    ("port", "run", "took_ms", "word"),
    [
        (1_883, RunMode.ONCE, 4_040.0, "unclear"),
        (1_883, RunMode.ONCE, 6_000.0, "not met"),
        (1_883, RunMode.EVERYWHERE, 4_040.0, "not met"),
        (9, RunMode.ONCE, 4_040.0, "not met"),
    ],
)
def test_an_address_is_not_judged_by_a_port_at_which_connections_wait(port, run, took_ms, word):
    move = MoveView("pi1", "pi2", "silence", took_ms, 1.0)
    assert adjust_verdict_for_port(port, [replace(UNIT, run=run)], OutageVerdict(False, 4_042.0, "late"), move).word == word
