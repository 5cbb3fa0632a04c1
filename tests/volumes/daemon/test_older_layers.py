"""An app without mounts does not wait for ever for the node with its newest layers."""

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.core.conditions.reasons import Code, make_reason
from picluster.errors import DataElsewhereError, VolumeError
from picluster.volumes.layers.older_copies import OlderLayerCopies
from picluster.volumes.layers.places import LAYER_VOLUMES
from picluster.volumes.layers.system.replicas import is_dispensable
from tests.volumes.daemon.house import DIARY, House, until


class OutdatedCopy(House):
    """pi2 has missed changes, and pi1 is down."""

    def __init__(self, path=f"{LAYER_VOLUMES}/diary", *, has_database=False):
        self.later_ns, self.marks = 0, []
        super().__init__(replace(DIARY, path=path))
        self.disks["pi2"].has_dispensable_layers = lambda _volume: not has_database
        self.disks["pi2"].mark_layers_outdated = self.marks.append
        self.start("pi1").append("a")
        until(lambda: ["a"] in self.disks["pi2"].copies.values())
        self.until_current("pi1", "pi2")  # or the record from before its first copy would end the next wait
        self.cut("pi2")
        self.until_current("pi1")
        self.disks["pi1"].live.append("b")
        self.cut("pi1")
        self.boot("pi2")

    def fit(self, node):
        def lease_ns(volume):
            return node.lease_ns(volume) and node.lease_ns(volume) + self.later_ns

        return replace(node, now_ns=lambda: time.monotonic_ns() + self.later_ns, lease_ns=lease_ns)

    def wait(self, seconds):
        """Returns why pi2 cannot run the app."""
        for _ in range(seconds // 10):
            self.later_ns += 10 * 10**9
            self.replicators["pi2"].poll_volume("diary")
        return self.notes["pi2"]


def test_after_a_minute_it_goes_on_and_the_newer_files_are_set_aside():
    house = OutdatedCopy()
    assert house.wait(50)
    assert not house.wait(30)
    assert (house.start("pi2"), len(house.marks)) == (["a"], 1)
    house.boot("pi1")
    house.until_current("pi1", "pi2")
    assert house.disks["pi1"].kept == [["a", "b"]]


def test_a_start_during_a_poll_does_not_prolong_the_wait():
    times_s, answers = iter([0, 25, 50, 61, 62]), []
    refusal = DataElsewhereError(make_reason(Code.DATA_ELSEWHERE, "pi1", "diary", ""))
    volume = replace(DIARY, path=f"{LAYER_VOLUMES}/diary")

    def call(*_arguments):
        """A call to a Pi that is down takes seconds, in which another thread may ask."""
        if len(answers) == 3:
            answers.append(None)
            answers[3] = copies.may_use(volume, refusal)
        raise VolumeError("pi1 does not answer")

    files = SimpleNamespace(position=lambda _volume: "1-1", has_dispensable_layers=lambda _volume: True)
    copies = OlderLayerCopies(SimpleNamespace(call=call, files=files, now_ns=lambda: next(times_s) * 10**9))
    for _ in range(4):
        answers.append(copies.may_use(volume, refusal))
    assert answers == [False, False, False, True, True]


@pytest.mark.parametrize("settings", [{"has_database": True}, {"path": "/srv/diary"}])
def test_a_database_and_a_mount_wait_for_the_owner(settings):
    house = OutdatedCopy(**settings)
    assert house.wait(600)
    with pytest.raises(DataElsewhereError):
        house.start("pi2")


def test_a_node_that_has_returned_in_the_last_moment_is_not_passed_over():
    house = OutdatedCopy()
    assert not house.wait(80)
    house.boot("pi1")
    with pytest.raises(DataElsewhereError):
        house.start("pi2")


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("_layers/web/current/files/pid", True),
        ("_layers/web/aside-1/files/notes.db", True),
        ("_layers/db/current/files/notes.db", False),
        ("photos/one", False),
    ],
)
def test_which_copies_are_dispensable(tmp_path, path, expected):
    (tmp_path / path).parent.mkdir(parents=True)
    (tmp_path / path).write_text("1")
    assert is_dispensable(tmp_path) is expected
