"""Memory runs out on a Pi with a kernel of its own: only there the memory controller and the daemons' scores are real."""

import shlex

import pytest

from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.own_kernel import Board, kernel

SERVICE = """
[services.diary]
unit = "diary.service"
address = "web"
files = { "/etc/systemd/system/diary.service" = "unit" }
"""
LEAK = "import time\npages = []\nwhile True: pages.append(bytearray(1 << 20)); time.sleep(0.02)"


@pytest.fixture(autouse=True)
def _kernel():
    kernel()


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=420.0)
def test_a_kill_by_the_kernel_is_told_with_its_cause(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text() + SERVICE)
    (stage.desk / "unit").write_text("[Service]\nExecStart=/bin/sleep infinity\n")
    stage.picluster("up", "--yes", most_s=200.0)
    board = Board(stage, "pi2")
    board.plug()
    board.wait()
    stage.until(lambda: "diary" in board.run("cat", "/run/picluster-executor/units", code=None), "its executor runs", 90.0)

    def leak(limit, reason):
        board.run("systemd-run", "--slice=picluster-diary.slice", f"-pMemoryMax={limit}", "python3", "-c", shlex.quote(LEAK))
        event = f"out-of-memory reason={reason} service=diary"
        stage.until(lambda: event in board.run("journalctl", "--unit=picluster"), event, 90.0)

    for name in ("pi1", "pi3"):
        stage.pi(name).run("/opt/picluster/bin/picluster", "standby", check=False)
    stage.until(lambda: board.run("systemctl", "is-active", "diary", code=None) == "active\n", "it has the service", 90.0)
    leak("40M", "limit")
    leak("infinity", "node")
    assert board.run("dmesg").count("Killed process") == 2
