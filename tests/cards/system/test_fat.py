"""Files come and go on the boot partition of an image, and its file system stays sound."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from picluster.cards.system.fat import BootFat
from picluster.errors import ImageError
from tests.images_made import TRIXIE, file_system_errors, make_image, run

pytestmark = pytest.mark.needs("mcopy", "mkfs.fat", "mke2fs")

OFFSET, SIZE = 8 << 20, 40 << 20


@pytest.fixture
def image(tmp_path: Path) -> Path:
    return make_image(tmp_path / "card.img", TRIXIE)


def test_what_is_written_is_there_and_everything_else_stays(image: Path) -> None:
    boot = BootFat(image, OFFSET)
    before = image.read_bytes()[OFFSET + SIZE :]
    boot.write("user-data", b"#cloud-config\nhostname: pi1\n")
    boot.write("network-config", bytes(range(256)) * 40)
    boot.write("ssh", b"")
    assert boot.read("user-data") == b"#cloud-config\nhostname: pi1\n"
    assert boot.read("network-config") == bytes(range(256)) * 40
    assert boot.read("ssh") == b""
    assert boot.read("kernel8.img") == TRIXIE["kernel8.img"]
    assert boot.names() == {*TRIXIE, "ssh"}
    assert file_system_errors(image, OFFSET, SIZE) == ""
    assert image.read_bytes()[OFFSET + SIZE :] == before


def test_long_and_short_and_long_again(image: Path) -> None:
    """Clusters come free, and are used again."""
    boot = BootFat(image, OFFSET)
    for content in (b"x" * 3_000_000, b"y", b"z" * 5_000_000):
        boot.write("user-data", content)
        assert boot.read("user-data") == content
    assert file_system_errors(image, OFFSET, SIZE) == ""


def test_writing_the_same_changes_no_byte(image: Path) -> None:
    boot = BootFat(image, OFFSET)
    boot.write("user-data", b"hostname: pi1\n")
    before = image.read_bytes()
    boot.write("user-data", b"hostname: pi1\n")
    assert image.read_bytes() == before


def test_files_in_directories(image: Path) -> None:
    run("mmd", "-i", f"{image}@@{OFFSET}", "::/current")
    boot = BootFat(image, OFFSET)
    boot.write("current/cmdline.txt", b"root=LABEL=writable\n")
    assert boot.read("current/cmdline.txt") == b"root=LABEL=writable\n"
    assert "current/" in boot.names()


def test_what_is_not_there(image: Path) -> None:
    boot = BootFat(image, OFFSET)
    assert boot.read("userconf.txt") is None
    assert boot.read("nowhere/at-all") is None
    with pytest.raises(ImageError, match="Bad target"):
        boot.write("nowhere/at-all", b"")


def test_a_full_partition_is_an_error_and_no_shorter_file(image: Path) -> None:
    with pytest.raises(ImageError, match="is full"):
        BootFat(image, OFFSET).write("user-data", bytes(SIZE))


def test_without_mtools_it_says_what_to_install(image: Path) -> None:
    program = (
        f"from pathlib import Path; from picluster.cards.system.fat import BootFat; BootFat(Path({str(image)!r}), 0).names()"
    )
    environment = {"PATH": str(image.parent)}
    done = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=False)
    assert "ImageError: mtools is missing, which writes boot partitions; run: apt install mtools" in done.stderr


@pytest.mark.parametrize(("name", "offset", "words"), [("card.img", 4096, "no valid boot"), ("gone.img", 0, "No such file")])
def test_where_there_is_no_fat(image: Path, name: str, offset: int, words: str) -> None:
    boot = BootFat(image.with_name(name), offset)
    with pytest.raises(ImageError, match=words):
        boot.read("user-data")
    with pytest.raises(ImageError, match=words):
        boot.names()
