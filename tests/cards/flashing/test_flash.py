"""Cards are made from an image, or an error says why not; what is not wholly right boots nothing."""

from __future__ import annotations

import threading
from functools import partial
from pathlib import Path

import pytest

from picluster.cards.first_boot_kind import detect_mechanism
from picluster.cards.flashing.card_progress import CardState, RateMeter, Stage
from picluster.cards.flashing.card_writer import HEAD_BYTES, CardJob
from picluster.cards.flashing.flash import Interrupted, flash_image
from picluster.cards.flashing.stream import BLOCK
from picluster.cards.system.block_devices import BlockDevice, scan_disks
from picluster.cards.system.fat import BootFat
from picluster.errors import ImageError
from tests.cards.flashing.stage import OFFSET, CardboardCard, FileSource, card_of, files_of, make, sha256, watched
from tests.images_made import BOOKWORM, TRIXIE, Mtools, file_system_errors, make_image
from tests.loops import MISSING as NO_LOOPS
from tests.loops import loop_device, small_file_system

BOOT_SIZE = 34 << 20
pytestmark = [pytest.mark.scenario, pytest.mark.needs("mcopy", "mkfs.fat", "mke2fs")]


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Not a whole number of blocks, so that the last one is different."""
    return make_image(tmp_path_factory.mktemp("image") / "card.img", TRIXIE, boot_size=BOOT_SIZE, root_size=(6 << 20) + 512)


def is_bootable(card: Path) -> bool:
    return card.read_bytes()[:HEAD_BYTES].rstrip(b"\0") != b""


def test_a_card_is_the_image_and_what_makes_it_the_nodes(image: Path, tmp_path: Path) -> None:
    card = CardboardCard(tmp_path / "sdb")
    [outcome] = make(FileSource(image, image.stat().st_size, sha256(image)), [(card_of("pi1"), card)])
    assert (outcome.ok, outcome.node, card.finished, card.closed) == (True, "pi1", True, True)
    boot = Mtools(card.path, OFFSET)
    wanted = files_of(card_of("pi1"), image)
    assert {name: boot.read(name) for name in wanted} == wanted
    assert boot.read("kernel8.img") == TRIXIE["kernel8.img"]
    assert file_system_errors(card.path, OFFSET, BOOT_SIZE) == ""
    made, original = card.path.read_bytes(), image.read_bytes()
    assert made[:OFFSET] == original[:OFFSET]
    assert made[OFFSET + BOOT_SIZE :] == original[OFFSET + BOOT_SIZE :]


def test_bookworm_is_told_by_its_own_way(tmp_path: Path) -> None:
    card = CardboardCard(tmp_path / "sdb")
    image = make_image(tmp_path / "bookworm.img", BOOKWORM, first=4 << 20)
    [outcome] = make(FileSource(image), [(card_of("pi1"), card)])
    assert outcome.ok
    assert b"systemd.run=" in (BootFat(card.path, 4 << 20).read("cmdline.txt") or b"")


def test_the_partition_table_goes_first_and_comes_last(image: Path, tmp_path: Path) -> None:
    card = CardboardCard(tmp_path / "sdb")
    card.path.write_bytes(b"an older system" * 100_000)
    make(FileSource(image), [(card_of("pi1"), card)])
    assert card.written[0] == (0, HEAD_BYTES)
    assert card.written[1] == (HEAD_BYTES, BLOCK - HEAD_BYTES)
    assert card.written[-1] == (0, HEAD_BYTES)
    assert all(offset >= HEAD_BYTES for offset, _ in card.written[1:-1])


def test_many_cards_are_made_of_one_decompression(image: Path, tmp_path: Path) -> None:
    source = FileSource(image)
    cards = [(card_of(f"pi{number}"), CardboardCard(tmp_path / f"sd{number}")) for number in range(3)]
    outcomes = make(source, cards)
    assert [(outcome.node, outcome.ok) for outcome in outcomes] == [(f"pi{number}", True) for number in range(3)]
    assert source.opened == 1
    for card, cardboard in cards:
        assert BootFat(cardboard.path, OFFSET).read("user-data") == files_of(card, image)["user-data"]


# ── what goes wrong with one card ───────────────────────────────────────────────────────────────────────────────────────


def test_a_card_that_fails_half_way_fails_alone(image: Path, tmp_path: Path) -> None:
    good, bad = CardboardCard(tmp_path / "good"), CardboardCard(tmp_path / "bad", breaks_at=30 << 20)
    first, second = make(FileSource(image), [(card_of("pi1"), bad), (card_of("pi2"), good)])
    assert "Input/output error" in str(first.failure)
    assert (first.touched, bad.finished, bad.closed) == (True, False, True)
    assert not is_bootable(bad.path)
    assert second.ok
    assert is_bootable(good.path)


def test_a_card_that_is_too_small_is_not_touched(image: Path, tmp_path: Path) -> None:
    card = CardboardCard(tmp_path / "sdb", size=32_000_000)
    card.path.write_bytes(b"an older system")
    [outcome] = make(FileSource(image, image.stat().st_size), [(card_of("pi1"), card)])
    assert "is too small: card.img needs 50.3 MB, but the card holds 32.0 MB. Nothing was written" in str(outcome.failure)
    assert not outcome.touched
    assert card.path.read_bytes() == b"an older system"


def test_a_card_on_which_the_image_just_fits_is_made(image, tmp_path):
    size = image.stat().st_size
    just, less = CardboardCard(tmp_path / "just", size=size), CardboardCard(tmp_path / "less", size=size - 512)
    first, second = make(FileSource(image, size), [(card_of("pi1"), just), (card_of("pi2"), less)])
    assert (first.ok, second.ok, second.touched) == (True, False, False)


@pytest.mark.parametrize("place", [HEAD_BYTES, 20_000_001, 49_000_000])
def test_a_card_that_reads_back_another_byte(image: Path, tmp_path: Path, place: int) -> None:
    card = CardboardCard(tmp_path / "sdb", flips_at=place)
    [outcome] = make(FileSource(image), [(card_of("pi1"), card)])
    assert f"returned different data than was written, at {place // BLOCK * BLOCK / 1_000_000:.0f} MB" in str(
        outcome.failure
    )
    assert not is_bootable(card.path)
    assert not card.finished


def test_a_card_that_gets_its_partition_table_wrong(image: Path, tmp_path: Path) -> None:
    card = CardboardCard(tmp_path / "sdb", flips_at=510)
    [outcome] = make(FileSource(image), [(card_of("pi1"), card)])
    assert "a different partition table" in str(outcome.failure)
    assert not card.finished


def test_a_card_that_does_not_keep_its_boot_files(image: Path, tmp_path: Path) -> None:
    card = CardboardCard(tmp_path / "sdb", loses=b"instance-id: picluster-one")
    [outcome] = make(FileSource(image), [(card_of("pi1"), card)])
    assert "differ from those written" in str(outcome.failure)
    assert "meta-data differs at line" in str(outcome.failure)
    assert not is_bootable(card.path)


@pytest.mark.parametrize("gets_files", [False, True], ids=["before its boot files", "before its partition table"])
def test_nothing_is_written_to_another_card_that_was_put_in(image, tmp_path, gets_files):
    """The first call of `sync` follows the wiped beginning, the second the image, the third the boot files."""
    card = CardboardCard(tmp_path / "sdb", changes_at_sync=3 if gets_files else 2)
    [outcome] = make(FileSource(image), [(card_of("pi1"), card)])
    assert "was changed while it was written" in str(outcome.failure)
    assert not is_bootable(card.path)
    with card.path.open("rb") as written, image.open("rb") as original:
        written.seek(HEAD_BYTES)
        original.seek(HEAD_BYTES)
        assert (written.read() == original.read()) is not gets_files


def test_all_that_is_written_is_on_the_card_before_it_is_read_back(image, tmp_path):
    """The boot files are written by the card's name, so they are no `write` here."""
    card = CardboardCard(tmp_path / "sdb")
    make(FileSource(image), [(card_of("pi1"), card)])
    wiped, image_written, files, head = ["write", "sync"], ["write", "sync", "read"], ["sync"], ["write", "sync", "read"]
    assert card.called == [*wiped, *image_written, *files, *head]


