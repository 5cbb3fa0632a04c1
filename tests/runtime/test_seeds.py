"""The owner's files, from the controller's folder to the folder in a volume, while the app writes there too."""

import hashlib
import io
import json
import os
import shutil
import sqlite3
from contextlib import closing
from random import Random

import pytest

from picluster.errors import PiclusterError
from picluster.runtime.rules.seed_listing import parse_seed_archive
from picluster.runtime.system.mounts import folders, seeds
from picluster.runtime.system.mounts.seed_marks import MARK, is_seed_new
from picluster.runtime.system.mounts.seeds import NotDeliveredError, apply_seed
from picluster.services.mounted_folders.layout import SeedLayout
from picluster.services.mounted_folders.protocol import FolderOrder
from picluster.services.mounted_folders.system import program
from picluster.services.mounted_folders.system import source as source_module
from picluster.services.mounted_folders.system.source import SeedSource
from picluster.services.outgoing.folder_filter import FolderFilter

NAMES = ("a", "b", "c", "inner/d", "inner/e", "inner/deep/f", "odd \t name")
BALLAST = Random(1).randbytes(2_100_000)
"""With this file, a folder is streamed."""
BOTH_SIZES = pytest.mark.parametrize("is_large", [False, True], ids=["small", "large"])


@pytest.fixture(autouse=True)
def _attributes(tmp_path, monkeypatch):
    monkeypatch.setattr(folders.Folder, "sync", lambda _folder: None)  # it would wait for all that other tests write
    try:
        os.setxattr(tmp_path, "user.probe", b"")
    except (OSError, AttributeError):
        pytest.skip("this file system has no extended attributes")
    (tmp_path / "volume").mkdir()


def write(folder, files):
    """None deletes a file."""
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).unlink(missing_ok=True) if content is None else (folder / name).write_bytes(content)


def files_in(folder):
    files = (file for file in folder.rglob("*") if file.is_file() and file.name != "ballast")
    return {file.relative_to(folder).as_posix(): file.read_bytes() for file in files}


def make_database(path, row):
    path.parent.mkdir(parents=True, exist_ok=True)
    with closing(sqlite3.connect(path)) as database, database:
        database.execute("create table if not exists rows (text)")
        database.execute("insert into rows values (?)", (row,))
    return path.read_bytes()


class Mount:
    """A folder of the owner, and its place in a volume. The requests go to the node's program in this process."""

    def __init__(self, top, name="conf", files=(), *, is_large=False, read_only=False, layout=None):
        self.top, self.name, self.read_only, self.layout = top, name, read_only, layout
        self.own, self.theirs = top / name, top / "volume" / name
        write(self.own, dict(files) | ({"ballast": BALLAST} if is_large else {}))

    def ask(self, listing, upload=None, data=b""):
        volume, archive = str(self.top / "volume"), str(self.top / "none")
        order = FolderOrder(volume, False, self.name, archive, "new", listing.serialize().decode(), upload)
        return json.loads(json.dumps(program.answer(order, io.BytesIO(data))._asdict()))

    def prepare(self):
        """Return the conflicts and the archive, as `up` has them before the restart."""
        source = SeedSource(self.own, read_only=self.read_only, layout=self.layout)
        listing = parse_seed_archive(packed := source.pack()).listing or source.list_files()
        self.status = self.ask(listing)
        if listing.is_streamed and not self.status["conflicts"]:
            paths = self.status["missing"]
            data = b"".join(piece for path in paths for piece in source.read_file(path, listing.entries[path]))
            self.ask(listing, [(path, source.read_modified_time(path)) for path in paths], data)
        return self.status["conflicts"], packed

    def start(self, packed):
        (self.top / "archive").write_bytes(packed)
        is_new = is_seed_new(str(self.theirs), str(self.top / "archive"))
        return apply_seed(self.top / "volume", self.name, packed) if is_new else []

    def up(self):
        conflicts, self.packed = self.prepare()
        assert conflicts == []
        return self.start(self.packed)


class PowerCut(BaseException):
    pass


