"""A copied volume that leaves the inventory."""

from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.verdict import judge_edit
from tests.controller.edits.house import NAMES, App, House, parsed


def test_its_service_stops_while_the_replicators_still_know_it_and_starts_when_it_returns(tmp_path):
    house = House(tmp_path, App())
    house.cut = ("pi1", "apply")  # so its inventory stays the old one
    house.edit(is_removed=True)
    assert (house.runs_on, house.pis["pi1"].awaited_copies) == ("", 1)
    house.cut = None
    house.edit(is_removed=True)
    house.edit(is_removed=False)
    assert house.runs_on
    assert not house.faults


def test_a_service_that_gives_up_one_of_its_volumes_is_stopped_for_that():
    kept = App().text
    both = kept.replace('["data:/data"]', '["data:/data", "cache:/cache"]')
    both += '[volumes.cache]\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\nsize_mb = 300\n'
    has = Holdings(parsed(both), files={"data.btrfs": 300, "cache.btrfs": 300})
    verdict = judge_edit(EditSituation(parsed(kept), dict.fromkeys(NAMES, has), frozenset(NAMES)))
    assert (verdict.stops, [volume.name for volume in verdict.removed]) == (("app",), ["cache"])
