import subprocess

import pytest

from picluster.provision.remote.node import Node
from tests.loops import small_file_system


@pytest.fixture
def node(tmp_path):
    """Its root is an ext4 of 300 MB, and its /run is in memory."""
    image = tmp_path / "card"
    root = tmp_path / "root"
    root.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-b", "4096", "-O", "^has_journal", image, "300M"], check=True, capture_output=True)
    subprocess.run(["mount", "-o", "loop,nobarrier,noinit_itable", image, root], check=True)
    try:
        with small_file_system(root / "run", 1_000_000):
            (root / "run/picluster-card").mkdir()
            (root / "var/lib/picluster/images").mkdir(parents=True)
            yield Node(str(root))
    finally:
        subprocess.run(["umount", "--lazy", root], check=True)
