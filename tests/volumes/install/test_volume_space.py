"""Volumes that would fill a card are refused before anything is changed, and the plan says what they reserve."""

from dataclasses import replace

import pytest

from picluster.inventory import load
from picluster.volumes.install.volume_space import COPIES, spare_bytes
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, plan

GB = 10**9
VOLUMES = """
[volumes.home]
nodes = ["pi1", "pi2"]
keep = "10 s"
size = "4 GB"
[volumes.files]
nodes = ["pi1", "pi2"]
keep = "every write"
size_mb = 8000
disks = { pi2 = "S5" }
[services.home]
unit = "home.service"
address = "web"
volumes = ["home", "files"]
"""


def planned(free, node="pi1", volumes=VOLUMES, **sizes):
    sizes = {f"{COPIES}/{name.replace('_', '.')}": size for name, size in sizes.items()}
    facts = replace(BOOKWORM, space={COPIES: free}, sizes=sizes)
    return plan(node, facts, load(INVENTORY + volumes, "home.toml"), replace(MATERIAL, volume_key=b"private"))


def test_the_plan_says_what_volumes_reserve():
    found = planned(20 * GB)
    assert found.problem == ""
    assert found.notes == ("volumes reserve 12.0 GB (home 4.0 GB, files 8.0 GB) on its card, which has 20.0 GB free",)


@pytest.mark.parametrize("free", [3 * GB, 12 * GB + 10**8])
def test_volumes_that_leave_the_system_no_room_are_refused(free):
    found = planned(free)
    assert found.problem.startswith("volumes need 12.0 GB (home 4.0 GB, files 8.0 GB) on its card")
    assert "Lower size_mb in [volumes.files]" in found.problem
    assert found.changes == ()


def test_only_what_is_not_reserved_yet_counts():
    assert planned(0, home_btrfs=4 * GB, files_drbd=8 * GB - 4_095).problem == ""
    assert "need 3.0 GB (home)" in planned(2 * GB, home_btrfs=GB, files_drbd=8 * GB).problem
    assert "need 4.0 GB (home)" in planned(2 * GB, "pi2").problem, "the other one is on a disk"


def test_a_small_card_keeps_less_free():
    assert spare_bytes(replace(BOOKWORM, free_bytes=GB // 2, used_bytes=GB // 2)) == GB // 20


def test_a_growing_volume_needs_only_its_first_space():
    growing = VOLUMES.replace('size = "4 GB"\n', "")
    assert planned(GB, "pi2", growing).problem == planned(0, "pi2", growing, home_btrfs=9 * GB).problem == ""
    problem = planned(GB // 2, "pi2", growing).problem
    assert "need 300 MB (home)" in problem
    assert "size" not in problem
