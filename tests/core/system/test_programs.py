"""A file system that has to be released: who uses it ends, and nobody else."""

import subprocess
import tempfile
from pathlib import Path

import pytest

from picluster.core.system.programs import end_users, run, unmount
from picluster.errors import VolumeError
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
            end_users(place)
            assert user.wait(10) == -9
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
