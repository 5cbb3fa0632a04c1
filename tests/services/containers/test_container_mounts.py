"""What the real Podman does to folders and devices when it runs the command of a unit."""

import json
import os
import stat
import tempfile
from pathlib import Path

import pytest

from picluster.services.containers import container_mounts
from tests.podman import OWNER, own_podman

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list"),
]


@pytest.fixture(scope="module")
def podman():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as found:  # Podman wants short paths
        yield found


@pytest.fixture(scope="module")
def image(podman):
    return podman.image("VOLUME=/data/db")


def service(line, folders=(), **keys):
    """Each folder is a volume's path and what follows its name."""
    volumes = "".join(f'[volumes.v{at}]\nnodes = ["pi1"]\npath = "{path}"\n' for at, (path, _) in enumerate(folders))
    mounts = [f"v{at}{rest}" for at, (_, rest) in enumerate(folders)]
    keys = {"image": "app:1", "address": "web", "volumes": mounts, "command": ["sh", "-c", line], **keys}
    keys["options"] = [*keys.get("options", ()), "--rm"]  # the tests share a node, and must not share a layer
    return f"{volumes}[services.app]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())


def rights(path):
    return path.stat().st_uid, path.stat().st_gid, stat.S_IMODE(path.stat().st_mode)


def test_folders_of_the_owner_keep_their_rights_whatever_their_names(podman, image, tmp_path):
    folders = [tmp_path / name for name in ("TV Shows; touch run 'a' $HOME %n", "电影", "音乐", "empty")]
    for folder in folders:
        folder.mkdir(mode=0o700)
        os.chown(folder, 1000, 1001)
    for folder in folders[:3]:
        (folder / "name").write_text(f"{folder.name}\n")
    targets = (":/media:ro", ":/data", ":/music", ":/data/db")
    text = service("cat /media/name /data/name /music/name", tuple(zip(folders, targets, strict=True)))
    assert podman.start(text, image, ["/data/db"]).splitlines() == [folder.name for folder in folders[:3]]
    assert {rights(folder) for folder in folders} == {(1000, 1001, 0o700)}
    assert not any(folders[3].iterdir())


def test_a_new_volume_gets_the_files_and_the_owner_of_the_image(podman, image, tmp_path):
    data, other = tmp_path / "my data", tmp_path / "other"
    line = "echo start >>/data/db/starts; touch /not-in-the-image/file"
    text = service(line, ((data, ":/data"), (other, ":/not-in-the-image")), options=[f"--user={OWNER}"])
    for _ in range(2):
        podman.start(text, image, ["/data/db"])
    assert rights(data) == (OWNER, OWNER, 0o750)
    assert (data / "db/version").read_text() == "1"
    assert (data / "db/starts").read_text() == "start\nstart\n", "the volume that the image declares does not hide it"
    assert podman.run("podman", "volume", "list", "--quiet") == podman.run("podman", "ps", "--all", "--quiet") == ""


def test_a_single_file_of_a_volume_can_be_mounted_too(podman, image, tmp_path):
    (tmp_path / "app.db").write_text("rows\n")
    text = service("cat /app.db", ((tmp_path, ":/data"),), volumes=["v0:/data", f"{tmp_path}/app.db:/app.db"])
    assert podman.start(text, image) == "rows\n"


def test_the_mount_point_that_an_unnamed_volume_left_becomes_writable(podman, image, tmp_path):
    (tmp_path / "db").mkdir()
    tmp_path.chmod(0o755)
    podman.start(service("touch /data/db/new", ((tmp_path, ":/data"),), options=["--user", str(OWNER)]), image, ["/data/db"])
    assert {path.name for path in (tmp_path / "db").iterdir()} == {"new", "version"}


def test_a_declared_volume_that_the_inventory_lacks_outlasts_a_stop(podman, image, tmp_path, monkeypatch):
    monkeypatch.setattr(container_mounts, "LOCAL_DATA", str(tmp_path))
    line = "echo start >>/data/db/starts; wc -l </data/db/starts"
    assert [podman.start(service(line), image, ["/data/db"]) for _ in range(2)] == ["1\n", "2\n"]
    assert podman.start(service(line, options=["--tmpfs=/data/db/"]), image, ["/data/db"]) == "1\n"


