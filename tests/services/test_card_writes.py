"""What a card gets in a day, from the kernel's counter to the dashboard and `doctor`."""

import itertools
import os
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.hosting.local_data import LocalData
from picluster.core.measures import NS_PER_S
from picluster.core.vitals import Rating
from picluster.dashboard.navigation import Navigation, Page
from picluster.dashboard.screen import View
from picluster.services.checks.storage import check_card_wear
from picluster.services.system.card_writes import report_card_writes
from picluster.volumes.system.write_rate import WriteRate, read_card_bytes
from tests.dashboard.example import HOUSE
from tests.dashboard.test_screen import screen
from tests.monitoring.doctor.scene import HEALTHY


@pytest.mark.parametrize(("name", "expected"), [("mmcblk0p2", 3_584), ("loop7", 3_584), ("sda2", None), ("nvme0n1p2", None)])
def test_the_counter_is_that_of_the_card_below_the_system(tmp_path, name, expected):
    number = tmp_path.stat().st_dev
    (tmp_path / name).mkdir()
    (tmp_path / name / "stat").write_text("1 2 3 4 5 6 7 8 9\n")
    (tmp_path / f"{os.major(number)}:{os.minor(number)}").symlink_to(name)
    assert read_card_bytes([Path("/proc"), tmp_path], tmp_path) == expected
    assert read_card_bytes([Path("/proc")], tmp_path) is None


def test_the_first_report_comes_after_an_hour():
    minutes = itertools.count(1)
    written = itertools.count(step=10_000_000)
    reports = []
    watch = AgentClient(lambda request: (reports.append(request.mb_a_day), watch.end()), None)
    report_card_writes(watch, WriteRate(lambda: next(written), lambda: 60 * next(minutes)), period_s=0)
    assert (reports, next(minutes)) == ([1_440], 62)


def test_an_amount_that_is_not_repeated_becomes_unknown():
    data = LocalData()
    assert data.build_reports(0, ()).card_mb_a_day is None
    data.receive_card_writes(0, 0)
    assert [data.build_reports(now_s * NS_PER_S, ()).card_mb_a_day for now_s in (100, 200)] == [0, None]


def with_writes(mb_a_day):
    nodes = tuple(replace(node, card_mb_a_day=mb_a_day) for node in HOUSE.nodes)
    service = next(view for view in HOUSE.services if view.data and len(view.runs_on) == 1)
    return replace(HOUSE, nodes=nodes, services=(replace(service, data=replace(service.data, written_mb_a_day=900)),))


def test_the_dashboard_shows_it_for_each_node():
    assert screen(with_writes(2_100), 80, 24).count("2.1 GB/d") == len(HOUSE.nodes)
    assert "2.1 GB/d" in screen(with_writes(2_100), 160, 40, View(browsing=Navigation(page=Page.NODE, chosen="pi1")))
    assert "card writes" not in screen(with_writes(None), 160, 40)


@pytest.mark.parametrize(
    ("mb_a_day", "amount", "verdict"),
    [(25_000, "25.0 GB", Rating.WARNING), (1_500, "1.5 GB", Rating.GOOD), (None, "2.0 GB", Rating.GOOD)],
)
def test_doctor_prefers_the_last_day_and_names_a_volume_only_where_it_is_in_use(mb_a_day, amount, verdict):
    snapshot = with_writes(mb_a_day)
    patients = tuple(replace(patient, snapshot=snapshot) for patient in HEALTHY.patients)
    findings = list(check_card_wear(replace(HEALTHY, patients=patients)))
    assert {(f"gets {amount} a day" in finding.seen, finding.verdict) for finding in findings} == {(True, verdict)}
    assert [finding.seen.split()[3] for finding in findings if "900 MB" in finding.seen] == [*snapshot.services[0].runs_on]