# ── what goes wrong with the image ──────────────────────────────────────────────────────────────────────────────────────


def test_what_is_no_image_touches_no_card(tmp_path: Path) -> None:
    (tmp_path / "song.mp3").write_bytes(b"ID3" * 1_000_000)
    card = CardboardCard(tmp_path / "sdb")
    [outcome] = make(FileSource(tmp_path / "song.mp3"), [(card_of("pi1"), card)])
    assert "no partition table" in str(outcome.failure)
    assert not outcome.touched
    assert not card.written


def test_an_image_that_is_another_one_than_its_publisher_says(image: Path, tmp_path: Path) -> None:
    for source, words in (
        (FileSource(image, sha256="0" * 64), "SHA-256 mismatch"),
        (FileSource(image, image.stat().st_size + 512), "ends after"),
    ):
        card = CardboardCard(tmp_path / "sdb")
        [outcome] = make(source, [(card_of("pi1"), card)])
        assert words in str(outcome.failure)
        assert not is_bootable(card.path)


def test_an_image_that_is_damaged_within(image: Path, tmp_path: Path) -> None:
    def damaged(offset: int) -> None:
        if offset > 40 << 20:
            raise ImageError("card.img.xz is damaged; fetch it anew")

    cards = [(card_of(f"pi{number}"), CardboardCard(tmp_path / f"sd{number}")) for number in range(2)]
    outcomes = make(FileSource(image, before_read=damaged), cards)
    assert [str(outcome.failure) for outcome in outcomes] == ["card.img.xz is damaged; fetch it anew"] * 2
    assert not any(is_bootable(cardboard.path) for _, cardboard in cards)


