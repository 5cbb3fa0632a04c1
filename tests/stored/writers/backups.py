"""A repository of restic with three versions of a service, of which the second was made before a restore.

Since 0.5.0 the versions name the image that wrote them: the green one of `updates.py`, which has replaced the blue one.
"""

import os
import runpy
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

from release import MINOR, find, pick

from tests.backup.test_job import Desk

STORED = Path(__file__).parents[1]


def make_cheap_repository(place):
    """With `restic init`, each command of each test would spend half a second on the password."""
    runpy.run_path(str(STORED.parent / "support/restic_keys.py"))["make_repository"](place, "word")


def add_stamps(desk):
    root = Path("/srv/node")
    root.mkdir()
    member = f"0.{MINOR}.0/updated/var"
    subprocess.run(
        ["tar", "-xf", STORED / "fixtures/updates.tar.xz", "--strip-components=2", "-C", root, member], check=True
    )
    (root / "srv").symlink_to("/srv")
    stamps = find("DataStamps")(find("Node", "provision/remote/node")(str(root)), lambda _volume: "")
    name = "_dependencies" if MINOR >= 6 else "_node"
    setattr(desk.job, name, replace(getattr(desk.job, name), stamps=stamps))


desk = Desk(Path("/srv/desk"))
desk.service = replace(desk.service, name="notes")
make_cheap_repository(desk.place / "repository")
if MINOR >= 5:
    add_stamps(desk)
(desk.data / "folder").mkdir()
(desk.data / "folder").chmod(0o750)
(desk.data / "folder/link").symlink_to("../text")
for text in ("first", "replaced", "last"):
    (desk.data / "text").write_text(text)
    (desk.data / "text").chmod(0o640)
    os.chown(desk.data / "text", 1234, 1234)
    if text == "replaced":
        pick(desk.job, "back_up_before_restore keep")(desk.service)
    else:
        result = desk.job.back_up(desk.service)
        assert not result.failure, result
shutil.copytree(desk.place / "repository", "repository")
