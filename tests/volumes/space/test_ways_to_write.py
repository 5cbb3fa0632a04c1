"""However a program writes, no write fails while the card has room, and the rounds cost about what has changed.

Each way yields when a round is due, with the bytes that it has written since the last one.
"""

import mmap
import os
import random
import threading

import pytest

from tests.volumes.space.cards import MB, MIB, NOISE, Pair, free_bytes, run, write_noise
from tests.volumes.system import test_btrfs

pytestmark = [*test_btrfs.pytestmark, pytest.mark.scenario]
last = test_btrfs.last


def fill_at_random(path, pieces, each_round):
    places = random.Random(1).sample(range(path.stat().st_size // MIB), pieces)
    with path.open("r+b", buffering=0) as file:
        for count, place in enumerate(places, 1):
            os.pwrite(file.fileno(), NOISE, place * MIB)
            if count % each_round == 0:
                yield each_round * MIB
        assert all(os.pread(file.fileno(), MIB, place * MIB) == NOISE for place in places)


def stream(path):
    write_noise(path, 700)
    yield 700 * MIB


def preallocate(path):
    run("fallocate", "--length=2G", path)
    yield 0
    yield from fill_at_random(path, 60, 20)


def preallocate_without_checksums(path):
    path.touch()
    run("chattr", "+C", path)
    run("fallocate", "--length=200000123", path)
    yield from fill_at_random(path, 30, 10)


def preallocate_beyond_the_end(path):
    path.touch()
    run("fallocate", "--keep-size", "--length=1G", path)
    for _ in range(3):
        with path.open("ab") as file:
            file.write(NOISE * 10)
        yield 10 * MIB


def truncate(path):
    run("truncate", "--size=1G", path)
    yield 0
    yield from fill_at_random(path, 60, 20)


def punch_holes(path):
    write_noise(path, 60)
    yield 60 * MIB
    for offset in (5, 25, 45):
        run("fallocate", "--punch-hole", f"--offset={offset}M", "--length=10M", path)
        yield 10 * MIB


def overwrite(path):
    write_noise(path, 200)
    yield 200 * MIB
    yield from fill_at_random(path, 180, 60)


def map_into_memory(path):
    run("fallocate", "--length=400M", path)
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        for first in range(3):
            for place in range(first, 400, 20):
                memory[place * MIB : (place + 1) * MIB] = NOISE
            yield 20 * MIB


def replace_by_renaming(path):
    for _ in range(3):
        write_noise(path.with_suffix(".new"), 160)
        path.with_suffix(".new").replace(path)
        yield 160 * MIB


def make_small_files(path):
    for batch in range(2):
        for number in range(15_000):
            path.with_name(f"{batch}-{number}").write_bytes(NOISE[:1_500])
        yield 15_000 * (1_500 + 300)  # with name, owner and times


def reflink(path):
    write_noise(path, 100)
    yield 100 * MIB
    for number in range(3):
        run("cp", "--reflink=always", path, f"{path}{number}")
        yield 0


def ask_df_first(path):
    assert free_bytes(path.parent) > 4_000 * MB
    write_noise(path, 1)
    yield MIB


WAYS = (
    *(stream, preallocate, preallocate_without_checksums, preallocate_beyond_the_end, truncate, punch_holes, overwrite),
    *(map_into_memory, replace_by_renaming, make_small_files, reflink, ask_df_first),
)


def play(pair, rounds):
    for changed_bytes in rounds:
        assert pair.copy() <= 1.1 * changed_bytes + MIB
    pair.check_equal()


@pytest.mark.parametrize("way", WAYS)
def test_no_write_fails_and_a_round_costs_what_has_changed(tmp_path, last, way):
    pair = Pair(tmp_path, last)
    play(pair, way(pair.holder.file))
    assert pair.holder.lines == pair.successor.lines == []


def test_a_preallocated_file_needs_its_space_once_within_a_written_size(tmp_path, last):
    pair = Pair(tmp_path, last, size_mb=400)
    run("fallocate", "--length=280M", pair.holder.file)
    play(pair, fill_at_random(pair.holder.file, 280, 20))


def test_a_preallocated_file_loses_no_write_that_comes_during_a_round(tmp_path, last):
    pair = Pair(tmp_path, last)
    run("fallocate", "--length=100M", pair.holder.file)
    expected = bytearray(100 * MIB)
    ended = threading.Event()

    def write():
        chance = random.Random(2)
        with pair.holder.file.open("r+b", buffering=0) as file:
            while not ended.wait(0.002):
                offset = chance.randrange(99 * MIB)
                expected[offset : offset + 5_000] = content = chance.randbytes(5_000)
                os.pwrite(file.fileno(), content, offset)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(3):
            pair.copy()
    finally:
        ended.set()
        writer.join()
    pair.copy()
    is_intact = pair.holder.file.read_bytes() == expected
    assert is_intact
    assert "unwritten" not in run("filefrag", "-v", pair.holder.file)
    pair.check_equal()
