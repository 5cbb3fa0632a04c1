"""What Prometheus is told, read as it reads it."""

from __future__ import annotations

import json
import re
import subprocess
from dataclasses import fields, replace

import pytest

from picluster.core.model.serialization import Plain
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, MoveView, ServiceNodeView
from picluster.core.model.vitals import Vitals
from picluster.monitoring.web.counters import MoveCounters
from picluster.monitoring.web.metrics import MEASURES, Family, Kind, build_cluster_metrics, format_metrics
from tests.dashboard.example import SCENES, WEB, hearing
from tests.monitoring.web.scene import HOT, site_of
from tests.needs import need

SAMPLE = re.compile(r'(\w+)(?:\{((?:\w+="(?:[^"\\\n]|\\.)*",?)*)\})? (\S+)')


def samples(text: str) -> dict[str, float]:
    """By name and labels, as they are written."""
    lines = [line for line in text.splitlines() if not line.startswith("#")]
    assert all(SAMPLE.fullmatch(line) for line in lines)
    found = {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines}
    assert len(found) == len(lines), "each series once"
    return found


def told(snapshot: ClusterSnapshot) -> dict[str, float]:
    return samples(site_of(snapshot).page("/metrics").text)


def test_who_holds_what_and_how_the_boards_feel() -> None:
    found = told(HOT)
    assert found['picluster_address_holder{cluster="home",address="web",node="pi3"}'] == 1
    assert found['picluster_address_holder{cluster="home",address="web",node="pi1"}'] == 0
    assert found['picluster_address_last_outage_seconds{cluster="home",address="web"}'] == 0.148
    assert found['picluster_voters_may_fail{cluster="home"}'] == 1
    assert found['picluster_node_state{cluster="home",node="pi1",state="silent"}'] == 1
    assert found['picluster_node_loss_ratio{cluster="home",node="pi1",direction="from"}'] == 1
    assert found['picluster_board_temperature_celsius{cluster="home",node="pi2"}'] == 81.5
    assert found['picluster_board_load_ratio{cluster="home",node="pi2"}'] == 0.55
    assert found['picluster_board_undervoltage{cluster="home",node="pi2"}'] == 1
    assert found['picluster_board_frequency_capped{cluster="home",node="pi2"}'] == 0
    assert found['picluster_board_verdict{cluster="home",node="pi2",reading="voltage"}'] == 2


def test_where_services_run_and_how_often_they_moved() -> None:
    found = told(SCENES["services"])
    assert found['picluster_service_up{cluster="home",service="home",node="pi3"}'] == 1
    assert found['picluster_service_up{cluster="home",service="home",node="pi1"}'] == 0
    assert found['picluster_service_up{cluster="home",service="names",node="pi4"}'] == 0, "it runs there, and is unwell"
    assert found['picluster_service_copies{cluster="home",service="photos"}'] == 0
    assert found['picluster_service_stopped{cluster="home",service="photos"}'] == 1
    tally, home = MoveCounters(), SCENES["services"].services[0]
    for node in ("pi3", "pi3", "", "pi1", "pi1", "pi3"):
        nodes = tuple(ServiceNodeView(name, ServiceState.RUNNING) for name in [node] if name)
        tally.count_moves(replace(HOT, services=(replace(home, nodes=nodes),)), 0.0)
    assert tally.service_moves == {"home": 2}


def test_what_was_not_measured_is_not_there() -> None:
    of_pi1 = [name for name in told(HOT) if "_board_" in name and 'node="pi1"' in name]
    assert of_pi1 == []
    nothing = replace(HOT, nodes=tuple(replace(node, vitals=Vitals()) for node in HOT.nodes))
    assert not [name for name in told(nothing) if "_board_" in name]


def test_a_link_that_works_one_way_only_is_seen() -> None:
    """pi1 is silent, so nobody has to hear it, and nobody knows whom it hears."""
    found = told(hearing(HOT, deaf={("pi4", "pi2")}))
    unheard = {name: value for name, value in found.items() if name.startswith("picluster_node_unheard")}
    expected = {"pi2": 0, "pi3": 0, "pi4": 1, "nas": 0}
    assert unheard == {f'picluster_node_unheard{{cluster="home",node="{name}"}}': n for name, n in expected.items()}


def test_every_reading_has_a_metric() -> None:
    assert {measure.field for measure in MEASURES} == {field.name for field in fields(Vitals)}


def test_labels_and_help_may_hold_anything() -> None:
    family = Family("x", Kind.GAUGE, "a\\b\nc", (((("name", 'a"b\\c\nd'),), 0.5),))
    assert format_metrics([family]) == '# HELP x a\\\\b\\nc\n# TYPE x gauge\nx{name="a\\"b\\\\c\\nd"} 0.5\n'


