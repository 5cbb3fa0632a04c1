"""An image file appears when it is finished, is closed to others, and takes no more of the disk than there is in it."""

from __future__ import annotations

from pathlib import Path

import pytest

from picluster.cards.system.image_file import HOLE_BYTES, ImageFile
from picluster.errors import ImageError

MIB = 1 << 20


def test_it_appears_when_it_is_finished_and_only_its_owner_reads_it(tmp_path: Path) -> None:
    place = tmp_path / "pi1.img"
    file = ImageFile(place)
    file.write(0, memoryview(b"secret"))
    assert not place.exists()
    assert file.path.stat().st_mode & 0o077 == 0
    file.sync()
    file.require_same_card()
    file.finish()
    file.close()
    assert [path.name for path in tmp_path.iterdir()] == ["pi1.img"]
    assert (place.read_bytes(), place.stat().st_mode & 0o777) == (b"secret", 0o600)


def test_nothing_is_left_of_one_that_was_given_up_and_what_was_there_stays(tmp_path: Path) -> None:
    place = tmp_path / "pi1.img"
    place.write_bytes(b"the one before")
    file = ImageFile(place)
    file.write(0, memoryview(b"half"))
    file.close()
    assert [path.name for path in tmp_path.iterdir()] == ["pi1.img"]
    assert place.read_bytes() == b"the one before"


def test_zeros_take_no_room_and_are_there(tmp_path: Path) -> None:
    content = bytearray(16 * MIB)
    for start in (0, 5 * HOLE_BYTES + 7, 6 * HOLE_BYTES, 15 * MIB + 3):
        content[start : start + 5] = b"bytes"
    file = ImageFile(tmp_path / "pi1.img")
    for offset in range(0, len(content), 4 * MIB):
        file.write(offset, memoryview(content)[offset : offset + 4 * MIB])
    into = memoryview(bytearray(4 * MIB))
    file.read(12 * MIB, into)
    assert bytes(into) == content[12 * MIB :]
    file.finish()
    file.close()
    made = tmp_path / "pi1.img"
    assert made.read_bytes() == content
    assert made.stat().st_blocks * 512 <= 5 * HOLE_BYTES


def test_where_none_can_be_made(tmp_path: Path) -> None:
    with pytest.raises(ImageError, match=r"pi1.img cannot be created: No such file"):
        ImageFile(tmp_path / "nowhere" / "pi1.img")


@pytest.mark.parametrize("place", ["/dev/null", "{here}"])
def test_what_is_no_file_is_not_replaced(tmp_path: Path, place: str) -> None:
    with pytest.raises(ImageError, match="is not a file"):
        ImageFile(Path(place.format(here=tmp_path)))


def test_a_name_that_a_directory_took_meanwhile(tmp_path: Path) -> None:
    file = ImageFile(tmp_path / "pi1.img")
    (tmp_path / "pi1.img").mkdir()
    with pytest.raises(ImageError, match="cannot be finished"):
        file.finish()
    file.close()
    assert [path.name for path in tmp_path.iterdir()] == ["pi1.img"]


def test_its_end(tmp_path: Path) -> None:
    file = ImageFile(tmp_path / "pi1.img")
    file.write(0, memoryview(b"x" * 100))
    with pytest.raises(ImageError, match="ended unexpectedly, at 100 bytes"):
        file.read(50, memoryview(bytearray(512)))
    file.close()