def start_with_cut(mount, packed, calls):
    """Cut the power before that many calls that change the volume. Tell whether the start has got so far."""
    left = [calls]

    def count(function):
        def counted(*arguments, **more):
            left[0] -= 1
            if left[0] < 0:
                raise PowerCut
            return function(*arguments, **more)

        return counted

    with pytest.MonkeyPatch.context() as patch:
        for name in ("rename", "link", "unlink", "rmdir", "mkdir", "symlink", "setxattr", "fchmod", "fsync"):
            patch.setattr(os, name, count(getattr(os, name)))
        try:
            mount.start(packed)
        except PowerCut:
            return True
    return False


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(24))
def test_edits_on_both_sides_meet_as_in_one_folder_or_are_refused(tmp_path, seed, monkeypatch):
    """The model is the one folder that Docker would have. Versions are also undone, cut by power, and change their size."""
    monkeypatch.setattr(source_module, "MOST_PACKED_BYTES", 3_000)
    chance, mount = Random(seed), Mount(tmp_path, files={"a": b"first", "keep": b"1"})
    write(mount.own, {"ballast": BALLAST[:4_000] if seed % 2 else None})
    mount.up()
    delivered, model = files_in(mount.own), files_in(mount.own)

    def draw_edits(most):
        contents = (None, b"", b"same", b"other", chance.randbytes(4))
        return {name: chance.choice(contents) for name in chance.sample(NAMES, chance.randint(0, most))}

    def edit(files, edits):
        return {name: content for name, content in (files | edits).items() if content is not None}

    for turn in range(14):
        written = draw_edits(2) | {f"uploads/{turn}": b"kept", "__pycache__/a.pyc": b"pi %d" % turn}
        write(mount.theirs, written)
        model = edit(model, written)
        write(mount.own, draw_edits(3) | {"__pycache__/a.pyc": b"desk %d" % turn, ".git/index": b"%d" % turn})
        if chance.random() < 0.25:
            write(mount.own, {"ballast": chance.choice((None, BALLAST[:4_000]))})
        own = files_in(mount.own)
        edited = [name for name in NAMES if own.get(name) != delivered.get(name)]
        both = [name for name in edited if model.get(name) not in (delivered.get(name), own.get(name))]
        conflicts, packed = mount.prepare()
        assert conflicts == sorted(name for name in both if name in own)
        assert files_in(mount.theirs) == model, "nothing changes before the start"
        if conflicts:  # the cure
            cured = {name: own[name] for name in conflicts}
            write(mount.theirs, cured)
            model = edit(model, cured)
            conflicts, packed = mount.prepare()
            assert conflicts == []
        after = edit(model, {name: own.get(name) for name in edited if name in own or name not in both})
        is_undone = chance.random() < 0.4 and all(model.get(name) == delivered.get(name) for name in edited)
        if chance.random() < 0.5:
            start_with_cut(mount, packed, chance.randrange(25))
        if is_undone:
            assert (mount.start(mount.packed), files_in(mount.theirs)) == ([], model)
            mount.prepare()
        notes = mount.start(packed)
        assert files_in(mount.theirs) == after
        assert not notes or both, "no false alarm"
        model, delivered, mount.packed = after, own, packed


@BOTH_SIZES
def test_a_first_delivery_is_completed_after_a_power_cut_at_any_moment(tmp_path, is_large):
    files = {"a": b"same", "inner/b": b"same", "app.db": make_database(tmp_path / "made.db", "first")}
    mount = Mount(tmp_path, files=files, is_large=is_large)
    for calls in range(200):
        shutil.rmtree(tmp_path / "volume")
        (tmp_path / "volume").mkdir()
        _, packed = mount.prepare()
        was_cut = start_with_cut(mount, packed, calls)
        assert (mount.start(packed), files_in(mount.theirs)) == ([], files)
        if not was_cut:
            break
    assert 10 < calls < 199