@pytest.mark.slow
@pytest.mark.parametrize("scene", [*SCENES, "hot"])
def test_prometheus_finds_nothing_to_fix(scene: str) -> None:
    """Format, names, units, help texts: by Prometheus's own judgement."""
    need("promtool")
    tally = MoveCounters()
    snapshot = SCENES.get(scene, HOT)
    tally.count_moves(snapshot, 0.0)
    text = format_metrics(build_cluster_metrics(snapshot, tally))
    command = ["promtool", "check", "metrics"]
    check = subprocess.run(command, check=False, input=text, capture_output=True, text=True, timeout=60)
    assert (check.returncode, check.stdout + check.stderr) == (0, "")


def moved(ago_s: float, outage_ms: float = 150.0) -> ClusterSnapshot:
    move = MoveView("pi1", "pi3", "silence", outage_ms, ago_s)
    return replace(HOT, addresses=(replace(WEB, last_move=move),))


def test_each_move_is_counted_once_however_often_one_looks() -> None:
    tally = MoveCounters()
    tally.count_moves(moved(ago_s=10.0), 100.0)
    assert (tally.moves["web"], tally.outage_s["web"]) == (0, 0.0), "it was before we came"
    for now_s, ago_s in ((105.0, 2.0), (106.0, 3.1), (107.0, 3.9)):
        tally.count_moves(moved(ago_s), now_s)
    assert (tally.moves["web"], tally.outage_s["web"]) == (1, 0.15)
    tally.count_moves(moved(0.5, outage_ms=50.0), 108.0)
    assert (tally.moves["web"], round(tally.outage_s["web"], 3)) == (2, 0.2)


def test_the_first_holder_is_no_move() -> None:
    tally = MoveCounters()
    tally.count_moves(replace(HOT, addresses=(replace(WEB, last_move=None),)), 0.0)
    tally.count_moves(replace(HOT, addresses=(replace(WEB, last_move=MoveView("", "pi1", "first", 0.0, 1.0)),)), 5.0)
    assert tally.moves["web"] == 0


def test_a_move_is_counted_once_however_old_the_picture_is() -> None:
    """Pictures are kept for a second, and each page looks."""
    tally = MoveCounters()
    tally.count_moves(moved(ago_s=50.0), 100.0)
    for now_s, ago_s in ((110.0, 0.2), (110.9, 0.2), (111.0, 1.2), (112.1, 1.2)):
        tally.count_moves(moved(ago_s), now_s)
    assert tally.moves["web"] == 1


def back(ago_s: float) -> ClusterSnapshot:
    move = MoveView("pi3", "pi1", "order", 0.0, ago_s)
    return replace(HOT, addresses=(replace(WEB, last_move=move),))


def test_a_node_that_was_off_counts_on_where_the_others_are() -> None:
    """Each has a clock of its own."""
    old, young = MoveCounters(), MoveCounters()
    old.count_moves(moved(100.0), 0.0)
    for now_s in range(10, 50, 20):
        old.count_moves(moved(0.5), now_s)
        old.count_moves(back(0.5), now_s + 10.0)
    assert old.moves["web"] == 4
    young.count_moves(back(1.5), 7_000.0)
    young.adopt_counts(json.loads(json.dumps(old.export_counts(41.0))), 7_000.0)
    assert (young.moves, young.outage_s) == (old.moves, old.outage_s)
    young.count_moves(back(2.5), 7_001.0)
    assert young.moves["web"] == 4, "this one was among them"
    young.count_moves(moved(0.5), 7_010.0)
    assert young.moves["web"] == 5
    young.adopt_counts(json.loads(json.dumps(old.export_counts(50.0))), 7_010.0)
    assert young.moves["web"] == 5, "who has counted less has nothing to say"
    old.adopt_counts(json.loads(json.dumps(young.export_counts(7_010.0))), 50.0)
    old.count_moves(moved(0.6), 50.1)
    assert old.moves["web"] == 5, "it was heard of before it was seen"


@pytest.mark.parametrize("web", [None, 5, [], {"moves": -1}, {"moves": 1 << 40}, {"moves": "3"}])
def test_counters_that_cannot_be_are_not_taken_over(web: Plain) -> None:
    tally = MoveCounters()
    tally.count_moves(moved(10.0), 100.0)
    for told in (
        web,
        {"addresses": web},
        {"addresses": {"web": web}, "services": web},
        {"addresses": {"dns": {"moves": 3}}},
    ):
        tally.adopt_counts(told, 100.0)
    assert tally.moves == {"web": 0}
