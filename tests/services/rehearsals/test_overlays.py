"""A copy can use a share as its user can.

A user namespace stands in for a server with root_squash: root has no special rights over a folder whose group it lacks.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

MOUNT = """
import pathlib, sys
from picluster.services.rehearsals.system.stand_ins import mount_overlay
mount_overlay(sys.argv[1], pathlib.Path("copy").absolute())
pathlib.Path("of-root").touch()
"""
STORY = """
mount -t tmpfs -o mode=755 tmpfs scratch
cd scratch
"$@" "$0"
setpriv --reuid=1000 --regid=1000 --clear-groups sh -ec 'cat copy/old; touch copy/new'
stat -c %u:%g of-root
"""
UNMAPPED = 70_000


@pytest.mark.needs("root", "unshare")
@pytest.mark.parametrize(("group", "mode"), [(1000, 0o700), (UNMAPPED, 0o770), (UNMAPPED, 0o700)])
def test_the_user_of_a_share_reads_it_and_writes_beside_it(group, mode):
    with tempfile.TemporaryDirectory() as folder:
        share = Path(folder, "films, 16:9")
        for path in (share, Path(folder, "scratch")):
            path.mkdir()
        (share / "old").write_text("film\n")
        os.chown(share, 1000, group)
        share.chmod(mode)
        waiting = ["unshare", "--user", "--mount", "sh", "-c", 'echo; read mapped; exec "$@"', "-"]
        command = [*waiting, "sh", "-ec", STORY, share, sys.executable, "-c", MOUNT]
        with subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as story:
            story.stdout.readline()
            for table in ("uid_map", "gid_map"):
                Path(f"/proc/{story.pid}/{table}").write_text("0 0 65536")
            assert story.communicate("\n", 120)[0].split() == ["film", "0:0"]
        assert list(share.iterdir()) == [share / "old"]