def test_an_app_does_not_start_until_its_large_folder_is_there(tmp_path):
    mount = Mount(tmp_path, files={"index.html": b"welcome"}, is_large=True)
    os.utime(mount.own / "ballast", (1_000, 1_000))
    packed = SeedSource(mount.own, read_only=False).pack()
    assert len(packed) < 1_000
    with pytest.raises(NotDeliveredError):
        mount.start(packed)
    assert seeds.main(str(tmp_path / "note"), str(tmp_path / "volume"), "conf", str(tmp_path / "archive"), 0) == 1
    listing = SeedSource(mount.own, read_only=False).list_files()
    with pytest.raises(ValueError, match="incomplete"):
        mount.ask(listing, [("index.html", 0), ("ballast", 0)], b"welcome" + BALLAST[:100])
    with pytest.raises(NotDeliveredError):
        mount.start(packed)
    assert mount.up() == []
    assert mount.status["missing"] == ["ballast"], "an upload goes on where it has ended"
    assert ((mount.theirs / "ballast").read_bytes(), (mount.theirs / "ballast").stat().st_mtime) == (BALLAST, 1_000)
    assert sum(file.stat().st_size for file in tmp_path.glob("volume/.picluster-seeds/*/*")) < 5_000, "it is not kept twice"
    write(mount.own, {"index.html": b"edited"})
    assert (mount.up(), mount.status["missing"]) == ([], ["index.html"])


@BOTH_SIZES
def test_a_rollback_finds_its_files_after_many_undone_updates(tmp_path, is_large):
    mount, archives = Mount(tmp_path, is_large=is_large), []
    for version in range(9):
        write(mount.own, {"main": b"%d" % version})
        mount.up()
        archives.append(mount.packed)
        if version > 3:
            assert (mount.start(archives[3]), files_in(mount.theirs)) == ([], {"main": b"3"})
    for version in (2, 3):
        assert (mount.start(archives[version]), files_in(mount.theirs)) == ([], {"main": b"%d" % version})
    assert len(list(tmp_path.glob("volume/.picluster-seeds/*/*"))) < 10


@BOTH_SIZES
def test_older_data_gets_the_present_version_or_says_that_it_lacks_it(tmp_path, is_large):
    """As after a restore, or a takeover from an older replica."""
    mount = Mount(tmp_path, files={"main": b"1"}, is_large=is_large)
    mount.up()
    shutil.copytree(tmp_path / "volume", tmp_path / "backup")
    write(mount.own, {"main": b"2"})
    mount.up()
    shutil.rmtree(tmp_path / "volume")
    (tmp_path / "backup").rename(tmp_path / "volume")
    notes = mount.start(mount.packed)
    assert (len(notes), files_in(mount.theirs)) == ((1, {"main": b"1"}) if is_large else (0, {"main": b"2"}))
    assert (mount.up(), files_in(mount.theirs)) == ([], {"main": b"2"})


@BOTH_SIZES
def test_a_file_that_the_app_changes_after_the_plan_stays_and_is_named_until_it_is_cured(tmp_path, is_large):
    mount = Mount(tmp_path, files={"settings": b"1", "main": b"1"}, is_large=is_large)
    mount.up()
    write(mount.own, {"settings": b"2", "main": b"2"})
    _, packed = mount.prepare()
    write(mount.theirs, {"settings": b"written at the stop"})
    [note] = mount.start(packed)
    assert ("conf/settings" in note, files_in(mount.theirs)) == (True, {"settings": b"written at the stop", "main": b"2"})
    write(mount.own, {"main": b"3"})
    assert mount.up() == [note]
    write(tmp_path, {"conf/main": b"4", "volume/conf/settings": b"2"})
    assert mount.up() == []


