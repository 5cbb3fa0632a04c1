"""A write beside a closed volume fails, and all that may change its folder still can: on real ext4 and btrfs."""

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import replace

import pytest

from picluster.controller.edits.remote import carry
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import VOLUMES_ROOT
from picluster.volumes.remote import delete_volume
from picluster.volumes.rules.lineage import Lineage
from picluster.volumes.system.btrfs import VolumeFiles
from picluster.volumes.system.write_guard import NOTES, WriteGuard, find_guarded_name
from tests.loops import MISSING
from tests.volumes.system.pi import Pi

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "btrfs", "mke2fs"),
    pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}"),
]
CHANGE = """
import sys
from picluster.provision.remote.lock import Node, lock_node
with lock_node(Node(sys.argv[1]), ""):
    print("locked", flush=True)
    sys.stdin.read()
"""


class GuardedPi(Pi):
    def __init__(self, directory, last):
        super().__init__(directory, last, size="900M")
        self.move_path_to_card()
        self.folder = self.file.parent
        self.node = Node(str(self.place))
        for path in (VOLUMES_ROOT, "/run", "/proc"):
            self.node.locate(path).mkdir(parents=True)
        self.node.locate("/proc/self").symlink_to("/proc/self")
        self.files = VolumeFiles(self.node.locate(VOLUMES_ROOT), "pi1")
        self.logged = []
        self.guard = WriteGuard(lambda _volume: self.files.turn(self.volume) > 0, self.logged.append, self.place)

    def renew(self):
        self.guard.renew(replace(self.volume, path="/srv/diary"))

    def use_and_close(self):
        self.open(1).renew()
        self.write(b"today")
        self.files.close(self.volume)


def is_writable(folder):
    try:
        (folder / "stray").touch()
    except PermissionError:
        return False
    (folder / "stray").unlink()
    return True


@pytest.fixture
def last():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def pi(tmp_path, last):
    return GuardedPi(tmp_path, last)


def test_only_folders_that_no_package_has_are_guarded():
    paths = ("/srv/diary", "/var/lib/mosquitto", "/srv/tftp", "/srv/ftp", "/srv", "/srv/diary/inner", "/home/pi/diary")
    assert [path for path in paths if find_guarded_name(path)] == ["/srv/diary"]


def test_a_write_fails_from_the_close_until_the_next_open(pi):
    pi.use_and_close()
    assert not is_writable(pi.folder)
    assert pi.open(2).file.read_bytes() == b"today"
    assert is_writable(pi.folder)
    assert pi.logged == []


def test_the_first_data_can_be_put_there_until_the_volume_has_begun(pi):
    pi.renew()
    pi.files.prepare(pi.volume)
    pi.renew()
    pi.write(b"first")
    assert pi.open(1).file.read_bytes() == b"first"
    pi.use_and_close()
    assert not is_writable(pi.folder)


@pytest.mark.parametrize("is_empty", [False, True])
def test_data_that_begins_anew_as_for_a_restore_does_not_inherit_the_flag(pi, is_empty):
    pi.use_and_close()
    pi.files.drop_live(pi.volume)
    if is_empty:
        pi.files.begin_empty(pi.volume, Lineage())
    assert is_writable(pi.open(2).folder)


@pytest.mark.parametrize("is_open", [False, True])
def test_the_folder_is_writable_just_while_the_node_is_changed(pi, is_open):
    pi.use_and_close()
    if is_open:
        pi.open(2)
    command = [sys.executable, "-c", CHANGE, pi.place]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as change:
        assert change.stdout.readline() == b"locked\n"
        assert pi.files.is_mounted(pi.volume) == is_open
        pi.files.close(pi.volume)
        pi.renew()
        os.chown(pi.folder, 1234, 99)
        assert is_writable(pi.folder)
    pi.renew()
    assert not is_writable(pi.folder)


def test_an_edit_brings_the_data_into_the_folder(pi):
    pi.write(b"first")
    pi.use_and_close()
    carry.write_json_note(pi.node, carry.JOURNAL, {"made": []})
    job = carry.DataCopy("diary", "/srv/diary", "btrfs", "", "/srv/diary")
    carry.copy_volume_data(pi.node, "me", [job], [])
    assert pi.file.read_bytes() == b"today"
    shutil.rmtree(pi.node.locate("/srv/diary.before-edit"))


def test_a_purge_deletes_a_folder_that_a_killed_replicator_has_left(pi):
    pi.use_and_close()
    delete_volume.delete_volume(pi.node, "me", "gone", "", "/srv/diary", [])
    assert not pi.folder.exists()


def test_a_replicator_that_ends_leaves_no_flag_even_below_an_open_volume(pi):
    pi.use_and_close()
    pi.open(2).guard.end()
    pi.renew()
    pi.files.close(pi.volume)
    pi.folder.rmdir()
    assert not [*(pi.place / NOTES).iterdir()]


def test_a_flag_is_known_after_a_power_cut_and_one_that_was_cleared_does_not_return(pi):
    pi.use_and_close()
    subprocess.run(["sync", pi.folder], check=True)
    card = pi.after_a_power_cut().place
    assert not is_writable(card / "srv/diary")
    with lock_node(Node(str(card)), ""):
        assert is_writable(card / "srv/diary")
    pi.guard.end()
    assert is_writable(pi.after_a_power_cut().place / "srv/diary")


def test_a_flag_of_the_owner_stays(pi):
    subprocess.run(["chattr", "+i", pi.folder], check=True)
    pi.use_and_close()
    pi.guard.end()
    assert not is_writable(pi.folder)


@pytest.mark.parametrize("obstacle", ["file system", "link"])
def test_a_folder_that_takes_no_flag_is_used_and_named_once(pi, last, obstacle):
    pi.folder.rmdir()
    if obstacle == "link":
        pi.node.locate("/elsewhere").mkdir()
        pi.folder.symlink_to("../elsewhere")
    else:
        subprocess.run(["mount", "-t", "ramfs", "none", pi.folder.parent], check=True)
        last.callback(subprocess.run, ["umount", "--lazy", pi.folder.parent], check=True)
    pi.use_and_close()
    pi.renew()
    assert [line.partition(":")[0] for line in pi.logged] == ["/srv/diary stays writable while diary is closed"]
    with lock_node(pi.node, ""):
        assert is_writable(pi.folder)


def test_a_flag_that_cannot_be_cleared_is_named(pi, last):
    pi.use_and_close()
    subprocess.run(["mount", "-o", "bind,ro", pi.folder.parent, pi.folder.parent], check=True)
    last.callback(subprocess.run, ["umount", "--lazy", pi.folder.parent], check=True)
    with pytest.raises(Failure, match=r"/srv/diary is still immutable .*Read-only"), lock_node(pi.node, ""):
        pass
    pi.guard.end()
    assert "/srv/diary cannot be made writable" in pi.logged[0]
