"""One file or folder comes back from a real repository, and nothing else changes."""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from picluster.backup.commands.restore import RestoreOptions, run
from picluster.backup.restoring import RestorePlan
from picluster.backup.single_path import VolumePath, locate_path, survey_path
from picluster.backup.system.path_swap import swap_in_path
from picluster.core.console.parser import parse_options
from picluster.core.model.backup import RESTORING_MARKER
from picluster.errors import BackupError
from picluster.inventory.files import read_inventory
from picluster.provision.remote.node import Node
from picluster.services.volume_data.remote import kept
from tests.backup.test_job import Desk
from tests.support.restic_keys import make_repository

HOME = """[cluster]
name = "home"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[apps.wiki]
compose = "compose.yml"
address = "192.0.2.8"
nodes = ["pi1", "pi2"]
"""
COMPOSE = """services:
  web: {image: "wiki:1", ports: ["80:80"], volumes: ["pages:/data", "cache:/data/cache", "files:/files"]}
  job: {image: "job:1", volumes: ["jobs:/data", "files:/files"]}
volumes: {pages: {}, cache: {}, jobs: {}, files: {}}
"""


@pytest.fixture(scope="module")
def inventory(tmp_path_factory):
    folder = tmp_path_factory.mktemp("home")
    (folder / "compose.yml").write_text(COMPOSE)
    (folder / "home.toml").write_text(HOME)
    return read_inventory(folder / "home.toml")


@pytest.mark.parametrize(
    ("name", "path", "inside"),
    [
        ("wiki/web", "/data/a.txt", "/pages/a.txt"),
        ("wiki/web", "/data/", "/pages"),
        ("wiki/web", "/data/cache/a", "/cache/a"),
        ("wiki/job", "/data/x/../a", "/jobs/a"),
        ("wiki", "/files/a", "/files/a"),
    ],
)
def test_a_path_is_named_as_its_container_sees_it(inventory, name, path, inside):
    assert locate_path(inventory, name, path).inside == inside


@pytest.mark.parametrize(
    ("name", "path", "problem"),
    [
        ("wiki", "/data/a", "Choose one of wiki/"),
        ("wiki/web", "/data/../etc/passwd", "/etc/passwd is not in a volume of wiki/web. Use a path in /data"),
        ("wiki", "/srv/wiki/pages/a", "not in a volume"),
        ("wika", "/data/a", "there is no service wika"),
    ],
)
def test_a_path_that_names_no_one_place_is_refused(inventory, name, path, problem):
    with pytest.raises(BackupError, match=problem):
        locate_path(inventory, name, path)


@pytest.mark.parametrize("words", [["notes.txt"], [""], ["/data/a", "--to", "/srv/a"], ["--discard-current", "/data/a"]])
def test_a_bad_path_never_becomes_a_restore_of_everything(words):
    with pytest.raises(BackupError, match=r"absolute path|apply only to all"):
        run(parse_options(RestoreOptions, ["wiki", *words], "picluster restore"))


@pytest.mark.parametrize(
    ("path", "outcome"),
    [
        ("/pg", 2),
        ("/travel-journal", 1),
        ("/missing", None),
        ("/pg/base/1", "part of a database"),
        ("/pg/base", "part of a database"),
        ("/state", "part of a database"),
        ("/state-wal", "part of a database"),
        ("/link", "symbolic link"),
        ("/link/passwd", "symbolic link"),
    ],
)
def test_what_a_listing_allows(inventory, path, outcome):
    kinds = dict.fromkeys(("pg/PG_VERSION", "pg/base/1", "state", "state-wal", "travel-journal"), "file")
    kinds |= {"pg": "dir", "pg/base": "dir", "link": "symlink"}
    entries = [{"struct_type": "snapshot"}, *({"path": f"/old/files/{name}", "type": kind} for name, kind in kinds.items())]
    place = locate_path(inventory, "wiki", f"/files{path}")
    if isinstance(outcome, str):
        with pytest.raises(BackupError, match=outcome):
            survey_path(place, "/old", entries)
    else:
        stored = survey_path(place, "/old", entries)
        assert (stored and stored.files) == outcome


def list_names(folder):
    return sorted(path.name for path in folder.iterdir())


class Home(Desk):
    def __init__(self, place):
        make_repository(place / "repository", "word")
        super().__init__(place)
        [self.volume] = self.service.volumes
        (self.data / "pages/old").mkdir(parents=True)
        (self.data / "pages/old").chmod(0o750)
        for name in ("pages/a [1]", "pages/b", "pages/old/c", "pages/old/d"):
            (self.data / name).write_text("backed up")
        with closing(sqlite3.connect(self.data / "pages/index")) as database:
            database.execute("create table pages (name)")
        assert self.job.back_up(self.service).failure == ""
        [self.version] = self.job.list_versions([self.service])

    def restore_path(self, inside):
        place = VolumePath(self.service, f"/data{inside}", self.volume, inside)
        stored = self.restoring.survey_path(self.version, self.volume.path, place)
        self.restoring.fetch(RestorePlan(self.version, {}, targets={self.volume.path + inside: self.volume}))
        return swap_in_path(place, stored, Path(self.files.choose_download_directory(self.volume) + self.volume.path))


@pytest.mark.slow
@pytest.mark.needs("restic")
def test_only_the_path_comes_back_and_only_it_would_be_put_back(tmp_path):
    home = Home(tmp_path)
    pages = home.data / "pages"
    for name in ("a [1]", "b"):
        (pages / name).write_text("current")
    shutil.rmtree(pages / "old")
    aside = Path(home.restore_path("/pages/a [1]"))
    assert [path.read_text() for path in (pages / "a [1]", pages / "b", aside / "pages/a [1]")] == [
        "backed up",
        "current",
        "current",
    ]
    assert home.restore_path("/pages/old/c") == ""
    assert (list_names(pages / "old"), (pages / "old").stat().st_mode & 0o777) == (["c"], 0o750)
    volume = kept.VolumePlace("home", str(home.data), False, ["/pages"])
    assert [piece.folders for piece in kept._find_kept_folders(Node(), volume)] == [["/pages/a [1]"]]
    aside = Path(home.restore_path("/pages/old"))
    assert (list_names(pages / "old"), list_names(aside / "pages/old")) == (["c", "d"], ["c"])
    assert not home.files.has_unfinished_restore(home.volume)


@pytest.mark.slow
@pytest.mark.needs("restic")
def test_a_refusal_changes_nothing(tmp_path):
    home = Home(tmp_path)
    outside = (home.data / "pages/old").rename(tmp_path / "outside")
    (outside / "c").write_text("outside")
    (home.data / "pages/old").symlink_to(outside)
    (home.data / "pages/b").unlink()
    (home.data / "pages/b").mkdir()
    before = home.content()
    for path, problem in (("old/c", "symbolic link"), ("b", "a file in this backup"), ("index", "part of a database")):
        with pytest.raises(BackupError, match=problem):
            home.restore_path(f"/pages/{path}")
    assert (home.content(), (outside / "c").read_text()) == (before, "outside")


def test_the_data_beside_an_interrupted_swap_is_not_taken_for_half_a_restore(tmp_path):
    desk = Desk(tmp_path)
    [volume] = desk.service.volumes
    (desk.data / RESTORING_MARKER).write_text("swap")
    assert (desk.files.has_unfinished_restore(volume), desk.files.is_half_restored(volume)) == (True, False)
    desk.files.mark_restoring([volume])
    assert desk.files.is_half_restored(volume)
