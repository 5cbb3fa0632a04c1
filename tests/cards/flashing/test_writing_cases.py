"""An unfinished card does not boot: the order of writing, on a card in memory with an image of a few sectors."""

import hashlib
import io
import struct
from dataclasses import dataclass
from types import SimpleNamespace

import pytest

from picluster.cards.card import BootFile
from picluster.cards.first_boot_kind import detect_mechanism
from picluster.cards.flashing.boot_partition import describe_boot_differences, verify_boot_files
from picluster.cards.flashing.card_progress import CardState, Gauge, Progress, RateMeter, Stage
from picluster.cards.flashing.card_writer import CardJob
from picluster.cards.flashing.flash import flash_image
from picluster.cards.flashing.stream import BLOCK, BlockPool, fill_block
from picluster.errors import ImageError
from tests.cards.flashing.stage import card_of
from tests.images_made import TRIXIE

TABLE = bytes(446) + struct.pack("<4xB3xII", 0x0C, 1, 2) + bytes(48) + b"\x55\xaa"
IMAGE = TABLE + b"data" * 256
STEPS = "wipe sync write sync read confirm settings sync confirm table sync read finish close"


@dataclass
class MemoryCard:
    size: int | None = None
    flips_at: int = -1
    is_swapped: bool = False
    loses_settings: bool = False
    path, sector = "the card", 512

    def __post_init__(self):
        self.content, self.files, self.steps = bytearray(b"?" * 512), dict(TRIXIE), []
        self.partition = SimpleNamespace(read=self.files.get, write=self._write_file)

    def _note(self, step):
        if self.steps[-1:] != [step]:
            self.steps.append(step)

    def _write_file(self, path, content):
        self._note("settings")
        if not self.loses_settings:
            self.files[path] = content

    def write(self, offset, data):
        self._note("write" if offset else "table" if any(data) else "wipe")
        self.content[offset : offset + len(data)] = data

    def read(self, offset, into):
        self._note("read")
        into[:] = self.content[offset : offset + len(into)]
        if 0 <= self.flips_at - offset < len(into):
            into[self.flips_at - offset] ^= 1

    def require_same_card(self):
        self._note("confirm")
        if self.is_swapped:
            raise ImageError("another card")

    def sync(self):
        self._note("sync")

    def finish(self):
        self._note("finish")

    def close(self):
        self._note("close")


def written(card, image=IMAGE, size=None, sha256=None, **options):
    """The outcome, and the last progress."""
    source, states = SimpleNamespace(name="card.img", size=size, sha256=sha256, open=lambda: io.BytesIO(image)), []
    [outcome] = flash_image(
        source,
        [CardJob(card_of("pi1"), lambda: card, **options)],
        lambda *_: card.partition,
        detect_mechanism,
        states.extend,
    )
    return outcome, states[-1]


@pytest.mark.parametrize(
    ("more", "options", "steps", "passes"),
    [(0, {}, STEPS, 2), (BLOCK, {}, STEPS, 2), (0, {"check": False}, STEPS.replace("read ", "", 1), 1)],
    ids=["one block", "two blocks", "not read back"],
)
def test_the_partition_table_comes_last(more, options, steps, passes):
    image = IMAGE + b"x" * more
    card = MemoryCard(size=len(image))
    outcome, state = written(card, image, len(image), hashlib.sha256(image).hexdigest().upper(), **options)
    assert (outcome.ok, card.steps, card.content == image) == (True, steps.split(), True)
    assert (state.stage, state.done, state.total) == (Stage.DONE, passes * len(image), passes * len(image))
    assert verify_boot_files(card.partition, card_of("pi1", "another"), detect_mechanism) == []
    assert verify_boot_files(card.partition, card_of("pi2"), detect_mechanism)


