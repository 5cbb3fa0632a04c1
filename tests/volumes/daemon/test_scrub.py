"""What two nodes do about damaged copies."""

import os
from types import SimpleNamespace

import pytest

from picluster.core.measures import DAY_S, NS_PER_S
from picluster.core.model.containers import Volume
from picluster.errors import VolumeError
from picluster.volumes.daemon.scrub import CheckDependencies, DamageChecks, MirrorComparison
from picluster.volumes.rules import messages
from picluster.volumes.rules.damage import BLOCK_BYTES, CheckRecord
from picluster.volumes.rules.mirror import Mirror
from picluster.volumes.system.damage_scan import MirrorFile

VOLUME = Volume("diary", "/srv/diary", ("pi1", "pi2"), 4, 150)
EPOCH_S = 1_800_000_000


class Pi:
    def __init__(self, house, name):
        self.rotten, self.errors, self.readings, self.told = [], 0, 0, []
        self.is_open, self.is_current, self.is_on, self.record = name == "pi1", True, True, CheckRecord(EPOCH_S)
        self._node = SimpleNamespace(name=name, now_ns=lambda: house.now_s * NS_PER_S, log=str, call=house.call)
        state = (lambda: EPOCH_S + house.now_s, lambda: self.is_open, lambda: self.is_current)
        self._parts = CheckDependencies(self, self, *state, self.drop, self.told.append, lambda work: work())
        self.restart()

    def restart(self):
        self.checks = DamageChecks(self._node, VOLUME, self._parts)

    def error_count(self):
        return self.errors

    def find_damage(self, paths=None):
        self.readings += paths is None
        found = [path for path in self.rotten if paths is None or path in paths]
        self.errors += len(found)
        return iter(found)

    def load(self):
        return self.record

    def save(self, record):
        self.record = record

    def drop(self):
        self.rotten, self.is_current = [], False


class House:
    def __init__(self):
        self.now_s = 0
        self.holder, self.waiting = Pi(self, "pi1"), Pi(self, "pi2")
        self.pis = {"pi1": self.holder, "pi2": self.waiting}
        self.run(2)

    def call(self, name, request):
        if not self.pis[name].is_on:
            raise VolumeError("silent")
        heard = messages.read_request(messages.encode(request))
        return messages.read_answer(request, messages.encode(self.pis[name].checks.health(verify=heard.verify)))

    def run(self, seconds, step_s=2):
        for _ in range(seconds // step_s):
            self.now_s += step_s
            for pi in self.pis.values():
                if pi.is_on:
                    pi.checks.poll()


@pytest.fixture
def house():
    return House()


def test_each_copy_is_read_once_a_week(house):
    house.run(22 * DAY_S, 600)
    assert (house.holder.readings, house.waiting.readings) == (3, 3)
    assert house.holder.told == house.holder.checks.worn_nodes == []


def test_a_waiting_copy_that_has_rotted_is_dropped_once_the_holders_has_proved_sound(house):
    house.waiting.rotten = ["photo"]
    house.run(7 * DAY_S + 7_200, 600)
    assert (house.waiting.is_current, house.holder.is_current, house.waiting.record.damaged) == (False, True, ())
    [told] = house.waiting.told
    assert told.startswith("The card of pi2 returned damaged data for diary in 'photo'.")
    house.waiting.restart()
    house.run(29 * DAY_S, 3_600)
    assert house.holder.checks.worn_nodes == ["pi2"]
    house.run(2 * DAY_S, 3_600)
    assert house.holder.checks.worn_nodes == []


def test_a_holder_that_meets_damage_gives_way_to_a_copy_that_was_read_through(house):
    house.holder.rotten, house.holder.errors = ["photo"], 1
    house.run(2)
    assert not house.holder.checks.gives_way, "nothing is known of the other copy yet"
    house.run(8)
    assert (house.holder.checks.gives_way, house.waiting.readings, house.holder.is_current) == (True, 1, True)
    house.holder.is_open, house.waiting.is_open = False, True
    house.run(4)
    assert (house.holder.is_current, house.holder.checks.gives_way) == (False, False)
    assert house.waiting.checks.worn_nodes == ["pi1"]


def test_two_damaged_copies_are_both_kept_and_the_service_stays(house):
    house.holder.rotten, house.waiting.rotten, house.waiting.errors = ["photo"], ["letter"], 1
    house.run(DAY_S, 60)
    assert (house.holder.rotten, house.waiting.rotten) == (["photo"], ["letter"])
    assert (house.holder.checks.gives_way, house.holder.checks.worn_nodes) == (False, ["pi1", "pi2"])
    assert [(len(pi.told), pi.readings) for pi in house.pis.values()] == [(1, 1), (1, 1)]
    house.holder.rotten = []  # the owner has restored that file
    house.run(7_200, 60)
    assert house.waiting.rotten == []


@pytest.mark.parametrize("lack", ["is_on", "is_current"])
@pytest.mark.parametrize("damaged", ["pi1", "pi2"])
def test_the_last_current_copy_serves_although_it_is_damaged(house, damaged, lack):
    last = house.pis[damaged]
    [other] = [pi for pi in house.pis.values() if pi is not last]
    setattr(other, lack, False)
    last.rotten, last.errors = ["photo"], 1
    house.run(600)
    assert (last.rotten, last.checks.gives_way, len(last.told)) == (["photo"], False, 1)


@pytest.fixture
def mirror(tmp_path):
    """Two files of three blocks and DRBD's metadata, and their comparison."""
    data, state = os.urandom(3 * BLOCK_BYTES), [Mirror("Connected", "Primary", "UpToDate", "UpToDate")]
    paths = [tmp_path / "here", tmp_path / "there"]
    for path in paths:
        path.write_bytes(data + os.urandom(BLOCK_BYTES))
    here, there = (MirrorFile(lambda path=path: path, rest=str) for path in paths)

    def flip(path, offset):
        with path.open("r+b") as file:
            file.seek(offset)
            file.write(bytes([data[offset] ^ 1]))

    def damaged(pause=str):
        disks = SimpleNamespace(state=lambda _volume: state[0])
        node = SimpleNamespace(name="pi1", disks=disks, call=lambda _peer, asked: messages.Digest(there.digest(asked.block)))
        return list(MirrorComparison(node, VOLUME, here, pause).find_damage())

    return SimpleNamespace(paths=paths, flip=flip, damaged=damaged, state=state)


def test_mirrors_that_differ_in_one_bit_are_found(mirror):
    assert mirror.damaged() == []
    mirror.flip(mirror.paths[1], 2 * BLOCK_BYTES + 5)
    assert mirror.damaged() == ["pi1 and pi2 differ at 8 MB"]


def test_a_write_on_its_way_to_the_other_mirror_is_no_damage(mirror):
    mirror.flip(mirror.paths[0], 5)
    assert mirror.damaged(pause=lambda: mirror.flip(mirror.paths[1], 5)) == []


def test_mirrors_are_not_compared_while_one_catches_up(mirror):
    mirror.state[0] = Mirror("SyncSource", "Primary", "UpToDate", "Inconsistent")
    with pytest.raises(VolumeError, match="no complete copy"):
        mirror.damaged()
