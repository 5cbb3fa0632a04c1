"""Growing volumes share a card: it runs full, gets space back, and loses its power."""

import errno
import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.core.system.programs import device_of
from picluster.errors import VolumeError
from picluster.volumes.space.system.extra_space import add_extra_space
from picluster.volumes.space.system.image import Image, apply_size
from picluster.volumes.space.system.watch import SpaceWatch
from tests.volumes.space.cards import MB, NOISE, Card, Pair, free_bytes, run, wait_for, write_noise
from tests.volumes.system import test_btrfs

pytestmark = [*test_btrfs.pytestmark, pytest.mark.scenario]
last = test_btrfs.last


def fill(folder):
    """Write until that is refused. All that was accepted has to reach the card."""
    with (folder / "filling").open("wb", buffering=0) as file:
        try:
            while True:
                file.write(NOISE)
        except OSError as error:
            code = error.errno
        assert code == errno.ENOSPC
        os.fsync(file.fileno())
        return file.tell()


def fill_card(card):
    with (card.place / "filler").open("wb") as file, pytest.raises(OSError, match="No space"):
        os.posix_fallocate(file.fileno(), 0, 10_000 * MB)
    run("sync", "--file-system", card.place)


def test_a_volume_grows_up_to_the_reserve_and_gives_deleted_space_back(tmp_path, last):
    card = Card(tmp_path, last, "3G").open(1).start_watch(quiet_s=2)
    write_noise(card.file, 1_300)
    assert fill(card.folder) > 450 * MB
    wait_for(card.is_reserved_in_full)
    assert 900 * MB < free_bytes(card.place) < 1_100 * MB
    assert card.files.space(card.volume).is_low
    card.file.unlink()  # what stays lies at the end of the volume's file
    card.commit()
    wait_for(lambda: card.commit() or free_bytes(card.place) > 1_400 * MB)
    wait_for(lambda: free_bytes(card.folder) > 1_200 * MB)
    run("btrfs", "scrub", "start", "-B", card.top)
    card.check_sound()


def test_data_in_the_page_cache_is_not_taken_for_free_space(tmp_path, last, monkeypatch):
    card = Card(tmp_path, last, "3G").open(1)
    with card.file.open("wb") as file:
        file.writelines([NOISE] * 600)  # much more would make btrfs write it out by itself
    used_at_steps, shrink = [], Image.shrink_one_step
    monkeypatch.setattr(
        Image, "shrink_one_step", lambda image: used_at_steps.append(image.measure().used_bytes) or shrink(image)
    )
    watch = SpaceWatch(card.place, [card.volume], card.lines.append, quiet_s=0)
    last.callback(watch.end)
    for _ in range(5):
        watch.sample()
        watch._watched["diary"].worker.join()
    assert [used for used in used_at_steps if used < 600 * MB] == []
    watch.start()
    assert fill(card.folder) > 1_170 * MB
    assert card.lines == []


@pytest.mark.parametrize("size_mb", [0, 400])
@pytest.mark.parametrize("way", ["", "conv=fsync", "oflag=direct", "oflag=dsync"])
def test_the_watch_on_room_sees_every_write_before_its_commit(tmp_path, last, way, size_mb):
    card = Card(tmp_path, last, "3G", size_mb).open(1)
    card.commit()

    def measure():
        return card.files.space(card.volume).used_bytes + card.files.uncounted_bytes(card.volume)

    before = measure()
    for clip in range(4):
        run("dd", "if=/dev/urandom", f"of={card.folder}/clip{clip}", "bs=1M", "count=5", *way.split())
    assert measure() - before > 20 * MB


def test_three_apps_fill_the_card_at_once(tmp_path, last):
    card = Card(tmp_path, last, "3G").open(1)
    folders = [card.folder, card.add_volume("films"), card.add_volume("clips")]
    card.start_watch()
    with ThreadPoolExecutor() as pool:
        assert sum(pool.map(fill, folders)) > 1_600 * MB
    card.check_sound()


def test_two_apps_preallocate_the_same_room(tmp_path, last):
    card = Card(tmp_path, last).open(1)
    folders = [card.folder, card.add_volume("films")]
    for folder in folders:
        run("fallocate", "--length=3300M", folder / "film")
    card.start_watch(quiet_s=2)
    wait_for(lambda: any("the card was filled" in line for line in card.lines))
    for volume in (card.volume, *card.others):
        card.files.snapshot(volume, 1)
    wait_for(lambda: card.check_sound() or min(map(free_bytes, (card.place, *folders))) > 3_000 * MB)


def test_an_app_goes_on_and_is_refused_cleanly_after_something_else_has_filled_the_card(tmp_path, last):
    card = Card(tmp_path, last).open(1).start_watch()
    fill_card(card)
    wait_for(card.is_reserved_in_full)
    assert fill(card.folder) > 200 * MB
    card.files.snapshot(card.volume, 1)
    card.check_sound()
    (card.place / "filler").unlink()
    wait_for(lambda: free_bytes(card.folder) > 4_000 * MB)


def test_a_card_that_was_filled_before_a_power_cut_offers_nothing_after_it(tmp_path, last):
    card = Card(tmp_path, last).open(1)
    card.write(NOISE)
    fill_card(card)
    again = card.after_a_power_cut().open(2)
    assert again.file.read_bytes() == NOISE
    assert fill(again.folder) < 300 * MB
    again.check_sound()


