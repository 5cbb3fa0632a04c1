"""Real replicators on unequal cards of ext4 and btrfs, while photos outgrow the smallest one. After each step:

    if the photos' Pi died now, another one could go on with photos that it once had
    the app that runs on the smallest card has room

The clock is virtual. `PICLUSTER_SEED` draws other houses.
"""

import os
import random
import time
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.errors import VolumeError
from picluster.volumes.rules.messages import OfferSnapshot
from picluster.volumes.space.system.watch import SpaceWatch
from tests.volumes.daemon.simulation import KEEP_S, World
from tests.volumes.space.cards import MB, Card, free_bytes, wait_for, write_noise
from tests.volumes.system import test_btrfs

pytestmark = [*test_btrfs.pytestmark, pytest.mark.scenario]
last = test_btrfs.last
SEED = int(os.environ.get("PICLUSTER_SEED", "0"))
PIS = ("pi1", "pi2", "pi3")


class FilesOnCard:
    """All Pis are on one machine, so a volume has another path on each."""

    def __init__(self, card):
        self.card = card

    def locate(self, volume):
        return replace(volume, path=str(self.card.folder.with_name(volume.name)))

    def __getattr__(self, method):
        return lambda volume, *arguments: getattr(self.card.files, method)(self.locate(volume), *arguments)


class Replicators(World):
    """Those of one volume."""

    def __init__(self, cards, volume, holder, last):
        super().__init__(0)
        self.cards = cards
        self.voters = PIS
        self.volume = volume
        self.disks = {name: FilesOnCard(card) for name, card in cards.items()}
        self.up = set()
        for name in PIS:
            self.boot(name)
        for name in volume.nodes:
            cards[name].watch.add([self.disks[name].locate(volume)])
            cards[name].watch.start()
            last.callback(self.disks[name].release, volume)
            last.callback(self.disks[name].close, volume)
        self.holder = holder
        self.copies[holder].open(volume)
        self.sender = self.copies[holder]._senders[volume.name]
        self.folder = Path(self.disks[holder].locate(volume).path)

    def call(self, _sender, to, request, pieces=()):
        if to not in self.up:
            raise VolumeError(f"{to} does not answer")
        if not isinstance(request, OfferSnapshot):
            return self.copies[to].list_snapshots(self.volume)
        self.cards[to].watch.note_role(self.volume, is_receiving=True)
        return self.copies[to].receive(self.volume, request, iter(pieces))

    def play_round(self):
        self.now_ns += KEEP_S * NS_PER_S * 6 // 10
        for peer in self.sender._turn.copies:
            self.sender.send(peer)
        self.sender.record()

    def list_usable_photos(self, name):
        """Returns what a service would get on that Pi if its owner accepted the copy, or None."""
        files = self.disks[name]
        files.apply_spool(self.volume)
        position = files.position(self.volume)
        return list_photos(self.cards[name].place / self.volume.name / position) if position else None


def list_photos(folder):
    return {file.name: file.stat().st_size for file in folder.iterdir()}


class House:
    def __init__(self, directory, last, seed, copies):
        self.chance = random.Random(seed)
        sizes = ("6G", f"{self.chance.randrange(3_300, 3_600)}M", "6G")
        self.cards = {name: Card(directory, last, size) for name, size in zip(PIS, sizes, strict=True)}
        for card in self.cards.values():
            card.watch = SpaceWatch(card.place, (), card.lines.append, quiet_s=2)
        growing = partial(Volume, path="", copy_s=KEEP_S, grows=True)
        self.photos = Replicators(self.cards, growing("photos", nodes=PIS[: 1 + copies]), "pi1", last)
        self.notes = Replicators(self.cards, growing("notes", nodes=("pi2", "pi1")), "pi2", last)
        for card in self.cards.values():
            last.callback(card.watch.end)
        self.states = [{}]
        self.photos.play_round()

    def add_photos(self, mebibytes):
        write_noise(self.photos.folder / f"photo-{len(self.states)}", mebibytes)
        self.states.append(list_photos(self.photos.folder))

    def play_rounds(self, count):
        for _ in range(count):
            self.photos.play_round()
            self.notes.play_round()
            self.check_a_death_now()

    def check_a_death_now(self):
        survivors = [self.photos.list_usable_photos(name) for name in self.photos.volume.nodes[1:]]
        assert any(photos in self.states for photos in survivors), "no usable copy is left"

    def check_room_of_app(self):
        time.sleep(1.5)  # the watch has to see what the copy has taken
        wait_for(lambda: free_bytes(self.notes.folder) > 900 * MB, most_s=20)

    def outdate_smallest_copy(self):
        """pi2 is off for so long that the snapshots which pi1 keeps for it give way."""
        self.photos.cut("pi2")
        self.add_photos(1)
        self.play_rounds(3)
        self.photos.sender._rounds._make_room(is_urgent=True)
        self.photos.boot("pi2")


@pytest.mark.parametrize("copies", [1, 2])
def test_a_copy_that_outgrows_its_card_leaves_the_app_there_its_room(tmp_path, last, copies):
    house = House(tmp_path, last, SEED + copies, copies)
    while sum(house.states[-1].values()) < 1_500 * MB:
        house.add_photos(house.chance.randrange(150, 350))
        house.play_rounds(1)
        house.check_room_of_app()
    house.play_rounds(3)
    assert "pi2" not in house.photos.sender.writer.current
    write_noise(house.notes.folder / "history.db", 700)
    house.cards["pi2"].watch.sample()
    assert house.cards["pi2"].watch.is_an_app_short_of_room()
    house.photos.copies["pi2"].make_room_for_apps(house.photos.volume)
    assert (house.photos.list_usable_photos("pi2") is None) == (copies == 2)
    house.check_a_death_now()


@pytest.mark.parametrize("copies", [1, 2])
def test_an_outdated_copy_gives_way_to_a_whole_one_only_if_it_is_not_the_last(tmp_path, last, copies):
    house = House(tmp_path, last, SEED + copies, copies)
    house.add_photos(house.chance.randrange(600, 650))  # more than the room that the volume may have reserved beside them
    house.play_rounds(1)
    assert "pi2" in house.photos.sender.writer.current
    write_noise(house.notes.folder / "history.db", 1)
    with (house.cards["pi2"].place / "images").open("wb") as images:
        os.posix_fallocate(images.fileno(), 0, free_bytes(house.cards["pi2"].place) - 1_050 * MB)
    house.outdate_smallest_copy()
    time.sleep(1.5)
    for _ in range(8):
        house.play_rounds(1)
        house.cards["pi2"].files.flush(house.photos.volume)
        time.sleep(0.5)
    assert ("pi2" in house.photos.sender.writer.current) == (copies == 2)
    house.photos.cut("pi1")
    house.photos.holder = "pi2"
    house.photos.copies["pi2"].accept(house.photos.volume)
    house.photos.copies["pi2"].open(house.photos.volume)
    assert list_photos(house.cards["pi2"].folder.with_name("photos")) in house.states[1:]
