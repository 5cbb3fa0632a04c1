"""The layer of a container, with the real Podman and overlays. `tests/machines/layers` compares with Docker."""

import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from picluster.apps.moves.layers.requests import COPY_INTO_LAYER
from picluster.services.files.system.container_side import LAYER_OPTION
from picluster.services.layers.places import DISPOSABLE, STORED_TARGET, TEMPORARY_PATHS
from tests.podman import OWNER, own_podman

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list"),
]
SECTIONS = """
[volumes.data]
nodes = ["pi1"]
path = "{place}/volume"
[services.app]
image = "app:1"
run = "everywhere"
command = ["sh", "-e", "/do"]
environment = {{ MODE = "{mode}" }}
options = ["--env-file={place}/secrets"]
volumes = ["{place}/do:/do:ro", "data/_layers/app:{target}", {mounts}]
"""


class App:
    def __init__(self, podman):
        self.podman = podman
        self.image = podman.image()
        self.volume = podman.place / "volume"
        self.layers = self.volume / "_layers/app"
        (podman.place / "secrets").write_text("A=1\nB=2\n")
        podman.script.stand_in("logger", 'echo "$*" >&2')

    def run(self, line, mode="a", mounts=""):
        """Starts the container, which runs the line and ends."""
        place = self.podman.place
        (place / "do").write_text(f'for name in $(/busybox --list); do alias "$name=/busybox $name"; done\n{line}\n')
        return self.podman.start(SECTIONS.format(place=place, mode=mode, mounts=mounts, target=STORED_TARGET), self.image)

    def list_layers(self):
        return sorted(path.name.partition("-")[0] for path in self.layers.iterdir())


@pytest.fixture
def app():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        yield App(podman)


def test_changes_outlast_the_container_and_leave_no_mount(app):
    app.run("echo mine >/note; mv /data/db /data/new; chown 7:8 /note; rmdir /media")
    assert app.run("cat /note /data/new/version; stat -c %u:%g /note; ls /data; test ! -e /media") == "mine\n17:8\nnew\n"
    assert str(app.volume) not in Path("/proc/self/mountinfo").read_text()
    assert app.layers.stat().st_mode & 0o077 == 0


def test_the_units_of_0_8_and_of_today_share_the_layer(app):
    for expected in ("1", "11", "111"):
        app.podman.has_released_units = not app.podman.has_released_units
        assert app.run("printf 1 >>/note; cat /note", mounts='"data/photos:/data"') == expected
    assert app.list_layers() == ["current"]


def test_other_settings_get_an_empty_layer_and_the_last_one_comes_back(app):
    def start(mode):
        return app.run(f"cat /note 2>/dev/null || :; echo {mode} >/note", mode).strip()

    assert [start(mode) for mode in "abab"] == ["", "", "a", "b"]
    assert [start(mode) for mode in "ca"] == ["", ""]
    assert app.list_layers() == ["current", "old"]
    (app.podman.place / "secrets").write_text("B=2\nA=1\n")
    assert start("a") == "a"
    (app.podman.place / "secrets").write_text("B=2\nA=3\n")
    assert start("a") == ""


def test_a_layer_of_another_architecture_is_never_used_and_outlasts_updates(app):
    app.run("echo mine >/note")
    (app.layers / "current/key").unlink()
    (app.layers / "current/key").symlink_to(f"s390x {'0' * 64} any")
    assert "set aside" in app.run("test ! -e /note")
    for mode in "bc":
        app.run(":", mode)
    assert [file.read_text() for file in app.layers.glob("other-*/files/note")] == ["mine\n"]


def test_excluded_directories_are_not_in_the_volume(app):
    write = "for path in {}; do mkdir -p $path; ls $path; echo 1 >$path/big; done"
    paths = (*TEMPORARY_PATHS, "/data/db", "/app/one.cache")
    app.run(f"{write.format(' '.join(paths))}; chown 7 /app/one.cache; echo 1 >/app/two.cache")
    app.podman.script.write(f"{DISPOSABLE[1:]}/app", "/data/db\n/app/*.cache\n/missing\n")
    for _ in range(2):
        assert app.run(f"{write.format(' '.join(paths))}; stat -c %u /app/one.cache /data/db") == f"version\n7\n{OWNER}\n"
        assert list(app.volume.rglob("big")) == []
    assert (app.layers / "current/files/app/two.cache").exists()


def test_a_known_directory_is_left_out_from_the_first_start(app):
    app.podman.script.write(f"{DISPOSABLE[1:]}/app", "/var/log/app/\n")
    assert app.run("mkdir -p /var/log/app; echo 1 >/var/log/app/big; ls /var/log/app") == "big\n"
    assert list(app.volume.rglob("big")) == []


def test_cp_can_tell_the_layer_from_the_temporary_directories(app):
    rows = [line.split() for line in app.run("cat /proc/mounts").splitlines()]
    assert [row[1] for row in rows if LAYER_OPTION.decode() in row[3].split(",")] == ["/"]


def test_no_link_leads_out_of_the_container(app):
    (outside := app.podman.place / "outside/inner").mkdir(parents=True)
    (outside / "letter").write_text("dear")
    app.podman.script.write(f"{DISPOSABLE[1:]}/app", "/cache\n/app/*\n")
    app.run(f"ln -s {outside} /cache; ln -s {outside.parent} /app")
    app.run("test ! -e /cache/letter; test ! -e /app/inner")
    shutil.rmtree(app.layers / "current/files")
    (app.layers / "current/files").symlink_to(outside)
    with pytest.raises(AssertionError, match="hook"):
        app.run("rm /letter")
    assert [path.name for path in outside.iterdir()] == ["letter"]


def test_a_new_mount_gets_what_the_container_had_there(app):
    app.run("echo photo >/data/photo; rm /data/db/version")
    assert app.run("find /data | sort; stat -c %u /data", mounts='"data/photos:/data"').split()[-4:] == [
        *("/data", "/data/db", "/data/photo", str(OWNER))
    ]
    assert (app.volume / "photos/photo").read_text() == "photo\n"


def test_the_folder_around_a_database_takes_over_from_the_layer_and_returns_to_it_for_an_export(app):
    mounts = '"data/_databases/app/data--db:/data/db"'
    app.run("echo log >/data/db/notes.db-wal")
    assert app.run("ls /data/db; echo new >/data/db/upload", mounts=mounts).split()[-2:] == ["notes.db-wal", "version"]
    assert list(app.layers.rglob("*-wal")) == []
    app.run("rm /data/db/notes.db-wal", "other settings", mounts)
    assert (app.layers / "current/files/data").stat().st_uid == OWNER

    command = ["unshare", "--mount", "sh", "-ec", COPY_INTO_LAYER, "-", "_databases/app/data--db"]
    subprocess.run([*command, "_layers/app/current/files/data/db"], cwd=app.volume, check=True)
    assert sorted(path.name for path in (app.layers / "current/files/data/db").iterdir()) == ["upload", "version"]
    (outside := app.podman.place / "outside/db").mkdir(parents=True)
    (app.layers / "current/files/link").symlink_to(outside.parent)
    assert subprocess.run([*command, "_layers/app/current/files/link/db"], cwd=app.volume, check=False).returncode
    assert list(outside.iterdir()) == []