def test_devices_have_the_names_that_the_inventory_gives(podman, image):
    with tempfile.TemporaryDirectory(dir="/dev") as by_id:
        links = [f"{by_id}/usb-Stick-if00", f"{by_id}/usb-Espressif,_Inc_40:4C:CA-if00"]
        for link in links:
            Path(link).symlink_to("../zero")
        line = "; ".join(f"head -c 3 {link} | wc -c" for link in links)
        assert podman.start(service(line, devices=links), image) == "3\n3\n"


def test_a_command_arrives_with_its_empty_words_and_its_lines(podman, image):
    text = service("", command=["sh", "-c", 'echo "$#"\n\techo "[$1]"', "-", ""])
    assert podman.start(text, image) == "1\n[]\n"


def test_folders_in_a_volume_are_created_and_stay_inside_it(podman, image, tmp_path):
    line = "echo film >/new/file; cat /all/new/file; ls -A /old"
    text = service(line, ((tmp_path, ":/all"),), volumes=["v0:/all", "v0/new:/new", "v0/a/old:/old:ro"])
    assert podman.start(text, image) == "film\n"
    assert (tmp_path / "a/old").is_dir()


@pytest.fixture
def places(tmp_path):
    """A volume, and an empty folder of root outside of it."""
    for name in ("volume", "outside"):
        (tmp_path / name).mkdir()
    return tmp_path / "volume", tmp_path / "outside"


@pytest.mark.parametrize("mount", ["v0/new:/data", "v0/new:/data:ro", "v0/new/deeper:/data", "{volume}/new:/data"])
def test_a_link_that_the_container_has_made_is_not_mounted(podman, image, places, mount):
    volume, outside = places
    podman.start(service(f"ln -s {outside} /all/new", ((volume, ":/all"),)), image)
    text = service("touch /data/written", ((volume, ":/all"),), volumes=["v0:/all", mount.format(volume=volume)])
    with pytest.raises(AssertionError, match=f"{volume}/new.* is not mounted, since its path has a symbolic link"):
        podman.start(text, image)
    assert not any(outside.iterdir())


def test_a_link_to_a_file_is_not_mounted(podman, image, places):
    volume, outside = places
    (outside / "key").write_text("private\n")
    (volume / "app.db").symlink_to(outside / "key")
    with pytest.raises(AssertionError, match="symbolic link"):
        podman.start(service("cat /app.db", ((volume, "/app.db:/app.db:ro"),)), image)


def test_the_files_of_the_image_are_not_copied_through_a_link(podman, image, places):
    volume, outside = places
    (volume / "db").symlink_to(outside)
    assert podman.start(service("echo runs", ((volume, ":/data"),)), image, ["/data/db"]) == "runs\n"
    assert (list(outside.iterdir()), outside.stat().st_uid) == ([], 0)


def test_a_folder_that_becomes_a_link_after_the_check_is_still_the_one_mounted(podman, image, places):
    volume, outside = places
    (volume / "new").mkdir()
    (volume / "new/name").write_text("inside\n")
    (outside / "name").write_text("outside\n")
    swap = f"mv {volume}/new {volume}/old && ln -s {outside} {volume}/new || exit"
    assert podman.start(service("cat /new/name", ((volume, "/new:/new"),)), image, before_podman=swap) == "inside\n"


def test_the_volume_itself_may_be_a_link_and_no_mount_is_left(podman, image, places):
    volume, outside = places
    (link := volume / "link").symlink_to(outside)
    text = service("cat /data/db/version", ((link, "/my app/data:/data"),))
    assert podman.start(text, image, ["/data/db"]) == "1"
    assert rights(outside / "my app/data") == (OWNER, OWNER, 0o750)
    assert not any((podman.script.root / "run/picluster-mounts/app").iterdir())


def test_a_disk_inside_a_mounted_folder_is_seen_and_stays_mounted(podman, places):
    podman.script.stand_in("reader", f"cat {podman.script.root}/run/picluster-mounts/app/1/disk/file")
    volume, _ = places
    settings = podman.script.write(
        "settings", json.dumps({"image": "id", "podman": "reader", "pinned": [f"{volume}/./media"]})
    )
    script = f"""set -e
        mount -t tmpfs volume {volume}; mount --make-shared {volume}; mkdir -p {volume}/media/disk
        mount -t tmpfs disk {volume}/media/disk; echo film >{volume}/media/disk/file
        {podman.script.runtime} start app <{settings}
        cat {volume}/media/disk/file"""
    assert podman.run("sh", "-c", script) == "film\nfilm\n"
