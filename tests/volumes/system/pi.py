"""A Pi's copy of a volume, on real file systems. The card is a loop device: a copy of its file has what the kernel has
written to it so far, and nothing of what was only in memory."""

import itertools
import os
import subprocess
from dataclasses import replace
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.volumes.system.btrfs import VolumeFiles

DATA = bytes(range(256)) * 1_000
NUMBERS = itertools.count()


class Pi:
    """Its card, and its copy of a volume."""

    def __init__(self, directory, last, image=None, kept=None, size="200M"):
        self._directory, self._last = directory, last
        home = directory / str(next(NUMBERS))
        self.place, self._image = home / "place", home / "card"
        self.place.mkdir(parents=True)
        if image is None:
            subprocess.run(["mke2fs", "-q", "-t", "ext4", self._image, size], check=True, capture_output=True)
        else:
            subprocess.run(["cp", "--sparse=always", image, self._image], check=True)
        subprocess.run(["mount", "-o", "loop,commit=600", self._image, self.place], check=True)
        last.callback(subprocess.run, ["umount", "--lazy", self.place], check=True)
        self.volume = Volume("diary", str(home / "diary"), ("pi1", "pi2"), 4, 150)
        self.file = Path(self.volume.path, "file")
        self.files = VolumeFiles(self.place, "pi1", kept)
        last.callback(lambda: self.files.release(self.volume))
        last.callback(lambda: self.files.close(self.volume))

    def move_path_to_card(self):
        self.volume = replace(self.volume, path=str(self.place / "srv/diary"))
        self.file = Path(self.volume.path, "file")
        self.file.parent.mkdir(parents=True)  # as `up` does

    def after_a_power_cut(self):
        return Pi(self._directory, self._last, self._image)

    def open(self, turn):
        self.files.prepare(self.volume)
        self.files.open(self.volume, turn)
        return self

    def write(self, data):
        """As a program does that wants it kept."""
        with self.file.open("wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())

    def send(self, to, turn, parent=None):
        name = self.files.snapshot(self.volume, turn)
        to.files.prepare(to.volume)
        to.files.receive(to.volume, name, self.files.send(self.volume, name, parent))
        return name
