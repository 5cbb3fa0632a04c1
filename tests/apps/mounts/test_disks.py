"""Only the owner's answer or a lack of room takes a folder out of the copies and backups."""

import json
import subprocess
import sys
import tomllib

import pytest

from picluster.apps.commands import add_app, disk_choice
from picluster.apps.mounts.disks import PathSize
from picluster.apps.moves.commands import add_apps
from picluster.apps.recipes.commands.keep_choice import FreeBytes
from picluster.cli.main import main
from picluster.provision.nodes.requests import Reply
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk
from tests.apps.mounts.home import Home

GB = 10**9
NAMES = ("media", "movies", "tvshows", "downloads", "nas", "config", "papers")


@pytest.fixture
def desk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    return Desk(tmp_path).write({"home.toml": HOME})


def write_app(desk, folder, *mounts):
    web = {"image": "a", "ports": [80], "volumes": mounts}
    desk.write({f"{folder}/compose.yml": json.dumps({"services": {"web": web}})})


def read_shares(desk):
    return [path for app in tomllib.loads(desk.path.read_text())["apps"].values() for path in app.get("shares", ())]


def answer_with(monkeypatch, *answers):
    """Return the list that gets the questions about disks."""
    questions = []

    def ask(question, **_):
        questions.append(question)
        return answers[len(questions) - 1]

    for module in (add_app, add_apps):
        monkeypatch.setattr(module, "has_keyboard", lambda: True)
    monkeypatch.setattr(disk_choice, "ask_at_terminal", ask)
    monkeypatch.setattr(add_apps, "ask_at_terminal", lambda *_, **__: "all")
    return questions


def test_no_name_makes_a_share(desk):
    write_app(desk, "news", *(f"{top}/{name}:{top}/{name}" for name in NAMES for top in ("/mnt/ssd", "/media")))
    assert main(["services", "add", "./news", "--yes"]) == 0
    assert read_shares(desk) == []


@pytest.mark.parametrize("name", ["films", "postgres"])
@pytest.mark.parametrize(
    ("free_gb", "size_gb", "stays"), [(500, 200, False), (20, 18, True), (0, 50, False), (0, 200, True)]
)
def test_whatever_fits_is_copied(tmp_path, monkeypatch, name, free_gb, size_gb, stays):
    monkeypatch.setattr(disk_choice, "measure_free_bytes", lambda *_: {"pi1": free_gb * GB} if free_gb else {})
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    home = Home(tmp_path, player=f"/mnt/usb/{name}:/{name} /mnt/usb/settings:/settings")
    home.measures = {
        f"/mnt/usb/{name}": PathSize(False, size_gb * GB, size_gb * GB),
        "/mnt/usb/settings": PathSize(False, 9, 9),
    }
    assert home.add("player").service("player").container.shares == (f"/mnt/usb/{name}",) * stays
    assert (f"neither copies nor backs up what it writes to /mnt/usb/{name}" in home.plan("player")) is stays


def test_the_room_is_for_all_apps_together(tmp_path, monkeypatch):
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    home = Home(tmp_path, large="/data/a:/a", small="/data/b:/b")
    home.measures = {"/data/a": PathSize(False, 70 * GB, 70 * GB), "/data/b": PathSize(False, 40 * GB, 40 * GB)}
    home.add("large", "small")
    assert (home.sources("large"), home.sources("small")) == ({"/a": "/data/a"}, {"/b": "/srv/small/data/b"})


def test_each_disk_and_large_folder_is_asked_for_once(desk, monkeypatch, capsys):
    write_app(desk, "stacks/films", "/mnt/disk/movies:/movies", "/mnt/ssd/settings:/settings", "./library:/library")
    write_app(desk, "stacks/series", "/mnt/disk/tvshows:/tv", "./data:/data")
    with desk.write({"stacks/films/library/all": ""}).folder.joinpath("stacks/films/library/all").open("wb") as file:
        file.truncate(20 * GB)
    questions = answer_with(monkeypatch, "", "what?", "leave", "c")
    assert main(["services", "add", "./stacks"]) == 0
    assert [
        question.partition(": copy")[0].removeprefix(desk.folder.as_posix()) for question in dict.fromkeys(questions)
    ] == [
        "/stacks/films/library (20.0 GB)",
        "/mnt/disk with movies, tvshows (size unknown)",
        "/mnt/ssd/settings (size unknown)",
    ]
    assert read_shares(desk) == ["/mnt/disk/movies", "/mnt/disk/tvshows"]
    assert "but picluster neither copies nor backs up what it writes to /mnt/disk/tvshows" in capsys.readouterr().out


def test_a_disk_that_is_left_lacks_the_folders_that_were_copied(desk, monkeypatch, capsys):
    write_app(desk, "notes", "/mnt/disk/notes:/data")
    write_app(desk, "saver", "/mnt/disk:/source:ro")
    assert main(["services", "add", "./notes", "--yes"]) == 0
    answer_with(monkeypatch, "leave")
    assert main(["services", "add", "./saver", "--set=address=192.168.1.61", "--set=nodes=pi1,pi2"]) == 0
    assert read_shares(desk) == ["/mnt/disk"]
    assert "New data from notes goes to a volume" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("mount", "is_plain"),
    [
        *((mount, False) for mount in ("/mnt/nas/a:/a", "/data:/a:rshared", "/var/lib:/a", "/etc/ssl/private:/a", "/:/a")),
        *((mount, True) for mount in ("/mnt/nas/a:/a:ro", "/:/a:ro,rslave", "/etc/localtime:/a", "/lib/modules:/a")),
        ("../settings:/a:ro", True),
    ],
)
def test_an_app_that_writes_unprotected_data_gets_no_plain_tick(desk, capsys, mount, is_plain):
    write_app(desk, "news", mount)
    assert main(["services", "add", "./news", "--yes", f"--set=shares={'/mnt/nas' * ('nas' in mount)}"]) == 0
    [verdict] = (line for line in capsys.readouterr().out.splitlines() if line.startswith("✓"))
    assert (", but " not in verdict) is is_plain


@pytest.mark.skipif(sys.platform != "linux", reason="nodes have the df of GNU")
def test_the_free_space_is_read_from_df():
    done = subprocess.run(["sh", "-c", FreeBytes().command()], capture_output=True, text=True, check=True)
    assert FreeBytes().read(Reply(0, lines=tuple(done.stdout.splitlines()))) > 0
