"""A folder's mark counts only on the file system on which the folder was."""

import pytest

from picluster.volumes.rules.admission import StartVerdict, admit
from picluster.volumes.rules.data_marks import Folder, FolderNeed
from picluster.volumes.rules.uncopied_folders import build_folder_need, build_folder_source


@pytest.mark.parametrize(
    ("was_on", "is_on", "verdict"),
    [
        ("/mnt", "/mnt", StartVerdict.START),
        ("", "/mnt", StartVerdict.START),
        ("/mnt", "/", StartVerdict.WAIT),
        ("/", "/mnt", StartVerdict.ASK),
    ],
)
def test_a_marked_folder_on_another_disk_does_not_start(was_on, is_on, verdict):
    folder = Folder("id", mount=is_on, is_filled=True)
    need = FolderNeed("id", was_on)
    source = build_folder_source("pi1", "/mnt/data", folder, need)
    assert admit(None, build_folder_need("pi1", folder, need), [source]).verdict is verdict
