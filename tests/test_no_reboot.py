"""Tests cannot reboot the machine that runs them. Nothing here runs what it looks at."""

import subprocess

import pytest

from picluster.power.drill.drill import CUT
from tests.no_reboot import dangers, run_harmless, without_permission

CAP_SYS_BOOT = 22  # linux/capability.h


@pytest.mark.parametrize("line", [CUT, "systemctl reboot", "echo b >/proc/sysrq-trigger", "sleep 1; reboot -f", "init 6"])
def test_a_line_that_could_reboot_a_machine_is_recognised(line):
    assert dangers(line)


def test_what_is_refused_does_not_run(tmp_path):
    # It would do nothing but leave a file: what it names is only its name.
    left = tmp_path / "reboot"
    with pytest.raises(AssertionError, match="could reboot the machine"):
        run_harmless(f"true >{left}", tmp_path)
    assert not left.exists()


def test_a_command_has_no_permission_to_reboot():
    status = subprocess.run(
        without_permission("cat", "/proc/self/status"), capture_output=True, text=True, check=True, timeout=30
    ).stdout
    sets = dict(line.split(":\t") for line in status.splitlines() if line.startswith("Cap"))
    assert not int(sets["CapEff"], 16) >> CAP_SYS_BOOT & 1
    assert not int(sets["CapPrm"], 16) >> CAP_SYS_BOOT & 1
