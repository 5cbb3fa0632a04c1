"""`picluster status` fits one screen while all is well, and ends with what is wrong."""

from picluster.core.model.snapshot import NodeState
from picluster.core.model.vitals import Vitals
from picluster.dashboard.status_text import render_overview
from tests.core.conditions.snapshots import cluster
from tests.services.commands.test_app_table import NAMES, app

PARTS = [app(f"{name}-{part}", app=name) for name in NAMES for part in ("web", "db")]


def test_ten_apps_fit_24_lines_of_80_columns():
    text = render_overview(cluster(*PARTS))
    assert all(name in text for name in NAMES)
    assert len(text.splitlines()) < 24
    assert max(map(len, text.splitlines())) <= 80


def test_a_pi_that_is_off_comes_last():
    assert "pi3 does not answer" in render_overview(cluster(*PARTS, pi3={"state": NodeState.SILENT})).splitlines()[-1]


def test_a_warning_of_a_sensor_ends_with_the_command_that_explains_it():
    busy = cluster(*PARTS, pi3={"vitals": Vitals(load_percent=837)})
    assert render_overview(busy).splitlines()[-1].endswith("picluster doctor")
    assert "doctor" not in render_overview(cluster(*PARTS))
