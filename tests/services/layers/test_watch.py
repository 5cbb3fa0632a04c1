"""The watch and what it sets aside, in a store of plain folders. A story on Pis that boot has real overlays."""

import errno
import json
import os
import sqlite3
import subprocess
import sys
from contextlib import closing, nullcontext
from types import SimpleNamespace

import pytest

from picluster.core.conditions.notes import parse_reasons
from picluster.provision.remote.layers import STORE
from picluster.services.layers.places import DISPOSABLE, SET_ASIDE
from picluster.services.layers.system import set_aside, watch
from picluster.services.layers.system.merging import merge_folder
from picluster.services.layers.system.program import note_brought, set_layer_aside
from picluster.services.layers.system.set_aside import KeptLayers
from picluster.services.layers.system.watch import LayerWatch


def write(file, text="x"):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


class Pi:
    """Its container is this process, and has only just started. So only databases count as data."""

    def __init__(self, root):
        self.root = root
        self.starts = 0
        self.commands = SimpleNamespace(ask=lambda *_: json.dumps({"status": self.status, "pid": os.getpid()}))
        (root / "run").mkdir()
        self.state_path("images").mkdir(parents=True)
        self.state_path("images/notes").symlink_to("nowhere")
        self.start()

    def locate(self, path):
        return self.root / path.lstrip("/")

    def state_path(self, name):
        return self.locate(f"/var/lib/picluster/{name}")

    def start(self, *mounts):
        set_layer_aside(self, "notes")
        self.starts += 1
        self.status = "running"
        name = f"id{self.starts}"
        entries = [{"names": ["notes"], "id": name, "layer": name}]
        write(self.locate(f"{STORE}/overlay-containers/containers.json"), json.dumps(entries))
        configuration = {"mounts": [{"destination": mount} for mount in mounts]}
        write(self.locate(f"{STORE}/overlay-containers/{name}/userdata/config.json"), json.dumps(configuration))
        self.layer = self.locate(f"{STORE}/overlay/{name}/diff")
        self.layer.mkdir(parents=True)

    def look(self, *, is_app=True):
        LayerWatch(self, lambda _name: 0.0, lambda _name: is_app).look_at_all()
        note = self.locate("/run/picluster-notes/notes.layer/note")
        return [(reason.code.value, *reason.values) for reason in parse_reasons(note.read_text() if note.exists() else "")]

    def read_kept(self):
        return sorted(file.read_text() for file in self.locate(SET_ASIDE).rglob("*.db"))


@pytest.fixture
def pi(tmp_path, monkeypatch):
    monkeypatch.setattr(watch, "_measure_age_s", lambda _pid: 1.0)
    pi = Pi(tmp_path)
    write(pi.layer / "www/diary.db", "1")
    return pi


def test_a_layer_without_data_leaves_nothing_on_the_card(pi):
    (pi.layer / "www/diary.db").unlink()
    for name in ("etc/made.conf", "var/cache/a.db", "tmp/a"):
        write(pi.layer / name)
    (pi.layer / "link.db").symlink_to(__file__)
    assert pi.look() == []
    assert not pi.locate(SET_ASIDE).exists()


def test_only_apps_are_watched(pi):
    assert pi.look(is_app=False) == []


@pytest.mark.parametrize("ending", ["stop", "power cut"])
def test_data_outlasts_its_container_and_is_named_until_it_may_go(pi, ending):
    assert pi.look() == [("data-outside", "1 bytes", "/www")]
    write(pi.layer / "www/later.db", "22")
    if ending == "stop":
        pi.start()
    else:
        pi.status = "stopped"
    assert pi.look() == [("layer-set-aside", "3 bytes", "/www")]
    assert pi.read_kept() == ["1", "22"]
    write(pi.locate(f"{DISPOSABLE}/notes"), '["/www"]')
    assert pi.look() == []
    assert list(pi.locate(SET_ASIDE).iterdir()) == []


@pytest.mark.parametrize("is_copied", [True, False])
def test_a_layer_on_another_file_system_is_copied_or_stays_named(pi, monkeypatch, is_copied):
    def refuse(*_):
        raise OSError(errno.EXDEV, "another file system")

    os.mkfifo(pi.layer / "www/no-regular-file")
    pi.look()
    monkeypatch.setattr(type(pi.layer), "rename", refuse)
    if not is_copied:
        monkeypatch.setenv("PATH", "/nowhere")
    with nullcontext() if is_copied else pytest.raises(OSError, match="cp"):
        set_layer_aside(pi, "notes")
    layers = KeptLayers(pi, "notes")
    assert layers.list_open_data(None) == {"/www/diary.db": 1}
    assert bool(layers.find_layer("/www")) is is_copied
    assert pi.read_kept() == ["1"] * is_copied


