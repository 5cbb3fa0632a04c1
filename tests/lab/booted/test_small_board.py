"""What a small Pi is told of its memory, and which quota a process gets."""

import pytest

from picluster.lab.booted.control_groups import UNLIMITED
from picluster.lab.booted.hardware import A1_CARD
from picluster.lab.booted.small_board import format_meminfo, unit_of


@pytest.mark.parametrize(
    ("path", "unit"),
    [
        ("/lab-pi1/payload/init.scope", "init.scope"),
        ("/session-2.scope/lab-pi1/payload/system.slice/wiki.service/inner.scope", "wiki.service"),
        ("/session-2.scope/lab-pi1/supervisor", ""),
        ("/lab-pi10/payload/init.scope", ""),
    ],
)
def test_a_process_belongs_to_the_outermost_unit_of_its_own_pi(path, unit):
    assert unit_of(f"1:cpu:/lab-pi1/earlier.service\n0::{path}\n", "lab-pi1") == unit


@pytest.mark.parametrize(("used_mb", "available_mb"), [(100, 830), (900, 30), (901, 30), (0, 900)])
def test_cached_files_are_available_and_files_in_memory_are_not(used_mb, available_mb):
    counters = {"active_file": 10 << 20, "inactive_file": 20 << 20, "shmem": 40 << 20}
    lines = format_meminfo(900 << 20, used_mb << 20, counters).splitlines()
    assert lines[2].split() == ["MemAvailable:", str(available_mb << 10), "kB"]
    assert set(map(len, lines)) == {27}


def test_the_limits_of_a_card_in_version_2():
    assert A1_CARD.describe_for_io_max() == "rbps=22000000 wbps=10000000 riops=1500 wiops=500"
    assert UNLIMITED.describe_for_io_max() == "rbps=max wbps=max riops=max wiops=max"
