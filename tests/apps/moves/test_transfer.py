"""The passes between two folders, with the real find and tar, while the first one changes at random."""

import os
import random
import shutil
import subprocess

import pytest

from picluster.apps.moves.commands.transfer import Transfer
from picluster.apps.moves.folders import FolderPair
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.containers import Volume
from picluster.errors import PiclusterError

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not os.path.exists("/proc/self"), reason="it needs GNU's find")]  # noqa: PTH110
NAMES = ("a", "b", "-rf", "two\nlines", "back\\n", "ä *", os.fsdecode(b"\xff"))


class Node:
    """Its volume is no mount point."""

    def __init__(self):
        self.fed_bytes, self.most_bytes = 0, None

    def feed(self, command, pieces, emit):
        data = b"".join(pieces)[: self.most_bytes]
        self.fed_bytes += len(data)
        line = command.replace("mountpoint --quiet .", ":")
        done = subprocess.run(["sh", "-c", line], input=data, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        for said in done.stdout.decode(errors="replace").splitlines():
            emit(said)
        return done.returncode

    def run(self, command, emit, **_options):
        return self.feed(command, (), emit)


def content(top):
    def one(path):
        return os.readlink(path) if path.is_symlink() else (path.stat().st_mode, path.is_file() and path.read_bytes())  # noqa: PTH115

    return {path.relative_to(top): one(path) for path in (top, *(top.rglob("*") if top.is_dir() else ()))}


def change(top, chance):
    paths = sorted(top.rglob("*"))
    folder = chance.choice([top, *(path for path in paths if path.is_dir() and not path.is_symlink())])
    new, old = folder / chance.choice(NAMES), chance.choice(paths) if paths else None
    if new.is_file() and not new.is_symlink() and chance.random() < 0.5:  # neither size nor time tell
        about = new.stat()
        new.write_bytes(chance.randbytes(about.st_size))
        os.utime(new, ns=(about.st_atime_ns, about.st_mtime_ns))
    elif os.path.lexists(new):
        shutil.rmtree(new) if new.is_dir() and not new.is_symlink() else new.unlink()
    elif (kind := chance.randrange(5)) == 0 and old and not new.is_relative_to(old):
        old.rename(new)
    elif kind == 1:
        new.symlink_to("/nowhere")
    else:
        new.mkdir(chance.choice((0o700, 0o755))) if kind == 2 else new.write_bytes(chance.randbytes(chance.randrange(900)))


@pytest.fixture
def places(tmp_path):
    for name in ("old", "volume"):
        (tmp_path / name).mkdir()
    (tmp_path / "a.db").write_text("spring")
    pairs, node = [FolderPair("data", str(tmp_path / "old")), FolderPair("a.db", str(tmp_path / "a.db"))], Node()
    return tmp_path, node, Transfer(DockerHost("old", ()), node, Volume("v", str(tmp_path / "volume"), ()), pairs)


def test_a_script_may_end_before_its_input_is_flushed(monkeypatch, tmp_path):
    pipes, written = [], tmp_path / "written"

    def write_without_flushing(pipe, _data):
        pipes.append(pipe)
        pipe.write(b"x")
        written.touch()

    monkeypatch.setattr("picluster.apps.moves.system.docker_host._write", write_without_flushing)
    assert DockerHost("old", ()).output('until [ -e "$1" ]; do sleep 0.01; done; echo done', str(written)) == "done\n"
    with pytest.raises(BrokenPipeError):
        pipes[0].close()


@pytest.mark.parametrize("seed", range(6))
def test_the_last_pass_leaves_an_equal_copy_and_so_does_the_way_back(places, seed, monkeypatch):
    monkeypatch.setattr("picluster.apps.moves.listings.CLOCK", "date +%s")  # `sync` would wait for other tests
    (top, _, transfer), chance = places, random.Random(seed)
    for is_last in (False, False, True):
        for _ in range(25):
            change(top / "old", chance)
        (top / "a.db").write_bytes(chance.randbytes(6))
        transfer.stage(is_last=is_last)
    wanted = content(top / "old"), content(top / "a.db")
    for number, name in enumerate(("data", "a.db")):
        assert content(top / f"volume/.incoming/{number}") == wanted[number]
        (top / f"volume/.incoming/{number}").rename(top / "volume" / name)
        change(top / "volume/data", chance)
    transfer.give_back("before")
    assert (content(top / "old"), content(top / "a.db")) == (content(top / "volume/data"), content(top / "volume/a.db"))
    assert (content(top / "old.before"), content(top / "a.db.before")) == wanted


def test_a_pass_that_was_cut_is_not_lost(places):
    top, node, transfer = places
    for name in "abcd":
        (top / "old" / name).write_bytes(name.encode() * 100_000)
    node.most_bytes = 350_000
    with pytest.raises(PiclusterError):
        transfer.stage(is_last=False)
    node.most_bytes, node.fed_bytes = None, 0
    transfer.stage(is_last=False)
    assert node.fed_bytes < 150_000
    assert content(top / "volume/.incoming/0") == content(top / "old")


def test_a_missing_folder_is_not_an_empty_one(places):
    (places[0] / "old").rmdir()
    with pytest.raises(PiclusterError, match="is missing on old"):
        places[2].stage(is_last=False)
