"""An image file for one node: the same again, another node's, and what differs on one that is not as it should be."""

from __future__ import annotations

from pathlib import Path

import pytest

from picluster.cards.card import BootFile, Card
from picluster.cards.first_boot_kind import detect_mechanism
from picluster.cards.flashing.boot_partition import customise_boot_partition, describe_boot_differences, verify_boot_files
from picluster.cards.flashing.card_writer import CardJob
from picluster.cards.flashing.flash import flash_image
from picluster.cards.system.fat import BootFat
from picluster.cards.system.image_file import ImageFile
from picluster.errors import ImageError
from tests.cards.flashing.stage import OFFSET, FileSource, card_of, files_of, sha256
from tests.images_made import BOOKWORM, TRIXIE, Mtools, file_system_errors, make_image

pytestmark = [pytest.mark.slow, pytest.mark.needs("mcopy", "mkfs.fat", "mke2fs")]
BOOT_SIZE = 34 << 20


@pytest.fixture(params=[TRIXIE, BOOKWORM], ids=["trixie", "bookworm"])
def image(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    return make_image(tmp_path / "original.img", request.param, boot_size=BOOT_SIZE, root_size=4 << 20)


def prepare(image: Path, output: Path, card: Card) -> Path:
    [outcome] = flash_image(
        FileSource(image), [CardJob(card, lambda: ImageFile(output), check=False)], BootFat, detect_mechanism, lambda _: None
    )
    assert outcome.failure is None
    return output


def test_the_original_stays_and_the_copy_is_the_nodes(image: Path, tmp_path: Path) -> None:
    before = sha256(image)
    made = prepare(image, tmp_path / "pi1.img", card_of("pi1"))
    assert sha256(image) == before
    assert made.stat().st_mode & 0o777 == 0o600
    wanted = files_of(card_of("pi1"), image)
    assert {name: Mtools(made, OFFSET).read(name) for name in wanted} == wanted
    assert file_system_errors(made, OFFSET, BOOT_SIZE) == ""
    assert made.read_bytes()[OFFSET + BOOT_SIZE :] == image.read_bytes()[OFFSET + BOOT_SIZE :]


def test_twice_is_as_once_to_the_byte(image: Path, tmp_path: Path) -> None:
    once = prepare(image, tmp_path / "once.img", card_of("pi1"))
    twice = prepare(once, tmp_path / "twice.img", card_of("pi1"))
    assert twice.read_bytes() == once.read_bytes()


def test_another_nodes_replaces_it_wholly(image: Path, tmp_path: Path) -> None:
    first = prepare(image, tmp_path / "pi1.img", card_of("pi1"))
    second = prepare(first, tmp_path / "pi2.img", card_of("pi2"))
    fresh = files_of(card_of("pi2"), image)
    boot = Mtools(second, OFFSET)
    assert {name: boot.read(name) for name in fresh} == fresh
    assert not any(b"pi1" in (boot.read(name) or b"") for name in boot.names())


def test_a_card_is_verified_whatever_its_instance_is(image: Path, tmp_path: Path) -> None:
    boot = BootFat(prepare(image, tmp_path / "pi1.img", card_of("pi1", instance="of-another-day")), OFFSET)
    assert verify_boot_files(boot, card_of("pi1"), detect_mechanism) == []
    assert verify_boot_files(boot, card_of("pi2"), detect_mechanism) != []


def test_what_differs_is_said_but_no_secret(image: Path) -> None:
    boot = BootFat(image, OFFSET)
    customise_boot_partition(boot, card_of("pi1"), detect_mechanism)
    wanted = [
        BootFile("one", b"a\nb\nc\n"),
        BootFile("two", b"key: 1\n", secret=True),
        BootFile("three", b""),
        BootFile("four", b"a\nb"),
    ]
    for name, content in {"one": b"a\nX\nc\n", "two": b"key: 2\n", "four": b"a\n"}.items():
        boot.write(name, content)
    assert describe_boot_differences(boot, wanted) == [
        "one differs at line 2: expected “b”, found “X”",
        "two differs at line 1",
        "three is missing",
        "four differs at line 2: expected “b”, found nothing",
    ]


def test_what_is_no_card_cannot_be_verified(tmp_path: Path) -> None:
    image = make_image(tmp_path / "other.img", {"config.txt": b""}, boot_size=BOOT_SIZE, root_size=4 << 20)
    with pytest.raises(ImageError, match="cannot tell from this image's boot partition"):
        verify_boot_files(BootFat(image, OFFSET), card_of("pi1"), detect_mechanism)
