"""The files that a Compose file names below `secrets` and `configs`."""

import pytest

from picluster.inventory.files import read_inventory
from picluster.services.install.service_files import read_service_files
from tests.apps.compose.test_apps import Desk


def write_app(folder, kind, content):
    """The file is outside the inventory's folder, from where it has to be copied."""
    (folder / "key").write_bytes(content)
    text = f"services: {{web: {{image: a, {kind}: [key]}}}}\n{kind}: {{key: {{file: ../../key}}}}"
    return Desk(folder / "home").write({"news/compose.yml": text})


@pytest.mark.parametrize(
    ("kind", "content"), [("secrets", b"0\x82\0\4\xfa"), ("secrets", b"k\0\x17\x42"), ("configs", b"\x89PNG\r\n")]
)
def test_a_binary_file_reaches_the_nodes_unchanged(tmp_path, kind, content):
    desk = write_app(tmp_path, kind, content)
    brought = read_service_files(read_inventory(desk.path), desk.path, None)
    assert [*brought.secrets.values(), *(file.content for file in brought.files.values())] == [content]
    assert desk.warnings() == ""


@pytest.mark.parametrize(("length", "cause"), [(0, "key is empty"), (70_000, "key is not a readable file of at most 64 kB")])
def test_a_secret_that_is_left_out_is_named_with_the_cause(tmp_path, length, cause):
    assert cause in write_app(tmp_path, "secrets", b"a" * length).warnings()