@pytest.mark.parametrize(
    ("fault", "source", "why", "steps_done"),
    [
        ({"size": len(IMAGE) - 1}, {"size": len(IMAGE)}, "too small", 0),
        ({}, {"image": bytes(2_048)}, "no partition table", 0),
        ({}, {"size": len(IMAGE) + 1}, "ends after", 3),
        ({}, {"sha256": "0" * 64}, "SHA-256 mismatch", 3),
        ({"flips_at": 512}, {}, "different data", 5),
        ({"flips_at": len(IMAGE) - 1}, {}, "different data", 5),
        ({"is_swapped": True}, {}, "another card", 6),
        ({"loses_settings": True}, {}, "boot files on the card differ", 8),
        ({"flips_at": 0}, {}, "different partition table", 12),
    ],
)
def test_where_a_fault_stops_the_writing(fault, source, why, steps_done):
    card = MemoryCard(**fault)
    outcome, state = written(card, **source)
    assert why in str(outcome.failure)
    assert card.steps == [*STEPS.split()[:steps_done], "close"]
    assert (outcome.ok, outcome.touched, state.stage) == (False, steps_done > 0, Stage.FAILED)


@pytest.mark.parametrize(("users", "releases", "free"), [(0, 0, 1), (1, 1, 1), (2, 1, 0), (2, 2, 1)])
def test_a_block_is_reused_when_all_cards_have_written_it(users, releases, free):
    blocks = BlockPool(1)
    block = blocks.acquire(lambda: False)
    block.set_user_count(users)
    for _ in range(releases):
        block.release()
    assert blocks.free.qsize() == free


@pytest.mark.parametrize(("length", "sector", "zeros"), [(512, 512, 0), (513, 512, 511), (1, 4_096, 4_095)])
def test_the_last_sector_has_nothing_of_an_earlier_block(length, sector, zeros):
    block = BlockPool(1).acquire(lambda: False)
    fill_block(block, io.BytesIO(b"?" * 9_000), 0)
    fill_block(block, io.BytesIO(b"x" * length), 0)
    assert bytes(block.padded_content(sector)) == b"x" * length + bytes(zeros)


@pytest.mark.parametrize(
    ("found", "secret", "lines"),
    [
        (b"a\nb", False, []),
        (None, False, ["file is missing"]),
        (b"\x1bc\nb", False, ["file differs at line 1: expected “a”, found “c”"]),
        (b"a", False, ["file differs at line 2: expected “b”, found nothing"]),
        (b"a\nc", True, ["file differs at line 2"]),
    ],
)
def test_a_difference_is_shown_unless_it_is_secret(found, secret, lines):
    assert (
        describe_boot_differences(SimpleNamespace(read=lambda _: found), [BootFile("file", b"a\nb", secret=secret)]) == lines
    )


@pytest.mark.parametrize(
    ("done", "total", "rate", "percent", "left_s"),
    [
        (50, 200, 10, 25, 15),
        (50, 200, 1, 25, 150),
        (50, 200, 0, 25, None),
        (50, None, 10, None, None),
        (300, 200, 10, 100, 0),
    ],
)
def test_the_share_that_is_done_and_the_time_that_is_left(done, total, rate, percent, left_s):
    state = CardState("pi1", Stage.WRITING, done, total, rate)
    assert (state.percent, state.left_s) == (percent, left_s)


@pytest.mark.parametrize(
    ("done", "rate"), [({1: 50}, 0), ({1: 50, 21: 90}, 2), ({1: 0, 2: 90, 11: 100}, 10), ({1: 0, 2: 90, 12: 100}, 1)]
)
def test_the_rate_is_that_of_the_last_ten_seconds(done, rate):
    pace = RateMeter()
    assert [pace.add_sample(*sample) for sample in done.items()][-1] == rate


@pytest.mark.parametrize(
    ("doing", "done", "expected"),
    [
        ("loading", 60, (5, 2, 8)),
        ("loading", 50, (0, 2, None)),
        ("loading", 0, (0, 0, None)),
        ("checking", 60, (0, 0, None)),
    ],
)
def test_the_rate_of_a_download_begins_anew_with_each_step(doing, done, expected):
    times_s = [7]
    gauge = Gauge(lambda: times_s[-1])
    gauge.update(Progress("card.img", "loading", 50, 100))
    times_s.append(9)
    gauge.update(Progress("card.img", doing, done, 100))
    assert (gauge.rate, gauge.took_s, gauge.left_s) == expected
