"""Existing data on its way into a volume, with the real shell and tar."""

import os
import subprocess

import pytest

from picluster.apps.moves.system.old_data import OldMachine
from picluster.core.model.containers import Volume
from picluster.errors import PiclusterError, UseUnknownError
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.services.volume_data.incoming_data import DiscardIncoming, StageArchive
from picluster.services.volume_data.remote.kept import Swap, swap_in

pytestmark = pytest.mark.needs("root", "unshare")


def copied_volume(path):
    return Volume("data", str(path), ("pi1",), copy_s=10)


def unpack_command(path, number):
    return StageArchive(copied_volume(path), number, ()).command()


def on_node(volume, script, content=b""):
    """The volume is a mount point, as while it is open."""
    command = ["unshare", "--mount", "sh", "-c", f'mount --bind "$0" "$0" && {script}', volume]
    return subprocess.run(command, input=content, capture_output=True, timeout=60, check=False).returncode


def swap(volume, folder):
    swap_in(Node(), Swap(str(volume), False, [folder], ".replaced"))


@pytest.fixture
def old(tmp_path, monkeypatch):
    """Its Docker runs nothing."""
    (tmp_path / "docker").write_text("#!/bin/sh\n")
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    (tmp_path / "old app/my data").mkdir(parents=True, mode=0o700)
    (tmp_path / "old app/my data/rows").write_bytes(os.urandom(50_000))
    for path in ("my data", "my data/rows"):
        os.chown(tmp_path / "old app" / path, 999, 998)
    return OldMachine("the old machine", (), str(tmp_path / "old app"))


@pytest.fixture
def volume(tmp_path):
    (tmp_path / "volume/a/my data").mkdir(parents=True)
    (tmp_path / "volume/a/my data/first").write_text("start")
    return tmp_path / "volume"


def test_folders_arrive_with_their_owners_and_what_they_replace_is_kept(old, volume):
    found, missing = old.measure_paths(["./my data", "./none/at all"], ["app"])
    assert (found.size_bytes >= 50_000, missing) == (True, None)
    assert on_node(volume, unpack_command(volume, 0), b"".join(old.stream_archive(found.path))) == 0
    swap(volume, "a/my data")
    folder, file = (volume / "a/my data").stat(), (volume / "a/my data/rows").stat()
    assert (folder.st_uid, folder.st_mode & 0o777, file.st_gid, file.st_size) == (999, 0o700, 998, 50_000)
    assert (volume / ".replaced/a/my data/first").read_text() == "start"
    assert sorted(path.name for path in volume.iterdir()) == [".replaced", "a"]


def test_a_single_file_arrives_and_so_do_links_in_a_folder(old, volume, tmp_path):
    (tmp_path / "old app/my data/same").hardlink_to(tmp_path / "old app/my data/rows")
    (tmp_path / "old app/my data/link").symlink_to("./rows")
    for source, target in (("./my data", "b"), ("./my data/rows", "a/my data/first")):
        [found] = old.measure_paths([source], ["app"])
        assert on_node(volume, unpack_command(volume, 0), b"".join(old.stream_archive(found.path))) == 0
        swap(volume, target)
    assert ((volume / "b/same").stat().st_nlink, os.readlink(volume / "b/link")) == (2, "./rows")  # noqa: PTH115
    assert (volume / "a/my data/first").read_bytes() == (volume / "b/rows").read_bytes()
    assert (volume / ".replaced/a/my data/first").read_text() == "start"


def test_a_cut_archive_a_closed_volume_and_a_link_change_nothing(old, volume, tmp_path):
    whole = b"".join(old.stream_archive("./my data"))
    assert on_node(volume, unpack_command(volume, 0), whole[:20_000]) != 0
    assert subprocess.run(["sh", "-c", unpack_command(volume, 1)], input=whole, check=False).returncode != 0
    (volume / "link").symlink_to(tmp_path / "old app")
    with pytest.raises(Failure, match="is a symbolic link"):
        swap(volume, "link/my data")
    assert on_node(volume, DiscardIncoming(copied_volume(volume)).command()) == 0
    assert sorted(path.name for path in volume.iterdir()) == ["a", "link"]
    assert (tmp_path / "old app/my data/rows").exists()


def test_a_folder_that_cannot_be_read_is_an_error(old, tmp_path):
    with pytest.raises(PiclusterError, match="could not be read completely"):
        list(old.stream_archive("./gone"))
    with pytest.raises(PiclusterError, match="cannot be read"):
        OldMachine("the old machine", (), str(tmp_path / "gone")).measure_paths(["."], ["app"])


def test_a_path_may_begin_at_the_home_of_the_old_machine(old, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    [found] = old.measure_paths(["~/old app/my data"], ["app"])
    assert found.path == str(tmp_path / "old app/my data")


DENIED = "echo permission denied >&2; exit 1"


@pytest.mark.parametrize(
    ("as_user", "as_root", "error", "words"),
    [
        ("true", DENIED, None, ""),
        ("echo 1a2b", DENIED, PiclusterError, "still running"),
        (DENIED, "true", None, ""),
        (DENIED, "echo 1a2b", PiclusterError, "still running"),
        (DENIED, DENIED, UseUnknownError, "permission denied"),
    ],
)
def test_only_an_answer_of_docker_shows_that_the_app_is_stopped(old, tmp_path, as_user, as_root, error, words):
    programs = {"docker": f'if [ "$ROOT" ]; then {as_root}; else {as_user}; fi', "sudo": 'shift; ROOT=1 exec "$@"'}
    for name, script in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    assert old.measure_paths(["./my data"], [])[0]
    if error is None:
        assert old.measure_paths(["./my data"], ["app"])[0]
        return
    with pytest.raises(error, match=words):
        old.measure_paths(["./my data"], ["app"])


def test_a_volume_that_docker_mounts_from_elsewhere_is_refused(old, tmp_path):
    (tmp_path / "opts.json").write_text('{"MountType":"none","MountDevice":"/mnt/ssd"}')
    with pytest.raises(PiclusterError, match="_data on the old machine holds data only while a container is running"):
        old.measure_paths([f"{tmp_path}/_data"], ["app"])
