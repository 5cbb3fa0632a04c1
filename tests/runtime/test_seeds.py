"""The owner's files, from the controller's archive to the folder in a volume."""

import os
import shutil
from random import Random

import pytest

from picluster.errors import PiclusterError
from picluster.runtime.system.mounts import seeds
from picluster.services.install.seed_archives import pack_seed_archive

NAMES = ("a", "b", "inner/c")


@pytest.fixture(autouse=True)
def _attributes(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "sync", int)
    try:
        os.setxattr(tmp_path, "user.probe", b"")
    except (OSError, AttributeError):
        pytest.skip("this file system has no extended attributes")
    (tmp_path / "volume").mkdir()


def write(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)


def files_in(folder):
    return {file.relative_to(folder).as_posix(): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def planted(tmp_path, name="conf", *, read_only=False):
    return seeds.apply_seed(tmp_path / "volume", name, pack_seed_archive(tmp_path / name, read_only=read_only))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_edits_arrive_until_a_container_writes_and_what_it_has_written_always_stays(tmp_path, seed):
    chance, own, theirs = Random(seed), tmp_path / "conf", tmp_path / "volume/conf"
    written = None
    for turn in range(12):
        shutil.rmtree(own, ignore_errors=True)
        write(own, {name: chance.randbytes(3) for name in chance.sample(NAMES, chance.randint(1, 3))})
        assert planted(tmp_path) is (written is None)
        assert planted(tmp_path), "it is told once"
        assert files_in(theirs) == (written or files_in(own))
        (theirs / "mount-point").mkdir(exist_ok=True)
        if chance.random() < 0.2:
            write(theirs, {chance.choice(NAMES): b"%d" % turn})
            written = files_in(theirs)
    assert os.listdir(tmp_path / "volume") == ["conf"]  # noqa: PTH208


@pytest.mark.needs("root")
@pytest.mark.parametrize("read_only", [False, True])
def test_files_keep_the_owners_that_a_move_has_brought_until_the_copy_gets_others(tmp_path, read_only):
    write(tmp_path, {"conf/inner/key": b"secret", "volume/conf/inner/key": b"secret"})
    (tmp_path / "conf/empty").mkdir()
    moved = [tmp_path / "volume" / name for name in ("conf", "conf/inner", "conf/inner/key")]
    for path in moved:
        os.chown(path, 1883, 1884)
    assert planted(tmp_path, read_only=read_only)
    assert {(path.stat().st_uid, path.stat().st_gid) for path in moved} == {(1883, 1884)}
    for edit in ({"conf/inner/key": b"another"}, {"conf/new": b""}):
        write(tmp_path, edit)
        assert planted(tmp_path, read_only=read_only)
        assert files_in(moved[0]) == files_in(tmp_path / "conf")
        assert {(path.stat().st_uid, path.stat().st_gid) for path in moved} == {(1883, 1884)}
    for owner in (7, 0):
        os.chown(tmp_path / "conf/inner/key", owner, owner)
        assert planted(tmp_path, read_only=read_only)
        assert [path.stat().st_uid for path in moved] == [1883, 1883, owner]


def test_a_single_file_with_its_mode(tmp_path):
    for content, expected in ((b"", b""), (b"\0\xff", b"\0\xff")):
        write(tmp_path, {"app.db": content})
        (tmp_path / "app.db").chmod(0o640)
        planted(tmp_path, "app.db")
        file = tmp_path / "volume/app.db"
        assert (file.read_bytes(), file.stat().st_mode & 0o777) == (expected, 0o640)
    file.write_bytes(b"rows")
    write(tmp_path, {"app.db": b"older rows"})
    assert (planted(tmp_path, "app.db"), file.read_bytes()) == (False, b"rows")


@pytest.mark.parametrize("read_only", [False, True])
def test_what_services_copy_has_brought_is_data_or_else_set_aside(tmp_path, read_only):
    write(tmp_path, {"conf/a": b"mine", "volume/conf/a": b"copied"})
    assert planted(tmp_path, read_only=read_only)
    assert (tmp_path / "volume/conf/a").read_bytes() == (b"mine" if read_only else b"copied")
    assert [file.read_bytes() for file in tmp_path.glob("volume/.replaced-*/conf/a")] == [b"copied"] * read_only


def test_a_link_that_a_container_has_made_is_not_followed(tmp_path):
    write(tmp_path, {"outer/conf/a": b"mine", "elsewhere/b": b""})
    (tmp_path / "volume/outer").symlink_to(tmp_path / "elsewhere")
    planted(tmp_path, "outer/conf")
    assert files_in(tmp_path / "elsewhere") == {"b": b""}


def test_an_archive_depends_on_nothing_but_the_files_and_has_a_limit(tmp_path):
    (tmp_path / "conf").mkdir()
    assert (
        pack_seed_archive(tmp_path / "conf", read_only=False) == pack_seed_archive(tmp_path / "none", read_only=False) == b""
    )
    write(tmp_path, {"conf/a": b"1"})
    first = pack_seed_archive(tmp_path / "conf", read_only=False)
    os.utime(tmp_path / "conf/a", (1, 1))
    assert pack_seed_archive(tmp_path / "conf", read_only=False) == first
    write(tmp_path, {"conf/a": Random(1).randbytes(2_100_000)})
    with pytest.raises(PiclusterError, match="exceeds 2 MB"):
        pack_seed_archive(tmp_path / "conf", read_only=False)
