"""The file of a copy is begun anew only if nothing at all is left in it."""

import pytest

from picluster.volumes.system.file_systems.mounts import _is_lost


@pytest.mark.parametrize(
    ("offset", "content"), [(0, b""), (0, bytes(300_000)), (65_600, b"btrfs"), (50_000_000, b"a photo")]
)
def test_any_byte_keeps_the_file(tmp_path, offset, content):
    file = tmp_path / "diary.btrfs"
    assert _is_lost(file)
    with file.open("wb") as image:
        image.seek(offset)
        image.write(content)
        image.truncate(2 * image.tell())
    assert _is_lost(file) is not any(content)
