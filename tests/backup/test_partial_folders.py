"""The archive of the controller's files may have a part of a mounted folder. That part never replaces the app's folder."""

import json
import shutil

import pytest

from picluster.backup.secrets import SecretMakers, prepare_backup_material
from picluster.controller.recovery.system.controller_files import unpack_controller_files
from picluster.core.system.files import create_file
from picluster.inventory.files import read_inventory
from picluster.provision.secrets import Secrets
from picluster.services.mounted_folders.local_folders import NOT_BROUGHT
from picluster.services.mounted_folders.system.source import SeedSource
from tests.apps.compose.test_apps import Desk

INNER_FILE = "./site/server.conf:/server.conf:ro"


def back_up(folder, mounts, files=("server.conf", "page")):
    compose = {"services": {"web": {"image": "reader:2", "volumes": mounts}}}
    desk = Desk(folder).keys('[backup]\nto = "pi3"\n').write({"news/compose.yml": json.dumps(compose)})
    desk.write({f"news/site/{name}": name for name in files})
    (secrets := folder / "home.secrets").mkdir(mode=0o700)
    makers = SecretMakers(lambda: "word", lambda _name: ("key", "public"), create_file, lambda content, _password: content)
    return prepare_backup_material(read_inventory(desk.path), desk.path, Secrets(secrets), makers).cluster


def list_brought_folders(path):
    seeds = (seed for service in read_inventory(path).services for seed in service.seeds)
    return [seed.source for seed in seeds if SeedSource(path.parent / seed.source, read_only=seed.read_only).pack()]


@pytest.mark.parametrize(
    "mounts",
    [["./site:/www:ro", INNER_FILE], ["./site:/www", INNER_FILE], ["./:/www:ro"], ["./site:/www:ro"], ["..:/www"]],
    ids=" ".join,
)
def test_a_new_computer_brings_no_part_of_a_folder(tmp_path, mounts):
    archive = back_up(tmp_path / "lost", mounts)
    assert list_brought_folders(tmp_path / "lost/home.toml") != []
    (tmp_path / "new").mkdir()
    (tmp_path / "new/stray.txt").touch()
    assert list_brought_folders(unpack_controller_files(archive, tmp_path / "new")) == []


def test_a_folder_that_the_archive_has_whole_is_brought(tmp_path):
    archive = back_up(tmp_path / "lost", ["./site:/www:ro", INNER_FILE], files=["server.conf"])
    (tmp_path / "new").mkdir()
    assert list_brought_folders(unpack_controller_files(archive, tmp_path / "new")) == ["news/site"]


def test_the_folder_of_a_clone_is_still_brought(tmp_path):
    archive = back_up(tmp_path / "lost", ["./site:/www:ro", INNER_FILE])
    shutil.copytree(tmp_path / "lost/news", tmp_path / "clone/news")
    assert list_brought_folders(unpack_controller_files(archive, tmp_path / "clone")) == ["news/site"]
    assert not (tmp_path / "clone/news/site" / NOT_BROUGHT).exists()