@BOTH_SIZES
@pytest.mark.parametrize("has_app_written", [False, True])
def test_a_local_database_never_reaches_the_real_one(tmp_path, is_large, has_app_written):
    mount = Mount(tmp_path, files={"main": b"1", "pg/PG_VERSION": b"17", "example.db": b"zone 1"}, is_large=is_large)
    make_database(mount.own / "store", "first")
    mount.up()
    if has_app_written:
        make_database(mount.theirs / "store", "real")
    real = files_in(mount.theirs)
    for name in ("store", "new.sqlite3"):
        make_database(mount.own / name, "test")
    write(mount.own, {"main": b"2", "example.db": b"zone 2", "store-wal": b"log", "pg/base/1": b"test"})
    [note] = mount.up()
    assert files_in(mount.theirs) == real | {"main": b"2", "example.db": b"zone 2"}
    assert all(f"conf/{name}" in note for name in ("store", "store-wal", "new.sqlite3", "pg/base/1"))
    shutil.rmtree(mount.own / "pg")
    write(mount.own, {"main": b"3", "store": None, "store-wal": None})
    mount.up()
    assert files_in(mount.theirs) == real | {"main": b"3", "example.db": b"zone 2"}


def test_neither_a_commit_nor_a_test_run_makes_a_new_version_of_a_large_folder(tmp_path):
    mount = Mount(tmp_path, files={"main": b"1", ".git/HEAD": b"1"}, is_large=True)
    mount.up()
    make_database(mount.own / "test.db", "test")
    write(mount.own, {".git/HEAD": b"2", "__pycache__/main.pyc": b"1", "debug.log": b"1"})
    assert mount.prepare() == ([], mount.packed)
    assert files_in(mount.theirs) == {"main": b"1", ".git/HEAD": b"1"}


@BOTH_SIZES
@pytest.mark.parametrize(("name", "layout"), [("data", None), ("project/state", SeedLayout(is_inner=True))])
def test_a_folder_of_data_follows_edits_only_until_the_app_writes_there(tmp_path, is_large, name, layout):
    mount = Mount(tmp_path, name, {"a": b"1"}, is_large=is_large, layout=layout)
    mount.up()
    write(mount.own, {"a": b"2"})
    assert (mount.up(), files_in(mount.theirs)) == ([], {"a": b"2"})
    write(mount.theirs, {"real": b"1"})
    write(mount.own, {"a": None, "test": b"1"})
    [note] = mount.up()
    assert (f"{name}/test" in note, files_in(mount.theirs)) == (True, {"a": b"2", "real": b"1"})


@BOTH_SIZES
def test_a_mount_within_the_folder_is_left_alone_and_may_come_first(tmp_path, is_large):
    layout = SeedLayout(inner_mounts=("state",), covered=("node_modules", "absent"))
    files = {"main": b"1", "state/test": b"1", "node_modules/x": b"1"}
    mount = Mount(tmp_path, files=files, is_large=is_large, layout=layout)
    write(mount.theirs, {"state/real": b"1"})
    for content in (b"1", b"2"):
        write(mount.own, {"main": content, "state/real": content + b"0"})
        assert (mount.up(), files_in(mount.theirs)) == ([], {"main": content, "state/real": b"1"})


@BOTH_SIZES
@pytest.mark.parametrize("read_only", [False, True])
def test_files_folders_and_links_take_each_others_places(tmp_path, is_large, read_only):
    mount = Mount(tmp_path, files={"keep": b"1"}, is_large=is_large, read_only=read_only)
    place = mount.own / "place"
    shapes = {
        "file": lambda: place.write_bytes(b"1"),
        "folder": lambda: write(place, {"inner/a": b"2"}),
        "link": lambda: place.symlink_to("keep"),
        "nothing": lambda: None,
    }
    for shape in (shape for first in shapes for second in shapes for shape in (first, second)):
        shutil.rmtree(place) if place.is_dir() else place.unlink(missing_ok=True)
        shapes[shape]()
        assert (mount.up(), files_in(mount.theirs)) == ([], files_in(mount.own))
        assert (os.path.lexists(mount.theirs / "place"), (mount.theirs / "place").is_symlink()) == (
            shape != "nothing",
            shape == "link",
        )
    assert not list(tmp_path.glob("volume/.replaced-*"))


def test_a_file_does_not_replace_a_folder_with_the_apps_files(tmp_path):
    mount = Mount(tmp_path, files={"place/a": b"1"})
    mount.up()
    write(mount.theirs, {"place/real": b"1"})
    shutil.rmtree(mount.own / "place")
    write(mount.own, {"place": b"2"})
    assert mount.prepare()[0] == ["place"]


