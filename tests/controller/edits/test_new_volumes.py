"""An app that is added while a Pi is off waits, says so beforehand, and starts once that Pi returns or is replaced."""

import shutil
from dataclasses import replace

import pytest

from picluster.controller.edits.lost_majority import describe_waiting_apps
from picluster.controller.edits.node_notes import NodeNotes
from picluster.volumes.remote import holdings
from tests.controller.edits.house import NAMES, App, House, Pi
from tests.controller.edits.situations import NO_APP, Edit

BACKUPS = '[backup]\nto = "pi2"\n'


@pytest.mark.parametrize(
    ("keys", "off", "awaited"),
    [
        ({}, (), ""),
        ({}, ("pi1",), "pi1"),
        ({}, ("pi3",), "pi3"),
        ({"keep": "every write"}, ("pi2",), "pi2"),
        ({"keep": "", "nodes": ("pi1",)}, ("pi3",), ""),
        ({"held": True}, ("pi3",), ""),
    ],
)
def test_the_plan_names_the_pi_that_a_new_app_waits_for(keys, off, awaited):
    notices = list(describe_waiting_apps(Edit(NO_APP, is_removed=False, **keys).given(off=off).situation()))
    assert [notice.partition(" to confirm")[0] for notice in notices] == [f"app waits for {awaited}"] * bool(awaited)


def test_an_app_that_has_run_waits_for_nobody():
    assert not list(describe_waiting_apps(Edit(App(), memory_mb=10).given(off=("pi3",)).situation()))


def list_held_back(witnesses):
    """pi1 has a new card, and no voter has a record of the volume."""
    edit = Edit(App(more=BACKUPS, nodes=("pi2", "pi3"))).given(
        everywhere={"records": {}, "filled": {}},
        pi1={"inventory": None},
        **{name: {"new_volumes": ("data",)} for name in witnesses},
    )
    notes = NodeNotes(replace(edit.situation(), expects_data=True), NAMES, None, None, "me")
    return [notice for notice in notes.describe_missing_data() if "picluster recover" in notice]


@pytest.mark.parametrize(("witnesses", "is_held"), [((), True), (("pi2",), True), (("pi2", "pi3"), False)])
def test_only_a_majority_can_tell_that_no_backup_has_earlier_data(witnesses, is_held):
    assert bool(list_held_back(witnesses)) is is_held


@pytest.mark.slow
def test_the_notes_last_from_the_edit_until_the_volume_has_data(tmp_path):
    def list_notes():
        return {name: list(holdings.report_holdings(pi.node).found.new_volumes) for name, pi in house.pis.items()}

    house = House(tmp_path, App(nodes=("pi2", "pi3")))
    house.edit(is_removed=True)
    house.count = 0
    house.power("pi1", on=False)
    for _ in range(2):
        plan = house.edit(is_removed=False, service="notes", volume="notes", was="")
        assert any(notice.startswith("notes waits for pi1") for notice in plan.notices)
        assert (house.runs_on, list_notes()) == ("", {"pi1": [], "pi2": ["notes"], "pi3": ["notes"]})
    shutil.rmtree(tmp_path / "pi1")
    house.pis["pi1"] = Pi(house, "pi1", tmp_path / "pi1")
    house.edit()
    assert (house.runs_on, house.faults) == ("pi2", [])
    house.edit()
    assert not any(list_notes().values())
