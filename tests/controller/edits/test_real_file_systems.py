"""A node moves the data out of real file systems: those that the replicator makes, and the ext4 of a mirror."""

import os
import secrets
import shutil
import subprocess
from contextlib import ExitStack
from dataclasses import replace

import pytest

from picluster.controller.edits.remote import carry
from picluster.core.model.containers import Volume, disk_label
from picluster.core.system.network.namespaces import run_isolated
from picluster.services.volume_data.remote import kept
from picluster.volumes.remote import delete_volume, holdings
from picluster.volumes.system.btrfs import VolumeFiles
from tests.loops import MISSING, loop_device
from tests.provision.remote.stage import Pretended

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "btrfs", "mke2fs"),
    pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}"),
]


@pytest.fixture
def pi(tmp_path):
    pi = Pretended(tmp_path)
    for name in ("btrfs", "cp", "findfs", "losetup", "mount", "umount", "du", "find"):
        (pi.programs / name).symlink_to(shutil.which(name))
    pi.at(holdings.VOLUMES_ROOT).mkdir(parents=True)
    pi.at("/proc/self").symlink_to("/proc/self")
    return pi


def new_serial():
    """libblkid's cache names a device for two seconds after an earlier test has detached it."""
    return secrets.token_hex(6).upper()


def carried(pi, kind, serial=""):
    """What the directory has after all steps."""
    node, disks = pi.node(), [serial] * bool(serial)
    carry.hold_units(node, "me", {}, ["diary.service"])
    carry.copy_volume_data(node, "me", [carry.DataCopy("diary", "/srv/diary", kind, serial, "/srv/diary")], disks)
    carry.switch_volumes(node, "me", ["diary"], "", disks)
    carry.release_units(node, "me", [])
    assert not [*pi.at(holdings.VOLUMES_ROOT).glob("diary*")]
    assert not [*pi.at("/run").glob("picluster-edit-*")]
    return pi.at("/srv/diary/note")


def brought_back(pi, kind, disks=()):
    """What was set aside is listed, swapped into a folder, and deleted. What the folder had is kept, and comes back too."""
    volume = kept.VolumePlace("diary", "/srv/diary", is_copied=False)
    node, search = pi.node(), kept.KeptSearch("pi1", [volume], disks)

    def swap_in(kind, aside):
        [piece] = (piece for piece in kept.list_kept_data(node, search).pieces if piece.kind == kind)
        assert (piece.volume, piece.bytes > 0) == ("diary", True)
        kept.stage_kept_data(node, "me", search, piece.place, volume)
        kept.swap_staged_data(node, "me", kept.Swap(volume.path, False, piece.folders, aside))
        kept.delete_kept_data(node, "me", search, piece.place)
        assert piece.place not in [other.place for other in kept.list_kept_data(node, search).pieces]
        return pi.at("/srv/diary/note").read_text()

    pi.put("/srv/diary/note", "meanwhile")
    found = swap_in(kind, ".replaced-all-1")
    assert swap_in("replaced", ".replaced-all-2") == "meanwhile"
    shutil.rmtree(pi.at("/srv/diary/.replaced-all-2"))
    assert {file.name for file in pi.at("/srv/diary").iterdir()} - {"lost+found"} == {"note"}
    return found


@pytest.mark.parametrize("where", ["mounted", "released", "disk"])
def test_out_of_btrfs(pi, tmp_path, where):
    serial = new_serial() * (where == "disk")
    volume = Volume("diary", str(pi.at("/srv/diary")), ("pi1",), 4, 150)
    files = VolumeFiles(pi.at(holdings.VOLUMES_ROOT), "pi1")
    pi.put("/srv/diary/note", "the first day")
    with ExitStack() as last:
        if serial:
            device = last.enter_context(loop_device(tmp_path / "ssd", 300_000_000))
            subprocess.run(["mkfs.btrfs", "-q", f"--label={disk_label(serial)}", device], check=True)
            volume = replace(volume, disks=(("pi1", serial),))
        last.callback(files.release, volume)
        last.callback(files.close, volume)
        files.prepare(volume)
        files.open(volume, 1)
        files.snapshot(volume, 1)
        os.chown(pi.put("/srv/diary/note", "today", 0o600), 1234, 99)
        files.close(volume)
        if where == "released":
            files.release(volume)
        note = carried(pi, "btrfs", serial)
        assert (note.read_text(), note.stat().st_uid, note.stat().st_mode & 0o777) == ("today", 1234, 0o600)
        assert pi.at("/srv/diary.before-edit/note").read_text() == "the first day"
        files.prepare(volume)
        assert files.turn(volume) == 0, "the name is free"
        assert brought_back(pi, "before-edit", [serial] * bool(serial)) == "today"
        assert brought_back(pi, "in-the-way") == "the first day"


