"""The power is cut while the real Podman loads an image onto ext4, which loses what it has not written."""

import fcntl
import io
import itertools
import os
import shutil
import struct
import subprocess
import tarfile
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from picluster.provision.remote.commands import CommandFailed, Commands
from picluster.provision.remote.layers import STORE, list_stored_layers
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.steps import Blob
from tests.podman import Podman
from tests.services.containers.test_image_loading import image_step
from tests.volumes.system import test_btrfs

pytestmark = [*test_btrfs.pytestmark, pytest.mark.scenario, pytest.mark.needs("root", "podman", "crun")]
EXT4_IOC_SHUTDOWN = 0x8004587D
WRITE_ONLY_THE_JOURNAL = 1
IMAGES = {"old": ["base", "old"], "new": ["base", "common", "middle", "new"], "other": ["base", "common", "other"]}
"""The layers of each image. A layer has one file, whose name and content are the layer's name."""


def make_layer(name):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        entry = tarfile.TarInfo(name)
        entry.size = len(name)
        archive.addfile(entry, io.BytesIO(name.encode()))
    return Blob(buffer.getvalue())


class PowerCutError(Exception):
    pass


class Pi(Commands):
    """Runs the node's programs, and cuts its power when `programs_left` have run."""

    def __init__(self, place):
        super().__init__(f"{place}:/usr/bin:/usr/sbin")
        self.place = place
        self.card = place / "card"
        self.node = Node(str(self.card), self)
        self.programs_left = -1
        self.has_lost_writes = False
        environment = Podman(place).environment
        storage = f'[storage]\ndriver = "overlay"\ngraphroot = "{self.card}{STORE}"\nrunroot = "{place}/run"\n'
        (place / "storage.conf").write_text(storage)
        stores = " ".join(f"{name}={environment[name]}" for name in ("CONTAINERS_CONF", "CONTAINERS_STORAGE_CONF"))
        (place / "podman").write_text(f'#!/bin/sh\n{stores} exec /usr/bin/podman "$@"\n')
        (place / "podman").chmod(0o755)
        self.card.mkdir()
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", place / "blocks", "64M"], check=True)

    def run(self, *command, **options):
        lines = super().run(*command, **options)
        self.programs_left -= 1
        if not self.programs_left:
            raise PowerCutError
        return lines

    def boot(self):
        for folder in ("run", "tmp"):
            shutil.rmtree(self.place / folder, ignore_errors=True)
        subprocess.run(["mount", "-o", "loop", self.place / "blocks", self.card], check=True)

    def cut_power(self):
        """Boots from a copy of the blocks, since the mount namespace of another test may still have the old ones."""
        self.programs_left = -1
        (self.card / "unsynced").write_text("lost")
        descriptor = os.open(self.card, os.O_RDONLY)
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", WRITE_ONLY_THE_JOURNAL))
        os.close(descriptor)
        subprocess.run(["umount", "--lazy", self.card], check=True)
        subprocess.run(["cp", "--sparse=always", self.place / "blocks", self.place / "copy"], check=True)
        (self.place / "copy").replace(self.place / "blocks")
        self.boot()
        self.has_lost_writes |= (self.card / "unsynced").read_text() != "lost"
        (self.card / "unsynced").unlink()

    def has_image(self, name):
        return self.node.state_path(f"images/{name}/manifest").exists()

    def up(self, name, *, has_broken_top=False):
        """Does what `picluster up` does: unless the node has the image, it gets the parts that it lacks."""
        if self.has_image(name):
            return
        step = image_step(name, *map(make_layer, IMAGES[name]))
        blobs = ensure_state_directory(self.node, "blobs")
        for part in step.parts:
            if part.digest not in list_stored_layers(self.node):
                (blobs / part.digest).write_bytes(b"broken" if has_broken_top and part is step.parts[-1] else part.data)
        context = StepContext(self.node)
        step.apply(context)
        step.clean_up(context)

    def check_images(self):
        """Each image that the node claims to have has all of its files."""
        for name in filter(self.has_image, IMAGES):
            folder = Path(self.run("podman", "image", "mount", f"localhost/{name}:1")[-1])
            assert {file.name: file.read_text() for file in folder.iterdir()} == {layer: layer for layer in IMAGES[name]}
            self.run("podman", "image", "unmount", f"localhost/{name}:1")


@contextmanager
def boot_pi():
    with tempfile.TemporaryDirectory() as place:
        pi = Pi(Path(place))
        pi.boot()
        try:
            pi.up("old")
            subprocess.run(["sync", "--file-system", pi.card], check=True)
            yield pi
        finally:
            subprocess.run(["umount", "--lazy", pi.card], check=True)


def delete_the_image_by_hand(pi):
    pi.up("new")
    pi.run("podman", "image", "rm", "localhost/new:1")


def cut_between_two_layers(pi):
    with pytest.raises(CommandFailed):
        pi.up("new", has_broken_top=True)
    pi.cut_power()
    assert list(pi.node.locate(STORE).glob("overlay/*/diff/middle"))


@pytest.mark.parametrize("prepare", [Pi.check_images, delete_the_image_by_hand, cut_between_two_layers])
def test_an_image_is_whole_or_loaded_again_after_a_cut_at_any_step(prepare):
    has_lost_writes = False
    for program_count in itertools.count(1):
        with boot_pi() as pi:
            prepare(pi)
            pi.programs_left = program_count
            with suppress(PowerCutError):
                pi.up("new")
            has_finished = pi.programs_left > 0
            pi.cut_power()
            has_lost_writes |= pi.has_lost_writes
            assert pi.has_image("new") or not has_finished
            pi.check_images()

            pi.up("other")
            pi.up("new")
            assert all(map(pi.has_image, IMAGES))
            pi.check_images()
            assert len(set(pi.run("podman", "images", "--all", "--quiet"))) == len(IMAGES)
        if has_finished:
            break
    assert has_lost_writes