def test_an_image_that_nobody_knows_how_to_customise(tmp_path: Path) -> None:
    image = make_image(tmp_path / "other.img", {"config.txt": b""})
    card = CardboardCard(tmp_path / "sdb")
    [outcome] = make(FileSource(image), [(card_of("pi1"), card)])
    assert "cannot tell from this image's boot partition" in str(outcome.failure)
    assert not is_bootable(card.path)


def test_a_bug_is_no_outcome(image: Path, tmp_path: Path) -> None:
    def bug(_: int) -> None:
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        make(FileSource(image, before_read=bug), [(card_of("pi1"), CardboardCard(tmp_path / "sdb"))])


# ── meanwhile ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_what_is_told_meanwhile(image: Path, tmp_path: Path) -> None:
    told, watch = watched()
    size = image.stat().st_size
    make(FileSource(image, size), [(card_of("pi1"), CardboardCard(tmp_path / "sdb"))], watch)
    stages = [standing.stage for standing in told]
    assert stages == sorted(stages, key=list(Stage).index)
    assert (told[-1].stage, told[-1].done, told[-1].total, told[-1].percent) == (Stage.DONE, 2 * size, 2 * size, 100)


def test_what_follows_the_image_in_its_last_sector_is_empty(image, tmp_path):
    """The image ends after 512 bytes of a sector, in memory that other blocks were in before."""
    card = CardboardCard(tmp_path / "sdb", sector=4096)
    [outcome] = make(FileSource(image), [(card_of("pi1"), card)])
    assert outcome.ok
    made = card.path.read_bytes()
    assert len(made) == image.stat().st_size + 4096 - 512
    assert made[image.stat().st_size :] == bytes(4096 - 512)


def test_ctrl_c_ends_after_the_block_at_hand(image: Path, tmp_path: Path) -> None:
    card = CardboardCard(tmp_path / "sdb")
    going = threading.Event()

    def slow(offset: int) -> None:
        if offset > 20 << 20:
            going.set()
            going.wait()

    def press(_: object) -> None:
        if going.is_set():
            raise KeyboardInterrupt

    with pytest.raises(Interrupted) as caught:
        make(FileSource(image, before_read=slow), [(card_of("pi1"), card)], press)
    [outcome] = caught.value.outcomes
    assert (outcome.node, str(outcome.failure), outcome.touched) == ("pi1", "interrupted", True)
    assert card.closed
    assert not is_bootable(card.path)


def test_a_rate_is_that_of_the_last_seconds() -> None:
    pace = RateMeter()
    rates = [pace.add_sample(now_s, done) for now_s, done in [(0.0, 0), (5.0, 50), (10.0, 100), (20.0, 100), (30.0, 300)]]
    assert rates == [0.0, 10.0, 10.0, 0.0, 20.0]
    assert CardState("pi1", Stage.WRITING, 100, 300, 20.0).left_s == 10.0
    assert CardState("pi1", Stage.WRITING, 100, None, 20.0).left_s is None
    assert CardState("pi1", Stage.WRITING, 100, 300, 0.0).left_s is None
    assert [CardState("pi1", Stage.WRITING, done, 300).percent for done in (0, 2, 3, 299, 300, 400)] == [
        0,
        0,
        1,
        99,
        100,
        100,
    ]
    assert CardState("pi1", Stage.WRITING, 100, None).percent is None


# ── on real devices ─────────────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.skipif(bool(NO_LOOPS), reason=f"needs {NO_LOOPS}")
def test_two_devices_of_which_one_holds_less_than_it_says(image: Path, tmp_path: Path) -> None:
    """The kernel's own errors: behind one of them the file system is full after 20 MB."""
    find = partial(scan_disks, loops=True)
    with (
        small_file_system(tmp_path / "small", 20 << 20) as small,
        loop_device(small / "fake.img") as fake,
        loop_device(tmp_path / "card.img") as card,
    ):
        found = {disk.path: disk for disk in find()}
        jobs = [
            CardJob(card_of(node), partial(BlockDevice, found[str(path)], find))
            for node, path in {"pi1": fake, "pi2": card}.items()
        ]
        first, second = flash_image(FileSource(image, image.stat().st_size), jobs, BootFat, detect_mechanism, lambda _: None)
        assert "no space left" in str(first.failure)
        assert first.touched
        assert second.failure is None
        wanted = files_of(card_of("pi2"), image)
        assert {name: Mtools(card, OFFSET).read(name) for name in wanted} == wanted
        for path, bootable in ((fake, False), (card, True)):
            with path.open("rb") as device:
                assert bool(device.read(HEAD_BYTES).strip(b"\0")) is bootable
