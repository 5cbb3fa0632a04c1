"""Volumes of one name on file servers, in two apps."""

import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from picluster.inventory.survival import describe_survival_of_all
from tests.apps.compose.test_apps import Desk

COMPOSE = "services: {web: {image: a, ports: [80], volumes: ['data:/data']}}\nvolumes: {data: {driver_opts: {%s}}}"
NEWS = "type: nfs, o: addr=192.168.1.5, device: ':/news'"
PHOTOS = '[apps.photos]\ncompose = "photos"\naddress = "192.168.1.61"\n'


def write_apps(folder, options):
    return Desk(folder).write({"news/compose.yml": COMPOSE % NEWS, "photos/compose.yml": COMPOSE % options}).keys(PHOTOS)


def list_places(desk):
    return [desk.mounts(name)["/data"] for name in ("news-web", "photos-web")]


@pytest.mark.parametrize(
    "options", [NEWS.replace("news", "photos"), NEWS.replace("1.5", "1.6"), "type: cifs, device: //nas/news"]
)
def test_different_exports_keep_their_place_with_a_warning_whose_fix_works(tmp_path, options):
    desk = write_apps(tmp_path, options)
    assert list_places(desk) == ["/mnt/data", "/mnt/data"]
    assert 'Add "/mnt/picluster/photos/data" to its shares' in desk.warnings()
    assert "where news expects another share" in describe_survival_of_all(read_inventory(desk.path))[-1]
    desk.keys(PHOTOS + 'shares = ["/mnt/picluster/photos/data"]')
    assert list_places(desk) == ["/mnt/data", "/mnt/picluster/photos/data"]
    assert desk.warnings() == ""


@pytest.mark.parametrize("options", [NEWS, "type: nfs4, device: '192.168.1.5:/news/'"])
def test_one_export_has_one_place(tmp_path, options):
    desk = write_apps(tmp_path, options)
    assert (list_places(desk), desk.warnings()) == (["/mnt/data", "/mnt/data"], "")


def test_add_gives_the_second_export_a_place_of_its_own(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    desk = write_apps(tmp_path, NEWS.replace("news", "photos")).keys("")
    assert (
        main(
            [
                "services",
                "add",
                "photos",
                "--yes",
                "--set",
                "address=192.168.1.61",
                "--set",
                "nodes=pi1,pi2",
                "--set",
                "keep=10 s",
            ]
        )
        == 0
    )
    assert "Mount 192.168.1.5:/photos at /mnt/picluster/photos/data" in capsys.readouterr().out
    assert list_places(desk) == ["/mnt/data", "/mnt/picluster/photos/data"]
