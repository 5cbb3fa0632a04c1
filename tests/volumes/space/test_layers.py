"""When the replicator warns of a large layer."""

import os
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import Space
from picluster.errors import VolumeError
from picluster.volumes.space.system.layers import LayerWatch
from tests.support.tables import cases

MB = 1_000_000


class Holder:
    def __init__(self, folder):
        self.volume = Volume("hog", str(folder), ("pi1", "pi2"), grows=True)
        self.replica_mb = 20_000
        self.questions = 0
        self.watch = LayerWatch(folder, "pi1", lambda _volume: ["hog", "side"], self.ask_room, period_s=0.0)

    def ask_room(self, _node, _volume):
        self.questions += 1
        if self.replica_mb is None:
            raise VolumeError("unknown request")
        return self.replica_mb * MB

    def write(self, path, size_mb):
        (path := Path(self.volume.path, path)).parent.mkdir(parents=True, exist_ok=True)
        with path.open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, size_mb * MB)

    def check(self, used_mb, free_mb):
        """Return the node and the container of the warning."""
        for _ in range(2):
            others = set(threading.enumerate())
            warning = self.watch.find_warning(self.volume, Space(used_mb * MB, free_mb * MB))
            for thread in set(threading.enumerate()) - others:
                thread.join()
        return warning and warning.values[1:3]


@pytest.fixture
def holder(tmp_path):
    return Holder(tmp_path)


@cases(
    "path, size_mb, free_mb, replica_mb, warning",
    {
        "much room": ("_layers/hog/current/files/log", 60, 20_000, 20_000, None),
        "more than is left here": ("_layers/hog/current/files/log", 60, 55, 20_000, ("pi1", "hog")),
        "more than is left on the replica": ("_layers/side/current/files/log", 60, 20_000, 55, ("pi2", "side")),
        "a replica of 0.8.0, or one that is off": ("_layers/hog/current/files/log", 60, 20_000, None, None),
        "a month of a common app, on a full card": ("_layers/hog/current/files/log", 40, 10, 10, None),
        "a mount takes the room": ("photos/film", 60, 10, 10, None),
        "it is set aside": ("_layers/hog/aside-1/files/log", 60, 55, 55, None),
    },
)
def test_what_is_reported(holder, path, size_mb, free_mb, replica_mb, warning):
    holder.write(path, size_mb)
    holder.replica_mb = replica_mb
    assert holder.check(100, free_mb) == warning
    assert bool(holder.questions) is ("current" in path and size_mb > 50)


def test_a_warning_does_not_flap_and_ends_with_the_layer(holder):
    holder.volume = replace(holder.volume, grows=False)
    holder.write("_layers/hog/current/files/log", 60)
    assert [bool(holder.check(100, free_mb)) for free_mb in (65, 55, 65, 90, 55)] == [False, True, True, False, True]
    holder.write("_layers/hog/current/files/log", 1)
    assert (holder.check(100, 55), holder.questions) == (None, 0), "snapshots still have the space"
