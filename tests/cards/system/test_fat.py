"""The boot partition, judged by mtools and fsck."""

import pytest

from picluster.cards.system.fat import BootFat
from picluster.errors import ImageError
from tests.images_made import Mtools, file_system_errors, run

pytestmark = pytest.mark.needs("mcopy", "mkfs.fat")
OFFSET = 1 << 20
SIZES = {"32": 34 << 20, "16": 4 << 20}


@pytest.fixture(params=SIZES)
def image(request, tmp_path):
    path = tmp_path / "card.img"
    with path.open("wb") as file:
        file.truncate(OFFSET + SIZES[request.param])
    fat = ["-F", request.param, "-n", "BOOTFS", "-s", "1", f"--offset={OFFSET // 512}"]
    run("mkfs.fat", *fat, str(path), str(SIZES[request.param] // 1024))
    return path


def errors(image):
    return file_system_errors(image, OFFSET, image.stat().st_size - OFFSET)


def test_it_reads_what_mtools_wrote(image):
    files = {"cmdline.txt": b"a\n", "empty": b"", "bcm2711-rpi-4-b-with-a-long-name.dtb": bytes(range(256)) * 9}
    run("mmd", "-i", f"{image}@@{OFFSET}", "::/current")
    for name, content in {**files, "current/cmdline.txt": b"nested", "deleted-long-name": b"x"}.items():
        run("mcopy", "-i", f"{image}@@{OFFSET}", "-", f"::/{name}", content=content)
    run("mdel", "-i", f"{image}@@{OFFSET}", "::/deleted-long-name")
    ours = BootFat(image, OFFSET)
    assert {name: ours.read(name) for name in files} == files
    assert ours.read("current/cmdline.txt") == b"nested"
    assert [ours.read(name) for name in ("deleted-long-name", "missing/cmdline.txt", "bootfs")] == [None] * 3


def test_mtools_reads_what_it_wrote_also_when_the_folder_grows(image):
    ours, theirs = BootFat(image, OFFSET), Mtools(image, OFFSET)
    files = {"ssh": b"", "thirteen-char": b"1" * 512, **{f"network-config-{n}.yaml": b"%d" % n * 700 for n in range(11)}}
    for name, content in files.items():
        ours.write(name, content)
    assert errors(image) == ""
    assert theirs.names() == set(files)
    assert {name: theirs.read(name) for name in files} == files


@pytest.mark.parametrize("content", [b"", b"short", b"long" * 1000], ids=len)
def test_a_replaced_file_keeps_its_name_and_leaves_nothing_behind(image, content):
    theirs = Mtools(image, OFFSET)
    for name in ("cmdline.txt", "user-data"):
        theirs.write(name, b"former secret " * 100)
        BootFat(image, OFFSET).write(name, content)
        assert theirs.read(name) == content
    assert (errors(image), theirs.names()) == ("", {"cmdline.txt", "user-data"})
    assert b"former secret" not in image.read_bytes()


def test_a_full_or_missing_partition_is_told(image):
    with pytest.raises(ImageError, match="is full"):
        BootFat(image, OFFSET).write("large", bytes(image.stat().st_size))
    assert errors(image) == ""
    with pytest.raises(ImageError, match="has no valid boot partition"):
        BootFat(image, 0).read("cmdline.txt")


def test_free_clusters_are_used_again_and_the_rest_of_the_image_stays(image):
    size = image.stat().st_size - OFFSET
    with image.open("ab") as file:
        file.write(b"the root file system")
    for content in (b"x" * 1_500_000, b"y", b"z" * 2_000_000, b"w" * 1_500_000):
        BootFat(image, OFFSET).write("user-data", content)
        assert Mtools(image, OFFSET).read("user-data") == content
    assert file_system_errors(image, OFFSET, size) == ""
    assert image.read_bytes()[OFFSET + size :] == b"the root file system"


def test_writing_the_same_changes_no_byte(image):
    Mtools(image, OFFSET).write("user-data", b"hostname: pi1\n")
    before = image.read_bytes()
    BootFat(image, OFFSET).write("user-data", b"hostname: pi1\n")
    assert image.read_bytes() == before


def test_files_are_written_into_folders_that_exist(image):
    run("mmd", "-i", f"{image}@@{OFFSET}", "::/current")
    BootFat(image, OFFSET).write("current/cmdline.txt", b"root=LABEL=writable\n")
    assert Mtools(image, OFFSET).read("current/cmdline.txt") == b"root=LABEL=writable\n"
    with pytest.raises(ImageError, match="the folder of nowhere/at-all is missing"):
        BootFat(image, OFFSET).write("nowhere/at-all", b"")
    with pytest.raises(ImageError, match="No such file"):
        BootFat(image.with_name("gone.img"), OFFSET).read("user-data")
