"""Which services let their requests end before they stop (docs/guides/sites.md)."""

import pytest

from picluster.core.model.services import RunMode, Service
from picluster.services.install.draining import drain_path, format_drain_unit, needs_drain_unit


@pytest.mark.parametrize(
    ("role", "steps"),
    [
        ({}, []),
        ({"answers_at": "192.0.2.50"}, ["front_door_drain 192.0.2.50"]),
        ({"drained_ports": (80, 81)}, ["drain wiki 80 81"]),
    ],
    ids=["no site", "the reverse proxy", "behind the reverse proxy"],
)
def test_what_precedes_a_stop(role, steps):
    service = Service("wiki", "wiki.service", RunMode.EVERYWHERE, **role)
    lines = [line for line in format_drain_unit(service).splitlines() if line.startswith("ExecStop=")]
    assert needs_drain_unit(service) is bool(steps)
    assert [step for step, line in zip(steps, lines, strict=True) if step not in line] == []


def test_the_unit_is_where_systemd_finds_it():
    assert drain_path("wiki") == "/etc/systemd/system/picluster-drain-wiki.service"