def test_of_many_layers_the_oldest_stays_and_the_newest_ones(pi):
    for number in range(2, 13):
        pi.look()
        pi.start()
        write(pi.layer / "www/diary.db", str(number))
    assert pi.read_kept() == ["1", "10", "11"]
    assert (KeptLayers(pi, "notes").find_layer("/www") / "www/diary.db").read_text() == "11"
    assert KeptLayers(pi, "notes").find_layer("/ww") is None


def test_a_layer_goes_only_when_the_update_that_has_brought_it_stays(pi):
    pi.look()
    write(pi.state_path("updates/container-notes.service.open"))
    pi.start("/www")
    note_brought(pi, "notes", KeptLayers(pi, "notes").find_layer("/www"), "/www")
    assert (pi.look(), pi.read_kept()) == ([], ["1"])
    pi.state_path("updates/container-notes.service.open").unlink()
    pi.start()
    assert pi.look() == [("layer-set-aside", "1 bytes", "/www")], "the update was undone"
    pi.start("/www")
    assert (pi.look(), pi.read_kept()) == ([], [])


def test_files_that_an_update_has_brought_are_not_missed_before_the_new_container_exists(pi):
    pi.look()
    write(pi.state_path("updates/container-notes.service.open"))
    pi.start()
    note_brought(pi, "notes", KeptLayers(pi, "notes").find_layer("/www"), "/www")
    assert (pi.look(), pi.read_kept()) == ([], ["1"])


def test_a_mount_that_had_other_files_does_not_count_as_keeping_them(pi):
    pi.look()
    pi.start("/www")
    assert pi.look() == [("layer-set-aside", "1 bytes", "/www")]


def test_a_log_is_not_brought_to_a_database_that_has_changed_since(pi):
    pi.look()
    pi.start()
    write(database := pi.root / "notes.db")
    for modified_s, is_brought in ((0, True), (2**32, False)):
        os.utime(database, (modified_s, modified_s))
        assert bool(KeptLayers(pi, "notes").find_layer("/www", database)) is is_brought


def test_a_full_card_costs_the_logs_of_a_layer_and_never_its_data(pi, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    write(pi.layer / "www/access.log")
    pi.look()
    monkeypatch.setattr(set_aside, "is_low_on_space", lambda _node: True)
    monkeypatch.setattr(set_aside, "write_durably", refuse)
    set_layer_aside(pi, "notes")
    assert [path.name for path in pi.locate(SET_ASIDE).glob("notes/*/www/*")] == ["diary.db"]
    assert KeptLayers(pi, "notes").list_open_data(None) == {"/www/diary.db": 1}


def test_a_look_that_fails_does_not_pass_for_an_empty_layer(pi):
    write(pi.locate(f"{DISPOSABLE}/notes"), "[")
    assert pi.look() == [("layer-unknown",)]


def test_no_link_leads_a_merge_out_of_its_folders(tmp_path):
    write(tmp_path / "node/private", "private")
    write(tmp_path / "layer/www/folder/private", "new")
    (tmp_path / "layer/www/link").symlink_to(tmp_path / "node")
    write(tmp_path / "target/of-image")
    (tmp_path / "target/folder").symlink_to(tmp_path / "node")
    merge_folder(tmp_path / "layer", "/www", tmp_path / "target")
    assert sorted(path.name for path in (tmp_path / "target").iterdir()) == ["folder", "link", "of-image"]
    assert [(tmp_path / name).read_text() for name in ("node/private", "target/folder/private")] == ["private", "new"]
    with pytest.raises(NotADirectoryError):
        merge_folder(tmp_path / "layer", "/www/link", tmp_path / "target")


KILLED_WRITER = """
import os, sqlite3, sys
database = sqlite3.connect(sys.argv[1], isolation_level=None)
database.executescript(f"pragma journal_mode={sys.argv[2]}; pragma cache_size=1; create table notes (text)")
database.executescript("insert into notes values (1); begin; insert into notes values (zeroblob(500000))")
os._exit(0)
"""


@pytest.mark.needs("root")
@pytest.mark.parametrize(("mode", "suffix"), [("wal", "-wal"), ("delete", "-journal")])
def test_a_database_is_whole_without_its_log_after_a_stop(tmp_path, mode, suffix):
    subprocess.run([sys.executable, "-c", KILLED_WRITER, tmp_path / "notes.db", mode], check=True)
    (tmp_path / "logs").mkdir()
    (tmp_path / f"notes.db{suffix}").rename(tmp_path / f"logs/other.db{suffix}")
    program = ["-m", "picluster.services.layers.system.program", "apply-log"]
    subprocess.run([sys.executable, *program, f"{tmp_path}/./notes.db", f"{tmp_path}/./logs/other.db"], check=True)
    assert list((tmp_path / "logs").iterdir()) == []
    assert (tmp_path / "notes.db").stat().st_size < 100_000
    with closing(sqlite3.connect(tmp_path / "notes.db")) as database:
        assert database.execute("select * from notes").fetchall() == [(1,)]
