"""How an edit that moves data ends: when a node reports a failure, and with a service that runs everywhere."""

import pytest

from picluster.errors import ProvisionError
from tests.controller.edits.house import App, House


@pytest.mark.slow
@pytest.mark.parametrize(
    ("step", "outcome"),
    [
        ("hold", "The edit was not applied, and the data has not moved"),
        ("copy", "The edit was not applied, and the data has not moved"),
        ("switch", "until picluster up has succeeded"),
        ("release", "until picluster up has succeeded"),
    ],
)
def test_a_failure_of_a_node_is_told_and_the_next_run_moves_the_data(tmp_path, step, outcome):
    house = House(tmp_path, App())
    house.failing = (house.runs_on, step)
    with pytest.raises(ProvisionError, match=f"{house.runs_on}: the card is read-only\n.*{outcome}"):
        house.edit(volume="renamed")
    house.failing = None
    assert not house.edit(volume="renamed").refusals
    assert (bool(house.runs_on), house.faults) == (True, [])


@pytest.mark.parametrize(("by_hand", "enabled"), [(set(), ["app.service"]), ({"app"}, [])], ids=["ran", "was stopped"])
def test_a_service_that_runs_everywhere_is_started_again_if_the_edit_has_stopped_it(tmp_path, by_hand, enabled):
    house = House(tmp_path, App(unit="app.service", run="everywhere", nodes=("pi1",), keep=""))
    house.stopped |= by_hand
    assert not house.edit(path="/srv/elsewhere").refusals
    assert [pi.enabled for pi in house.pis.values()] == [enabled, [], []]
    assert (house.stopped, house.faults) == (by_hand, [])


@pytest.mark.slow
def test_no_data_moves_while_a_command_of_the_stopped_app_writes_to_it(tmp_path):
    house = House(tmp_path, App(nodes=("pi1",), keep=""))
    house.ask(None, {"do": "stop-service", "service": "app"})
    house.commands = ("pi1",)
    with pytest.raises(ProvisionError, match=r"a command runs on its data.*\n.*the data has not moved"):
        house.edit(path="/srv/elsewhere")
    house.commands = ()
    assert not house.edit(path="/srv/elsewhere").refusals
    assert (house.stopped, house.faults) == ({"app"}, [])
