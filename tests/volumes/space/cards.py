"""Cards of ext4 with watched volumes on them, and a pair of them between which rounds are copied."""

import os
import subprocess
import time
from dataclasses import replace
from pathlib import Path

from picluster.volumes.space.system.watch import SpaceWatch
from tests.volumes.system.pi import Pi

MB = 1_000_000
MIB = 1 << 20
NOISE = os.urandom(MIB)


def run(*words):
    return subprocess.run(list(map(str, words)), check=True, capture_output=True, text=True).stdout


def wait_for(condition, most_s=60):
    deadline_s = time.monotonic() + most_s
    while not condition():
        assert time.monotonic() < deadline_s
        time.sleep(0.1)


def free_bytes(path):
    status = os.statvfs(path)
    return status.f_bavail * status.f_frsize


def write_noise(path, mebibytes):
    with path.open("wb") as file:
        for _ in range(mebibytes):
            file.write(NOISE)
        os.fsync(file.fileno())


class Card(Pi):
    """Without `size_mb` its volume grows."""

    def __init__(self, directory, last, size="6G", size_mb=0, image=None):
        super().__init__(directory, last, image, size=size)
        last.callback(self._image.unlink)
        self.volume = replace(self.volume, size_mb=size_mb or 4_000, grows=not size_mb)
        self.others = []
        self.top = self.place / "diary"
        self.folder = Path(self.volume.path)
        self.lines = []

    def add_volume(self, name):
        volume = replace(self.volume, name=name, path=str(self.folder.with_name(name)))
        self._last.callback(self.files.release, volume)
        self._last.callback(self.files.close, volume)
        self.files.prepare(volume)
        self.files.open(volume, 1)
        self.others.append(volume)
        return Path(volume.path)

    def start_watch(self, quiet_s=60):
        self.watch = SpaceWatch(self.place, [self.volume, *self.others], self.lines.append, quiet_s)
        self.watch.start()
        self._last.callback(self.watch.end)
        self._last.callback(print, self.lines)  # shown if the test fails
        return self

    def after_a_power_cut(self):
        return Card(self._directory, self._last, image=self._image)

    def taken_bytes(self, name="diary"):
        return (self.place / f"{name}.btrfs").stat().st_blocks * 512

    def is_reserved_in_full(self, name="diary"):
        return self.taken_bytes(name) >= (self.place / f"{name}.btrfs").stat().st_size

    def commit(self):
        """Do at once what btrfs does within a minute."""
        for what in ("filesystem", "subvolume", "filesystem"):
            run("btrfs", what, "sync", self.top)

    def check_sound(self):
        for volume in (self.volume, *self.others):
            top = self.place / volume.name
            run("btrfs", "filesystem", "sync", top)
            run("btrfs", "device", "stats", "--check", top)
            assert not os.statvfs(top).f_flag & os.ST_RDONLY


class Pair:
    def __init__(self, directory, last, **sizes):
        self.holder = Card(directory, last, **sizes).open(1).start_watch()
        self.successor = Card(directory, last, **sizes).start_watch()
        self.name = self.holder.send(self.successor, 1)

    def copy(self):
        """Play one round, and return the bytes of its stream."""
        self._sent_bytes = 0
        holder, successor, parent = self.holder, self.successor, self.name
        self.name = holder.files.snapshot(holder.volume, 1)
        if self.name != parent:
            pieces = holder.files.send(holder.volume, self.name, parent)
            successor.files.receive(successor.volume, self.name, map(self._count, pieces))
            for card in (holder, successor):
                card.files.delete(card.volume, [parent])
                run("btrfs", "filesystem", "sync", card.top)
        return self._sent_bytes

    def _count(self, piece):
        self._sent_bytes += len(piece)
        return piece

    def check_equal(self):
        run("diff", "--recursive", "--brief", self.holder.folder, self.successor.top / self.name)
        self.holder.check_sound()
        self.successor.check_sound()