def test_without_a_watch_nothing_is_offered_and_a_trim_is_undone(tmp_path, last):
    card = Card(tmp_path, last).open(1).start_watch()
    run("fstrim", card.top)
    wait_for(lambda: card.taken_bytes() >= 300 * MB)
    card.watch.end()
    wait_for(card.is_reserved_in_full)
    assert card.files.space(card.volume).free_bytes > 4_000 * MB, "no warning, and nothing has to give way"


def test_a_power_cut_at_each_step_of_a_resize_leaves_the_data(tmp_path, last, monkeypatch):
    card = Card(tmp_path, last).open(1)
    card.write(NOISE)
    cuts = []
    truncate = os.ftruncate

    def cut_around(file, size_bytes):
        cuts.append(card.after_a_power_cut())
        truncate(file, size_bytes)
        os.fsync(file)
        cuts.append(card.after_a_power_cut())

    with monkeypatch.context() as patch:
        patch.setattr(os, "ftruncate", cut_around)
        for volume in (replace(card.volume, grows=False, size_mb=500), card.volume):
            card.files.grow(volume)
            cuts.append(card.after_a_power_cut())
    assert len(cuts) >= 8
    assert all(cut.open(2).file.read_bytes() == NOISE for cut in cuts)


@pytest.mark.parametrize("size_mb", [150, 400, 4_000])
def test_a_size_is_deleted_and_written_again(tmp_path, last, size_mb):
    card = Card(tmp_path, last, size_mb=size_mb).open(1)
    card.write(NOISE)
    card.volume = replace(card.volume, grows=True)
    card.start_watch(quiet_s=0)
    wait_for(lambda: card.taken_bytes() < 1_200 * MB and free_bytes(card.folder) > 4_400 * MB)
    card.watch.end()
    card.files.grow(card.volume)  # an offer stays, as when the replicator is killed
    card.files.grow(replace(card.volume, grows=False, size_mb=1_500))
    assert card.files.size_mb(card.volume) == 1_500
    assert 1_300 * MB < free_bytes(card.folder) < 1_500 * MB
    assert card.is_reserved_in_full()
    assert card.after_a_power_cut().open(2).file.read_bytes() == NOISE


def test_thirty_small_apps_take_a_third_of_a_card_and_their_watch_writes_nothing(tmp_path, last):
    card = Card(tmp_path, last, "30G").open(1)
    folders = [card.folder, *(card.add_volume(f"app{number}") for number in range(29))]
    card.start_watch()
    for folder in folders:
        (folder / "settings").write_bytes(NOISE[:9_000])
        write_noise(folder / "database", 5)
    statistics = Path("/sys/block", device_of(card.place).name, "stat")
    written = []

    def is_at_rest():
        card.watch.sample()
        run("sync", "--file-system", card.place)
        written.append(statistics.read_text().split()[6])
        return written[-30:] == written[-1:] * 30

    card.check_sound()
    wait_for(is_at_rest)
    assert sum(card.taken_bytes(folder.name) for folder in folders) < 10_000 * MB
    assert all(abs(free_bytes(folder) + 700 * MB - free_bytes(card.place)) < 400 * MB for folder in folders)


def test_data_that_was_set_aside_takes_nothing_of_a_written_size(tmp_path, last):
    card = Card(tmp_path, last, size_mb=400).open(1).start_watch()
    write_noise(card.file, 220)
    kept = Path(card.files.set_aside(card.volume))
    card.open(2)
    write_noise(card.file, 100)
    card.commit()
    wait_for(lambda: free_bytes(card.folder) > 250 * MB)
    for number in range(12):
        write_noise(card.folder / f"clip{number}", 10)
    assert card.files.size_mb(card.volume) == 400
    wait_for(lambda: card.watch.measure_app(card.volume, card.files.space(card.volume)) == 220 * len(NOISE))
    run("btrfs", "subvolume", "delete", kept)
    wait_for(lambda: card.commit() or card.taken_bytes() < 401 * MB)
    card.check_sound()


def test_a_whole_copy_arrives_beside_the_old_one_within_a_written_size(tmp_path, last):
    pair = Pair(tmp_path, last, size_mb=400)
    holder, successor = pair.holder, pair.successor
    for number in range(22):
        write_noise(holder.folder / f"clip{number}", 10)
    pair.copy()
    with successor.watch.make_room_for_copy(successor.volume, 240 * MB):
        holder.open(2).send(successor, 2)
    successor.files.delete(successor.volume, [pair.name])
    wait_for(lambda: successor.commit() or successor.taken_bytes() < 401 * MB)


def test_the_snapshot_of_a_rehearsal_gets_no_space_for_what_it_shares(tmp_path, last):
    pair = Pair(tmp_path, last, size_mb=300)
    card = pair.successor
    write_noise(pair.holder.file, 50)
    pair.copy()
    run("btrfs", "subvolume", "snapshot", card.top / pair.name, card.top / "kept/rehearsal")
    add_extra_space(card.volume, card.place / "diary.btrfs", [card.top / "kept/rehearsal"])
    assert card.taken_bytes() < 301 * MB


def test_another_file_system_at_the_place_of_a_volume_is_left_alone(tmp_path, last):
    card = Card(tmp_path, last).open(1)
    run("mount", "--bind", card.add_volume("films"), card.top)
    last.callback(run, "umount", card.top)
    with pytest.raises(VolumeError, match="is not mounted"):
        apply_size(card.volume, card.place / "diary.btrfs")
