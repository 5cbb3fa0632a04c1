"""No seed of the simulation breaks a promise; and for each rule, a world in which just that one is broken is found out."""

from copy import deepcopy
from dataclasses import replace
from itertools import count

import pytest

from picluster.core.majority import is_majority
from picluster.volumes.daemon.copy_checks import CopyChecks
from picluster.volumes.rules.lineage import Holding
from picluster.volumes.rules.messages import ReadRecord
from picluster.volumes.rules.record import Record
from tests.volumes.daemon.house import Disk, Records
from tests.volumes.daemon.simulation import FAULTS, Breach, SteppedCopies, SteppedRecord, SteppedSender, World

WITHOUT_ROT = tuple(fault for fault in FAULTS if fault != "rot")
"""Then the service has to come back without a user."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "faults", [FAULTS, WITHOUT_ROT, ("power", "lost_votes", "failing_starts", "stalled_start")], ids=len
)
@pytest.mark.parametrize("first_seed", [0, 110])
def test_no_walk_breaks_a_promise(first_seed, faults):
    assert sum(World(seed, faults).run().openings for seed in range(first_seed, first_seed + 10)) > 20


def three_copies():
    world = next(world for seed in count() if len((world := World(seed)).volume.nodes) == 3)
    world.start("pi1")
    world.work(is_calm=True)
    return world


def test_a_copy_is_set_aside_although_the_sender_still_has_that_abandoned_snapshot():
    world = three_copies()
    world.cut("pi2")
    world.work(is_calm=True)
    abandoned = world.data_of("pi3")
    world.end_lease()
    world.boot("pi2")
    world.accept("pi2")
    world.cut("pi3")
    world.work(is_calm=True)
    world.end_lease()
    world.boot("pi3")
    world.start("pi1")
    world.work(is_calm=True)
    assert world.disks["pi3"].kept == [abandoned]


def test_takeovers_without_a_loss_set_nothing_aside():
    world = three_copies()
    for name in ("pi2", "pi3", "pi1") * 15:
        world.end_lease()
        world.start(name)
        world.work(is_calm=True)
    assert world.openings == 46
    assert [disk.kept for disk in world.disks.values() if disk.kept] == []


@pytest.mark.parametrize("rounds_before", range(8))  # the copy's oldest snapshot changes every seventh round
def test_a_writers_old_card_is_found_out_although_the_record_names_another_writer(rounds_before):
    world = three_copies()
    for _ in range(rounds_before):
        world.work(is_calm=True)
    image = deepcopy(world.disks["pi1"])
    for _ in range(3):
        world.work(is_calm=True)
    for voter in world.voters:
        world.cut(voter)
    for voter in world.voters:
        world.records[voter].write("diary", Record(2, 1, "pi2", world.volume.nodes))  # a failed start of 0.3.0
    world.disks["pi1"] = image
    for voter in world.voters:
        world.boot(voter)
    world.start("pi1")
    assert not world.sender
    world.start("pi2")
    assert world.sender


class BeginsByMajority(SteppedRecord):
    """It takes a volume for new if a majority has no record of it."""

    def _read_with_answers(self, volume):
        answers = self._ask_voters(ReadRecord(volume.name), lambda _answers: False)
        if is_majority(answers, self._node.voters()) and not any(record.turn for record in answers.values()):
            return Record(current=volume.nodes[:1]), answers
        return super()._read_with_answers(volume)


def start_beside_a_voter_that_has_missed_the_volume(record):
    """Each fault alone is harmless: pi3 misses the first start, pi1 gets a new card, and pi2 is off."""

    class Home(World):
        record_kind = record

    world = next(world for seed in count() if (len((world := Home(seed)).voters), len(world.volume.nodes)) == (3, 2))
    world.start("pi1")
    world.cut("pi3")
    world.records["pi3"] = Records()  # the first record was on its way
    world.work(is_calm=True)
    world.cut("pi1")
    world.cut("pi2")
    world.disks["pi1"], world.records["pi1"] = Disk(), Records()
    world.boot("pi1")
    world.boot("pi3")
    world.start("pi1")
    return world


def test_a_majority_is_not_enough_to_begin_a_volume():
    assert not start_beside_a_voter_that_has_missed_the_volume(SteppedRecord).sender
    with pytest.raises(Breach, match="starts with 0 writes"):
        start_beside_a_voter_that_has_missed_the_volume(BeginsByMajority)


class WritesWithoutLease(SteppedRecord):
    def _check_lease(self, volume):
        pass


class SkipsTurns(SteppedRecord):
    """It begins a turn above one that only a minority has."""

    def read_to_open(self, volume):
        return self.read(volume)


class NeverOvertakes(SteppedRecord):
    def begin(self, volume, before, least_turn=0):
        writer = super().begin(volume, before, least_turn)
        writer.overtake = lambda _answers: None
        return writer


class RecordsNoFloor(SteppedCopies):
    class sender_kind(SteppedSender):  # noqa: N801  it overrides an attribute
        def __init__(self, *arguments):
            super().__init__(*arguments)
            self._current_copies._compute_floor = lambda _current: ""


class KeepsNothing(SteppedCopies):
    def _keep_abandoned_snapshot(self, volume, request):
        pass


class AsksNobody(CopyChecks):
    def _ask_for_holding(self, other, volume, record):
        return replace(super()._ask_for_holding(other, volume, record) or Holding(), have=())


class TrustsTheRecord(CopyChecks):
    """A node that is named as current opens whatever it has."""

    def check(self, volume, record, *, is_urgent):
        if self._node.name in record.current:
            return record, self.read_local_holding(volume)
        return super().check(volume, record, is_urgent=is_urgent)


def checking_by(kind):
    class Copies(SteppedCopies):
        def __init__(self, node, record):
            super().__init__(node, record)
            self._checks = kind(node)

    return Copies


@pytest.mark.parametrize(
    ("record", "copies", "faults", "breach"),
    [
        pytest.param(WritesWithoutLease, SteppedCopies, ("stalled_start",), "without the lease", id="lease"),
        pytest.param(SkipsTurns, SteppedCopies, ("power", "failing_starts"), "were promised", id="settled turn"),
        pytest.param(NeverOvertakes, SteppedCopies, ("power", "stalled_start_of_0_3_0"), "were promised", id="overtaking"),
        pytest.param(SteppedRecord, RecordsNoFloor, ("old_card",), "were promised", id="floor"),
        pytest.param(SteppedRecord, checking_by(AsksNobody), ("old_card",), "were promised", id="comparison"),
        pytest.param(SteppedRecord, checking_by(TrustsTheRecord), ("power", "rot"), "starts with 0", id="no data"),
        pytest.param(SteppedRecord, KeepsNothing, ("power", "accept"), "lost writes by a transfer", id="setting aside"),
    ],
)
def test_a_broken_rule_is_found_out(record, copies, faults, breach):
    class Broken(World):
        record_kind, copies_kind = record, copies

    with pytest.raises(Breach, match=breach):  # noqa: PT012  one seed after the other
        for seed in range(200):
            Broken(seed, faults).run()
