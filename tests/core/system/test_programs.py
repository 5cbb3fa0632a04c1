"""A file system that has to be released: who uses it ends, and nobody else."""

import os
import subprocess
import tempfile
from pathlib import Path

import pytest

from picluster.core.portable.processes import capture
from picluster.core.system.mounts import mount_at
from picluster.core.system.programs import device_of, kill_mount_users, run, unmount
from picluster.errors import BackupError, VolumeError
from tests.patience import PATIENCE_S
from tests.support.isolation import isolated


@isolated
def test_only_the_users_of_this_file_system_end():
    place = Path(tempfile.mkdtemp())
    run("mount", "-t", "tmpfs", "none", str(place))
    # As in a container, which has another directory at the same path.
    inside = f"mount -t tmpfs none {place} && cd {place} && echo ready && exec sleep 60"
    with (
        subprocess.Popen(["sleep", "60"], cwd=place) as user,
        subprocess.Popen(["unshare", "--mount", "sh", "-c", inside], stdout=subprocess.PIPE) as other,
    ):
        try:
            assert other.stdout.readline() == b"ready\n"
            kill_mount_users(place)
            assert user.wait(PATIENCE_S) == -9
            with pytest.raises(subprocess.TimeoutExpired):
                other.wait(0.5)
            unmount(place, lazily=False)
            assert not place.is_mount()
        finally:
            user.kill()
            other.kill()


def test_an_error_has_its_cause_and_not_the_hint_below():
    with pytest.raises(VolumeError, match=r"failed: unknown type$"):
        run("sh", "-c", "printf 'unknown type\\n    see dmesg\\n' >&2; exit 32")


def test_a_program_gets_its_input_and_its_outputs_stay_apart():
    done = capture(["sh", "-c", "cat; echo $WHO >&2; exit 3"], 60, text="ä", environment={"WHO": "me", "PATH": os.defpath})
    assert done == (3, "ä", "me\n")


def test_a_program_that_hangs_is_killed_and_fails_with_the_callers_kind_of_error():
    with pytest.raises(BackupError, match=r"sleep did not finish within 0\.1 s"):
        run("sleep", "600", most_s=0.1, kind=BackupError)


@isolated
def test_every_change_of_mounts_is_seen():
    place = Path(tempfile.mkdtemp(" with a space"))
    assert mount_at(place) is None
    for source in ("lower", "upper"):
        run("mount", "-t", "tmpfs", source, str(place))
        assert device_of(place) == Path(source)
    run("umount", str(place))
    assert device_of(place) == Path("lower")
    unmount(place)
    assert mount_at(place) is None
