"""The command that cuts a node, run with a trigger and programs of the test's own."""

from __future__ import annotations

import pytest

from picluster.power.drill.drill import CUT, build_crash_command
from tests.no_reboot import run_harmless
from tests.patience import until


def cut_on_files(tmp_path, trigger):
    """Run the line with a trigger and a command that are the test's own; returns the file that the command writes to."""
    asked, programs = tmp_path / "asked", tmp_path / "programs"
    programs.mkdir()
    line = build_crash_command(str(trigger), ("end", "now", "at once"))
    run_harmless(line, programs, end=f'echo "$1, $2" >{asked}', sync=f"true >{tmp_path}/synced")
    assert (tmp_path / "synced").exists()
    return asked


def test_the_line_that_cuts_writes_to_the_trigger(tmp_path):
    trigger = tmp_path / "trigger"
    trigger.touch()
    asked = cut_on_files(tmp_path, trigger)
    until(lambda: trigger.read_text() == "b\n", "the key is there")
    assert not asked.exists()


@pytest.mark.parametrize("there", [True, False], ids=["refuses", "missing"])
def test_the_line_that_cuts_runs_the_command_where_no_trigger_takes_the_key(tmp_path, there):
    trigger = tmp_path / "trigger"
    if there:
        trigger.mkdir()  # nobody writes to a directory, not even root
    asked = cut_on_files(tmp_path, trigger)
    until(lambda: asked.exists() and asked.read_text() == "now, at once\n", "the command has run")
    assert trigger.exists() == there


def test_a_node_is_cut_by_its_kernel_or_else_by_systemd():
    assert build_crash_command("/proc/sysrq-trigger", ("systemctl", "reboot", "--force", "--force")) == CUT