def test_much_that_the_owner_deletes_is_set_aside(tmp_path):
    mount = Mount(tmp_path, "photos", {"one": BALLAST * 4, "two": b"2"}, is_large=True)
    mount.up()
    first = mount.packed
    write(mount.own, {"one": None})
    assert (mount.up(), files_in(mount.theirs)) == ([], {"two": b"2"})
    [aside] = tmp_path.glob("volume/.replaced-*/photos/one")
    assert (mount.start(first), (mount.theirs / "one").read_bytes() == aside.read_bytes() == BALLAST * 4) == ([], True)
    assert not aside.samefile(mount.theirs / "one")


def seed_like_earlier_release(mount):
    """0.10.0 has noted the archive, and one digest of all files."""
    shutil.copytree(mount.own, mount.theirs, symlinks=True)
    digest = hashlib.sha256()
    for file in sorted(file for file in mount.own.rglob("*") if not file.is_dir()):
        content = os.fsencode(file.readlink()) if file.is_symlink() else file.read_bytes()
        digest.update(os.fsencode(file.relative_to(mount.own)) + b"\0" + hashlib.sha256(content).digest())
    os.setxattr(mount.theirs, MARK, f"{'0' * 64} {digest.hexdigest()}".encode())


@BOTH_SIZES
@pytest.mark.parametrize("written", [{}, {"__pycache__/a.pyc": b"1"}, {"uploads/photo": b"1"}])
def test_a_folder_that_the_earlier_release_has_seeded_follows_edits(tmp_path, is_large, written):
    mount = Mount(tmp_path, files={"a": b"1", "a-b": b"1", "a.d/b": b"1", "inner/c": b"1"})
    (mount.own / "link").symlink_to("a-b")
    seed_like_earlier_release(mount)
    write(mount.theirs, written)
    write(mount.own, {"a": b"2", "new": b"2", "ballast": BALLAST if is_large else None})
    assert (mount.up(), files_in(mount.theirs)) == ([], files_in(mount.own) | written)


@BOTH_SIZES
@pytest.mark.parametrize("is_built", [False, True])
def test_files_of_unknown_origin_stay_and_only_later_edits_are_merged(tmp_path, is_large, is_built):
    """As after `services copy`, or in a folder that 0.10.0 has skipped and filled from the image."""
    extra = {"Dockerfile": b"1"} if is_built else {}
    mount = Mount(tmp_path, files={"same": b"1", "differs": b"1", "gone": b"1"} | extra, is_large=is_large)
    write(mount.theirs, {"same": b"1", "differs": b"2", "real": b"1", "ballast": BALLAST if is_large else None})
    before = files_in(mount.theirs) | (extra and extra | {"gone": b"1"})
    [note] = mount.up()
    assert ("conf/differs" in note, "conf/gone" in note, files_in(mount.theirs)) == (True, not is_built, before)
    write(mount.own, {"same": b"2"})
    assert (mount.up(), files_in(mount.theirs)) == ([note], before | {"same": b"2"})
    write(mount.own, {"differs": b"3"})
    assert mount.prepare()[0] == ["differs"]


@pytest.mark.needs("root")
@BOTH_SIZES
@pytest.mark.parametrize("read_only", [False, True])
def test_files_keep_the_owners_that_a_move_has_brought_until_the_copy_gets_others(tmp_path, read_only, is_large):
    mount = Mount(tmp_path, files={"inner/key": b"secret"}, read_only=read_only, is_large=is_large)
    shutil.copytree(mount.own, mount.theirs)
    (mount.own / "empty").mkdir()
    moved = [mount.theirs / name for name in ("", "inner", "inner/key")]
    for path in moved:
        os.chown(path, 1883, 1884)
    for edit in ({}, {"inner/key": b"another"}, {"new": b""}):
        write(mount.own, edit)
        assert (mount.up(), files_in(mount.theirs)) == ([], files_in(mount.own))
        assert {(path.stat().st_uid, path.stat().st_gid) for path in moved} == {(1883, 1884)}
    for owner in (7, 0):
        os.chown(mount.own / "inner/key", owner, owner)
        mount.up()
        assert [path.stat().st_uid for path in moved] == [1883, 1883, owner]


