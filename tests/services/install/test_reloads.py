"""Each reload of systemd takes seconds on a Pi, so their number must not grow with the number of new containers."""

import pytest

from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.units import ChangeUnit, RefreshUnit
from tests.controller.keys.home import Home, make_cards

pytestmark = pytest.mark.slow


def count_reloads(folder, app_count):
    """A step for a unit reloads systemd if a drop-in was written since the last one."""
    folder.mkdir()
    home = Home(folder, {"compose.yml": "services: {web: {image: 'web:1', ports: ['81:80']}, db: {image: 'db:1'}}"}, {})
    apps = {f"app{number}": {"compose": "compose.yml", "address": f"192.168.1.{60 + number}"} for number in range(app_count)}
    edition = home.read({"cluster": {"name": "home"}, "nodes": {"pi1": {}, "pi2": {}, "pi3": {}}, "apps": apps})
    count = 0
    is_due = False
    for step in edition.survey(make_cards())[0][0].steps:
        if isinstance(step, Write):
            is_due |= ".service.d/" in step.path
        elif isinstance(step, ChangeUnit | RefreshUnit):
            count += is_due
            is_due = False
    return count


def test_more_new_apps_need_no_more_reloads(tmp_path):
    assert 0 < count_reloads(tmp_path / "one", 1) == count_reloads(tmp_path / "five", 5)
