"""The passes between two folders, with the real find and tar, while the first one changes at random."""

import os
import random
import shlex
import shutil
import subprocess
import sys
import time

import pytest

from picluster.apps.moves.commands.folder_exchange import FolderExchange
from picluster.apps.moves.commands.transfer import Transfer
from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_data import OldMachine
from picluster.core.model.containers import Volume
from picluster.errors import PiclusterError
from picluster.provision.nodes.calls import send
from picluster.services.volume_data.incoming_data import StageArchive
from tests.apps.moves.trees import DEFAULT, access_list, change, describe, set_attribute

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not os.path.exists("/proc/self"), reason="it needs GNU's find")]  # noqa: PTH110


class Node:
    """Its volume is no mount point."""

    def __init__(self):
        self.fed_bytes, self.most_bytes = 0, None

    def feed(self, command, pieces, emit):
        data = b"".join(pieces)[: self.most_bytes]
        self.fed_bytes += len(data)
        line = command.replace("mountpoint --quiet .", ":").replace("\npython3 ", f"\n{shlex.quote(sys.executable)} ")
        done = subprocess.run(["sh", "-c", line], input=data, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        for said in done.stdout.decode(errors="replace").splitlines():
            emit(said)
        return done.returncode

    def run(self, command, emit, **_options):
        return self.feed(command, (), emit)


def replace_program(top, monkeypatch, name, script):
    """In the script, `$real` is the program that it replaces."""
    (top / "bin").mkdir(exist_ok=True)
    (top / "bin" / name).write_text(f"#!/bin/sh\nreal={shlex.quote(shutil.which(name, path=os.defpath))}\n{script}\n")
    (top / "bin" / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(top / "bin"), prepend=os.pathsep)


def make_all_old(top, monkeypatch):
    """The copy begins in the future, so that no file is sent just because it is new."""
    replace_program(top, monkeypatch, "date", f"echo {int(time.time()) + 86_400}")


@pytest.fixture
def places(tmp_path, monkeypatch):
    replace_program(tmp_path, monkeypatch, "sync", 'echo "$@" >>"$0.log"')  # the real one would wait for other tests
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

    monkeypatch.setattr("picluster.apps.moves.system.docker_host._write_and_close", write_without_flushing)
    assert DockerHost("old", ()).run_script('until [ -e "$1" ]; do sleep 0.01; done; echo done', str(written)) == "done\n"
    with pytest.raises(BrokenPipeError):
        pipes[0].close()


@pytest.mark.parametrize("seed", range(6))
def test_the_last_pass_leaves_an_equal_copy_and_so_does_the_way_back(places, seed):
    top, node, transfer = places
    chance = random.Random(seed)
    for is_last in (False, False, True):
        for _ in range(50):
            change(top / "old", chance)
        (top / "a.db").write_bytes(chance.randbytes(6))
        transfer.stage(is_last=is_last)
    folders = {"old": "data", "a.db": "a.db"}
    before = {source: describe(top / source) for source in folders}
    for number, (source, folder) in enumerate(folders.items()):
        assert describe(top / f"volume/.incoming/{number}") == before[source]
        (top / f"volume/.incoming/{number}").rename(top / "volume" / folder)
        change(top / "volume/data", chance)
    set_attribute(top, DEFAULT, access_list(os.geteuid()))
    exchange = FolderExchange(DockerHost("old", ()), "before")
    pairs = [FolderPair(folder, str(top / source)) for source, folder in folders.items()]
    exchange.stage(node, Volume("v", str(top / "volume"), ()), pairs)
    exchange.commit()
    for source, folder in folders.items():
        assert describe(top / source) == describe(top / "volume" / folder)
        assert describe(top / f"{source}.before") == before[source]
    exchange.undo()
    assert {source: describe(top / source) for source in folders} == before


@pytest.mark.parametrize("seed", range(3))
def test_folders_that_change_places_are_noticed_although_their_files_look_alike(places, monkeypatch, seed):
    top, node, _ = places
    chance = random.Random(seed)
    make_all_old(top, monkeypatch)
    for outer in "abc":
        for inner in "xy":
            (top / "old" / outer / inner).mkdir(parents=True)
            (file := top / "old" / outer / inner / "file").write_text(outer + inner)
            os.utime(file, (1000, 1000))
    (top / "old/link").hardlink_to(top / "old/a/x/file")
    set_attribute(top / "old", DEFAULT, access_list(os.geteuid()))
    for is_last in (False, False, True):
        first, second = chance.sample(sorted((top / "old").glob(chance.choice(("?", "?/?")))), 2)
        first.rename(top / "between")
        second.rename(first)
        (top / "between").rename(second)
        pairs = [FolderPair("data", str(top / "old"))]
        Transfer(DockerHost("old", ()), node, Volume("v", str(top / "volume"), ()), pairs).stage(is_last=is_last)
        assert describe(top / "volume/.incoming/0") == describe(top / "old")


def test_the_last_pass_sends_nothing_that_is_unchanged_and_syncs_nothing(places, monkeypatch, capsys):
    top, node, transfer = places
    make_all_old(top, monkeypatch)
    chance = random.Random(0)
    for _ in range(100):
        change(top / "old", chance)
    transfer.stage(is_last=False)
    node.fed_bytes = 0
    transfer.stage(is_last=True)
    assert node.fed_bytes == 0
    assert (top / "bin/sync.log").read_text() == f"-f {top}/old\n-f {top}/a.db\n"
    assert "waiting until old has written the data of v to its disk" in capsys.readouterr().err


def test_holes_and_hard_links_need_no_room_but_data_does(places, monkeypatch):
    top, _, transfer = places
    replace_program(top, monkeypatch, "df", "echo 150000")
    (top / "old/film").write_bytes(os.urandom(100_000))
    (top / "old/same").hardlink_to(top / "old/film")
    (top / "old/holes").touch()
    os.truncate(top / "old/holes", 10_000_000)
    transfer.stage(is_last=True)
    (top / "old/more").write_bytes(os.urandom(200_000))
    with pytest.raises(PiclusterError, match="its volume only has room for 150 kB"):
        transfer.stage(is_last=True)


@pytest.mark.parametrize(
    ("program", "script", "error"),
    [
        ("tar", '"$real" "$@"; case "$*" in *" -c "*) echo >>"${0%/bin/*}/old/late";; esac', "old differs in late"),
        ("tar", '"$real" "$@"; echo "Cannot set attribute" >&2', "Cannot set attribute"),
        ("find", '"$real" "$@"; [ "${2##*/}" != old ]', "some files in .*old cannot be read"),
    ],
)
def test_a_copy_that_may_differ_is_refused(places, monkeypatch, program, script, error):
    replace_program(places[0], monkeypatch, program, script)
    with pytest.raises(PiclusterError, match=error):
        places[2].stage(is_last=True)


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
    assert describe(top / "volume/.incoming/0") == describe(top / "old")


def test_a_missing_folder_is_not_an_empty_one(places):
    (places[0] / "old").rmdir()
    with pytest.raises(PiclusterError, match="is missing on old"):
        places[2].stage(is_last=False)


def test_the_copy_of_a_stopped_app_is_exact_too(places):
    top, node, _ = places
    chance = random.Random(1)
    for _ in range(200):
        change(top / "old", chance)
    for number, name in enumerate(("old", "a.db")):
        send(
            node,
            StageArchive(Volume("v", str(top / "volume"), ()), number, OldMachine("old", (), str(top)).stream_archive(name)),
        )
        assert describe(top / f"volume/.incoming/{number}") == describe(top / name)


def test_changes_that_no_listing_shows_arrive(places):
    top, _, transfer = places
    (top / "old/inner").mkdir()
    for is_last, text in ((False, "spring"), (True, "summer")):
        (top / "old/inner/page").write_text(text)
        os.utime(top / "old/inner/page", (1000, 1000))
        set_attribute(top / "old/inner", DEFAULT, access_list(os.geteuid()))
        set_attribute(top / "old", f"user.{text}", b"x")
        if is_last and "user.spring" in os.listxattr(top / "old"):
            os.removexattr(top / "old", "user.spring")
        transfer.stage(is_last=is_last)
    assert describe(top / "volume/.incoming/0") == describe(top / "old")


def test_a_hard_link_in_a_renamed_folder_stays_one_file(places, monkeypatch):
    top, _, transfer = places
    make_all_old(top, monkeypatch)
    (top / "old/download").write_text("film")
    (top / "old/new").mkdir()
    (top / "old/new/film").hardlink_to(top / "old/download")
    transfer.stage(is_last=False)
    (top / "old/new").rename(top / "old/seen")
    transfer.stage(is_last=True)
    assert describe(top / "volume/.incoming/0") == describe(top / "old")


def test_a_write_within_the_same_second_of_the_last_pass_is_noticed(places, monkeypatch):
    top, _, transfer = places
    os.utime(top / "a.db", (1000, 1000))
    replace_program(
        top, monkeypatch, "tar", '"$real" "$@"; case "$*" in *./a.db) touch -d @1000.5 "${0%/bin/*}/a.db";; esac'
    )
    with pytest.raises(PiclusterError, match=r"a\.db differs"):
        transfer.stage(is_last=True)


def test_a_disk_that_is_mounted_between_the_passes_ends_the_copy(places, monkeypatch):
    top, _, transfer = places
    transfer.stage(is_last=False)
    mount = shlex.quote(f"/dev/sda1 {top}/old ext4 rw 0 0")
    replace_program(top, monkeypatch, "cat", f'$real "$@" && if [ "$1" = /proc/self/mounts ]; then echo {mount}; fi')
    with pytest.raises(PiclusterError, match="/old was mounted or unmounted on old during the copy"):
        transfer.stage(is_last=True)