def test_a_single_file_with_its_mode(tmp_path):
    mount = Mount(tmp_path, "state.json")
    for content, mode in ((b"", 0o640), (b"\0\xff", 0o640), (b"\0\xff", 0o755)):
        mount.own.write_bytes(content)
        mount.own.chmod(mode)
        assert (mount.up(), mount.theirs.read_bytes(), mount.theirs.stat().st_mode & 0o777) == ([], content, mode)
    mount.theirs.write_bytes(b"rows")
    mount.own.write_bytes(b"older rows")
    conflicts, packed = mount.prepare()
    assert (conflicts, len(mount.start(packed)), mount.theirs.read_bytes()) == ([""], 1, b"rows")


@BOTH_SIZES
def test_the_owners_files_win_in_a_read_only_folder_and_others_are_set_aside(tmp_path, is_large):
    mount = Mount(tmp_path, files={"a": b"mine"}, read_only=True, is_large=is_large)
    write(mount.theirs, {"a": b"copied", "more": b"copied"})
    assert (mount.up(), files_in(mount.theirs)) == ([], {"a": b"mine"} | ({"more": b"copied"} if is_large else {}))
    [aside] = tmp_path.glob("volume/.replaced-*/conf")
    assert files_in(aside) == {"a": b"copied"} | ({} if is_large else {"more": b"copied"})


def test_a_link_that_a_container_has_made_is_not_followed(tmp_path):
    write(tmp_path, {"outer/conf/a": b"mine", "elsewhere/b": b""})
    (tmp_path / "volume/outer").symlink_to(tmp_path / "elsewhere")
    Mount(tmp_path, "outer/conf").up()
    mount = Mount(tmp_path, files={"inner/b": b""})
    mount.up()
    shutil.rmtree(mount.theirs / "inner")
    (mount.theirs / "inner").symlink_to(tmp_path / "elsewhere")
    write(mount.own, {"inner/b": None, "inner/c": b"mine"})
    conflicts, packed = mount.prepare()
    assert (conflicts, len(mount.start(packed)), files_in(tmp_path / "elsewhere")) == (["inner/c"], 1, {"b": b""})


@BOTH_SIZES
def test_an_archive_depends_on_nothing_but_the_files(tmp_path, is_large):
    (tmp_path / "conf").mkdir()
    assert [SeedSource(tmp_path / name, read_only=False).pack() for name in ("conf", "none")] == [b"", b""]
    source = SeedSource(Mount(tmp_path, files={"a": b"1"}, is_large=is_large).own, read_only=False)
    first = source.pack()
    os.utime(tmp_path / "conf/a", (1, 1))
    assert source.pack() == first
    write(tmp_path, {"conf/a": b"2"})
    os.utime(tmp_path / "conf/a", (1, 1))
    assert source.pack() != first


def test_a_file_that_changes_while_it_is_sent_is_refused_unless_it_has_only_grown(tmp_path):
    source = SeedSource(Mount(tmp_path, files={"a": b"12"}, is_large=True).own, read_only=False)
    entry = source.list_files().entries["a"]
    write(tmp_path, {"conf/a": b"123"})
    assert list(source.read_file("a", entry)) == [b"12"]
    write(tmp_path, {"conf/a": b"21"})
    with pytest.raises(PiclusterError, match="has changed meanwhile"):
        list(source.read_file("a", entry))


def test_a_database_that_becomes_readable_is_not_merged(tmp_path):
    mount = Mount(tmp_path, files={"PG_VERSION": b"17", "base/test": b"1"}, is_large=True)
    write(mount.theirs, {"PG_VERSION": b"17", "base/real": b"1"})
    with pytest.MonkeyPatch.context() as patch:  # root may read everything
        patch.setattr(FolderFilter, "walk_statuses", lambda _self, _skipped, note_unreadable: note_unreadable("") or ())
        mount.up()
    mount.up()
    assert files_in(mount.theirs) == {"PG_VERSION": b"17", "base/real": b"1"}