def test_out_of_a_mirror_whose_file_is_attached(pi):
    file, data = pi.at(f"{holdings.VOLUMES_ROOT}/diary.drbd"), pi.put("/data/note", "today").parent
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", data, file, "20M"], check=True, capture_output=True)
    with loop_device(file, 22_000_000) as device, os.fdopen(os.open(device, os.O_RDWR | os.O_EXCL)):
        assert carried(pi, "drbd").read_text() == "today"
    assert [*pi.at(holdings.VOLUMES_ROOT).glob("_set-aside/*/diary.drbd")]
    assert brought_back(pi, "before-edit") == "today"


def test_a_volume_that_was_left_mounted_at_its_path_is_deleted(pi):
    files, volume = (
        VolumeFiles(pi.at(holdings.VOLUMES_ROOT), "pi1"),
        Volume("diary", str(pi.at("/srv/diary")), ("pi1",), 4, 150),
    )

    def delete():
        files.prepare(volume)
        files.open(volume, 1)
        delete_volume.delete_volume_data(pi.node(), "diary")
        assert (files.is_mounted(volume), list(pi.at(holdings.VOLUMES_ROOT).iterdir())) == (False, [])
        return 0

    # A namespace that another test makes meanwhile would copy the mounts, and keep the loop device attached.
    assert run_isolated(delete, users=False) == 0


def test_a_volume_on_a_disk_is_measured_and_deleted_beside_one_that_is_in_use(pi, tmp_path):
    files, serial = VolumeFiles(pi.at(holdings.VOLUMES_ROOT), "pi1"), new_serial()
    names = ("diary", "diary-2")
    volumes = [Volume(name, str(pi.at(f"/srv/{name}")), ("pi1",), 4, 150, disks=(("pi1", serial),)) for name in names]
    with loop_device(tmp_path / "ssd", 300_000_000) as device, ExitStack() as last:
        subprocess.run(["mkfs.btrfs", "-q", f"--label={disk_label(serial)}", device], check=True)
        for volume in volumes:
            last.callback(files.release, volume)
            last.callback(files.close, volume)
            pi.put(f"/srv/{volume.name}/note", "x" * 3_000_000)
            files.prepare(volume)
            files.open(volume, 1)
            files.snapshot(volume, 1)
        assert 3_000_000 <= delete_volume.measure_volume(pi.node(), "diary", serial) < 40_000_000
        for _ in range(2):
            delete_volume.delete_volume_data(pi.node(), "diary", serial)
        assert delete_volume.measure_volume(pi.node(), "diary", serial) == 0
        assert not [*pi.at(holdings.VOLUMES_ROOT).glob("diary"), *pi.at(holdings.VOLUMES_ROOT).glob("diary.*")]
        assert (files.is_mounted(volumes[1]), pi.at("/srv/diary-2/note").stat().st_size) == (True, 3_000_000)


def test_a_mirror_on_a_disk_is_detached_and_deleted_with_its_marks(pi, tmp_path):
    serial, disk = new_serial(), pi.put(f"{holdings.VOLUMES_ROOT}/diary.first", "").with_suffix(".disk")
    with loop_device(tmp_path / "ssd", 300_000_000) as device, ExitStack() as last:
        subprocess.run(["mkfs.btrfs", "-q", f"--label={disk_label(serial)}", device], check=True)
        disk.mkdir()
        subprocess.run(["mount", device, disk], check=True)
        last.callback(subprocess.run, ["umount", "--quiet", "--lazy", disk], check=False)
        (disk / "diary.drbd").write_bytes(bytes(2_000_000))
        subprocess.run(["losetup", "--find", disk / "diary.drbd"], check=True)
        assert delete_volume.measure_volume(pi.node(), "diary", serial) == 2_000_000
        delete_volume.delete_volume_data(pi.node(), "diary", serial)
        assert (delete_volume.measure_volume(pi.node(), "diary", serial), list(pi.at(holdings.VOLUMES_ROOT).iterdir())) == (
            0,
            [],
        )
