"""The layer of a container, with the real Podman and overlays. `tests/machines/layers` compares with Docker."""

import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from picluster.apps.moves.commands.layer_transfer import COPY_INTO_LAYER
from picluster.inventory.images.known_images import find_known_image
from picluster.runtime.layer_places import DISPOSABLE
from picluster.services.files.system.container_side import LAYER_OPTION
from picluster.services.layers.places import STORED_TARGET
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
options = ["--env-file={place}/secrets", {options}]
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

    def run(self, line, mode="a", mounts="", options=""):
        """Starts the container, which runs the line and ends."""
        place = self.podman.place
        (place / "do").write_text(f'for name in $(/busybox --list); do alias "$name=/busybox $name"; done\n{line}\n')
        sections = SECTIONS.format(place=place, mode=mode, mounts=mounts, options=options, target=STORED_TARGET)
        return self.podman.start(sections, self.image)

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


def test_the_units_of_0_9_and_of_today_share_the_layer(app):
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
    paths = ("/data/db", "/app/one.cache")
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


def test_the_temporary_directories_are_in_the_layer_and_are_no_mounts(app):
    folders = "/run /var/run /tmp /var/tmp"
    app.run(f"mkdir -p {folders}")
    app.run(f"for path in {folders}; do mkdir $path/app; echo $path >$path/app/note; mkfifo $path/app/pipe; done")
    assert app.run(f"for path in {folders}; do test -p $path/app/pipe; cat $path/app/note; done").split() == folders.split()
    assert len(list(app.layers.glob("current/files/**/app/note"))) == 4
    points = {line.split()[1] for line in app.run("cat /proc/mounts").splitlines()}
    assert {point for point in points if point.startswith(tuple(folders.split()))} <= {"/run/.containerenv", "/run/secrets"}


def test_podman_mounts_a_tmpfs_for_an_init_system(app):
    app.run("mkdir -p /sbin /tmp; printf '#!/busybox sh\\n/busybox cat /proc/mounts' >/sbin/init; chmod +x /sbin/init")
    (app.layers / "current/key").unlink()
    (app.layers / "current/key").symlink_to(f"any {app.image} any")
    rows = map(str.split, app.run(":", options='"--entrypoint=/sbin/init"').splitlines())
    assert {"tmp", "run"} <= {row[1][1:] for row in rows if row[2] == "tmpfs"}


def test_the_cache_of_nginx_proxy_manager_keeps_its_owner(app):
    paths = find_known_image("jc21/nginx-proxy-manager").disposable
    app.podman.script.write(f"{DISPOSABLE[1:]}/app", "\n".join(paths))
    start = """mkdir -p /var/lib/nginx/cache/public /var/cache/nginx/proxy_temp; chmod -R 777 /var/cache/nginx
        [ $(stat -c %u /var/lib/nginx) = 7 ] || chown -R 7 /var/lib/nginx
        stat -c %u /var/lib/nginx/cache/public; stat -c %a /var/cache/nginx/proxy_temp"""
    assert [app.run(start).split() for _ in range(2)] == [["7", "777"]] * 2


def test_a_missing_working_directory_is_created(app):
    for expected in ("1", "11"):
        assert app.run("pwd; printf 1 >>note; cat note", options='"--workdir=/new/place"').split() == [
            "/new/place",
            expected,
        ]


def test_it_is_created_without_a_layer_too(app):
    sections = '[services.bare]\nimage = "app:1"\nrun = "everywhere"\ncommand = ["pwd"]\noptions = ["--workdir=/new"]\n'
    assert app.podman.start(sections, app.image) == "/new\n"


def test_cp_can_tell_the_layer_from_the_disposable_directories(app):
    app.podman.script.write(f"{DISPOSABLE[1:]}/app", "/data/db\n")
    rows = [line.split() for line in app.run("cat /proc/mounts").splitlines()]
    assert [row[1] for row in rows if LAYER_OPTION in row[3].split(",")] == ["/"]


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
