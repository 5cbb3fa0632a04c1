"""Data moves with its service: a diary that is written all the time, while Pis lose their power and return. One has it on a
disk, the other one on its card.

Not covered: a volume that grows during a restore or a migration.
"""

import json
import subprocess
import time
from contextlib import suppress
from itertools import pairwise

from picluster.agent.system.control import fetch_local_status
from picluster.errors import ControlError
from tests.loops import loop_device, write_lsblk
from tests.machines.cluster.reports import find_successor, list_events, list_reasons
from tests.machines.support.copies import run_in_newest_copy
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.support.real_time import promised

KEEP_S, LEASE_S = 4, 4
BUSY_S = 3
"""What this machine may add while it boots another Pi."""
REPLICATOR, EXECUTOR = "picluster-volumes.service", "picluster-executor.service"
SERVICES = """
[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "4 s"
size_mb = 150
disks = { pi1 = "SSD1" }

[services.diary]
unit = "diary.service"
address = "web"
files = { "/etc/systemd/system/diary.service" = "diary/unit", "/usr/local/bin/diary" = "diary/run" }
volumes = ["diary"]

[services.reader]
unit = "reader.service"
address = "web"
files = { "/etc/systemd/system/reader.service" = "diary/reader" }
volumes = ["diary"]
"""
READER = "[Service]\nExecStart=/usr/bin/tail --follow=name --retry /srv/diary/lines\nStandardOutput=null\n"
UNIT = "[Service]\nExecStart=/usr/local/bin/diary\n"
RUN = """#!/usr/bin/python3
import os, time
with open("/srv/diary/lines", "a") as file:
    while True:
        print(f"{time.time():.3f}", file=file, flush=True)
        os.fsync(file.fileno())
        time.sleep(0.1)
"""


def lines(stage, name):
    """What has been written on this Pi, as its service would find it."""
    file = stage.pi(name).host_path_of("/srv/diary/lines")
    return [float(line) for line in file.read_text().splitlines()] if file.exists() else []


def writes(stage, name):
    """Whether the service writes on this Pi now."""
    return name in stage.world.running and bool(found := lines(stage, name)) and found[-1] > time.time() - 1


def refuses_writes(stage, name):
    return "not permitted" in stage.pi(name).run("sh", "-c", "mkdir /srv/diary/stray 2>&1 && rmdir /srv/diary/stray; true")


def longest_pause(times):
    return max(later - earlier for earlier, later in pairwise(times))


@fresh(3, powered=False, most_s=480.0)
def test_data_follows_its_service(stage):
    with loop_device(stage.desk / "ssd", 307_200_000) as ssd:
        subprocess.run(["mkfs.ext4", "-q", "-L", "photos", ssd], check=True)
        follow(stage, ssd)
        subprocess.run(["findfs", "LABEL=picluster-SSD1"], check=True)


def replace_hung_replicator(stage):
    """That of pi1, which writes. Nothing else would end the time in which pi2's copy ages and counts as current."""

    def replicator(name):
        return stage.pi(name).run("systemctl", "show", "--value", "--property=MainPID", REPLICATOR).strip()

    def copied_until():
        return float(f"0 {run_in_newest_copy(stage.pi('pi2'), 'diary', 'tail -n 1 lines')}".split()[-1])

    before, hung = {name: replicator(name) for name in stage.names}, time.time()
    stage.pi("pi1").run("kill", "-STOP", before["pi1"])
    stage.until(lambda: copied_until() > hung + KEEP_S, "copies go on", 90.0)
    assert [name for name in stage.names if replicator(name) != before[name]] == ["pi1"]
    assert writes(stage, "pi1")
    stage.settled("diary")


def restart_executor_late(stage):
    """The volume stays open while the agent renews its lease. After that, its program must not write on beside it."""
    pi, late = stage.pi("pi1"), f"/run/systemd/system/{EXECUTOR}.d"
    waits = '[Service]\\nExecStartPre=sh -c "until test -e /run/go; do sleep 0.1; done"\\n'
    pi.run("sh", "-c", f"mkdir {late}; printf '{waits}' >{late}/late.conf; systemctl daemon-reload")
    pi.run("systemctl", "kill", "--signal=KILL", "--kill-whom=main", EXECUTOR)
    killed_s = time.time()
    stage.until(lambda: lines(stage, "pi1")[-1] > killed_s + 6, "it writes for longer than a lease")
    pi.run("systemctl", "kill", "--signal=STOP", "--kill-whom=main", "picluster.service")
    stage.until(lambda: pi.run("systemctl", "show", "--value", "-pMainPID", "diary").strip() == "0", "it has ended", 40.0)
    stage.until(lambda: refuses_writes(stage, "pi1"), "a stray write fails")
    pi.run("touch", "/run/go")
    stage.until(lambda: writes(stage, "pi1") or writes(stage, "pi2"), "it writes again", 60.0)
    stage.settled("diary")
    if not writes(stage, "pi1"):
        stage.picluster("move", "web", "--to", "pi1")
        stage.until(lambda: writes(stage, "pi1"), "it is back on the first node", 40.0)


def write_beyond_copy(stage):
    """Make sure that pi1 has a line that pi2 lacks. A power cut right after a snapshot would leave nothing to keep."""
    stage.pi("pi1").run("systemctl", "kill", "--signal=STOP", "--kill-whom=main", REPLICATOR)
    count = len(lines(stage, "pi1"))
    stage.until(lambda: len(lines(stage, "pi1")) > count + 2, "it writes after its last snapshot")
    return lines(stage, "pi1")[-2]  # the last one may not be synced yet


def reboot_all(stage):
    """The service is stopped first, so that the other Pi has everything. It starts again by itself."""
    stopped = set()

    def has_ended():
        with suppress(ControlError):
            services = fetch_local_status(stage.world.run_dir("pi1")).cluster.services
            stopped.update(service.name for service in services if service.stopped)
        return reboot.poll() is not None

    with stage.begun("reboot", "--yes") as reboot:
        stage.until(has_ended, "all have booted", 120.0)
        assert (reboot.returncode, "diary" in stopped) == (0, True), reboot.stdout.read()


def follow(stage, ssd):
    new(stage)
    put_cards_in(stage, *stage.names)
    write_lsblk(stage.pi("pi1").host_path_of("/usr/local/bin/lsblk"), ssd, "SSD1")
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text() + SERVICES)
    (stage.desk / "diary").mkdir()
    (stage.desk / "diary/unit").write_text(UNIT)
    (stage.desk / "diary/run").write_text(RUN)
    (stage.desk / "diary/run").chmod(0o755)
    (stage.desk / "diary/reader").write_text(READER)
    earlier = stage.pi("pi1").host_path_of("/srv/diary/earlier")
    earlier.parent.mkdir()
    earlier.write_text("from before")
    assert "ext4 “photos”, 307 MB" in stage.picluster("up", "--yes", code=2, most_s=200.0).text
    stage.picluster("up", "--yes", "--erase", "SSD1", most_s=200.0)
    stage.until(lambda: writes(stage, "pi1"), "it writes on the first node", 60.0)
    stage.picluster("services", "stop", "reader")
    stopped = time.time()
    stage.until(lambda: lines(stage, "pi1")[-1] > stopped, "its data stays open")
    stage.picluster("services", "start", "reader")
    stage.settled("diary")
    stage.until(lambda: find_successor(stage, "diary") == "pi2", "pi2 would take over")
    stage.until(lambda: len(lines(stage, "pi1")) > KEEP_S * 10, "more than may be lost was written")

    # A power cut loses what had not been copied yet, and no more.
    cut = time.time()
    uncopied = write_beyond_copy(stage)
    stage.world.cut("pi1")
    stage.until(lambda: writes(stage, "pi2"), "it writes on the second node", 40.0)
    kept = lines(stage, "pi2")
    assert uncopied not in kept
    assert cut - max(line for line in kept if line < cut) < promised(KEEP_S + BUSY_S)
    assert longest_pause(kept) < promised(KEEP_S + LEASE_S + BUSY_S)

    assert stage.pi("pi2").host_path_of("/srv/diary/earlier").read_text() == "from before"

    # It returns, and gets the newest data before it may run the service again.
    stage.world.plug("pi1")
    beyond = stage.pi("pi1").host_path_of("/var/lib/picluster-volumes/diary")
    stage.until(lambda: [*beyond.glob("kept/*")], "what it had beyond is kept", 60.0)
    assert any(f"{uncopied:.3f}" in file.read_text() for file in beyond.glob("kept/*/lines"))
    stage.settled("diary")
    stage.until(lambda: any("diary" in event["text"] for event in list_events(stage, "data-kept")), "the events name it")

    # A planned move loses nothing.
    written = lines(stage, "pi2")
    stage.picluster("move", "web", "--to", "pi1")
    stage.until(lambda: writes(stage, "pi1"), "it writes on the first node again", 40.0)
    stage.until(lambda: refuses_writes(stage, "pi2"), "a stray write fails")
    now = lines(stage, "pi1")
    assert now[: len(kept)] == kept
    assert now[: len(written)] == written
    assert longest_pause(now[len(kept) :]) < promised(BUSY_S)

    replace_hung_replicator(stage)
    restart_executor_late(stage)

    before = lines(stage, "pi1")[-1]
    reboot_all(stage)
    stage.until(lambda: writes(stage, "pi1") or writes(stage, "pi2"), "it writes again", 60.0)
    assert before in lines(stage, "pi1" if writes(stage, "pi1") else "pi2")
    stage.settled("diary")
    if not writes(stage, "pi1"):
        stage.picluster("move", "web", "--to", "pi1")
        stage.until(lambda: writes(stage, "pi1"), "it is back on the first node", 40.0)

    # Who was away while others wrote waits for the newest data, and says so.
    stage.world.cut("pi2")
    stage.until(lambda: not find_successor(stage, "diary"), "pi2 is missed")
    shows = ("/opt/picluster/bin/picluster", "volumes", "--json")
    stage.until(lambda: json.loads(stage.pi("pi1").run(*shows))["diary"]["current"] == ["pi1"], "pi2 is struck out")
    stage.until(lambda: ("one-copy",) in list_reasons(stage, "diary"), "pi1 reports it")
    struck = time.time()
    stage.until(lambda: lines(stage, "pi1")[-1] > struck, "something is written that pi2 does not have")
    last = lines(stage, "pi1")[-1]
    stage.world.cut("pi1")
    stage.world.plug("pi2")
    stage.until(lambda: ("data-elsewhere", "pi1") in list_reasons(stage, "diary"), "it says where", 60.0)
    assert not writes(stage, "pi2")
    stage.world.plug("pi1")
    stage.until(lambda: writes(stage, "pi1"), "the service is back with the newest data", 60.0)
    assert last in lines(stage, "pi1")

    # A service that leaves the inventory stops first, so that its volume is closed and copied. It returns with all of it.
    stage.settled("diary")
    with_services = inventory.read_text()
    inventory.write_text(with_services.replace(SERVICES, ""))
    stage.picluster("up", "--yes", most_s=200.0)
    assert not any("/srv/diary" in stage.pi(name).run("cat", "/proc/mounts") for name in stage.names)
    assert not any(refuses_writes(stage, name) for name in stage.names)
    read = "mount -o loop,ro /var/lib/picluster-volumes/diary.btrfs /mnt && cat /mnt/*/lines; umount /mnt"
    copied, returned = max(map(float, stage.pi("pi2").run("sh", "-c", read).split())), time.time()
    inventory.write_text(with_services)
    stage.picluster("up", "--yes", most_s=200.0)
    stage.until(lambda: writes(stage, "pi1") or writes(stage, "pi2"), "it writes again", 60.0)
    assert max(line for line in lines(stage, "pi1" if writes(stage, "pi1") else "pi2") if line < returned) == copied

    # Without picluster the data is still there, and nothing else.
    stage.picluster("reset", "pi1", "--yes", "--force")
    pi = stage.pi("pi1")
    assert "picluster-volumes" not in pi.run("cat", "/proc/mounts")
    assert not pi.host_path_of("/var/lib/picluster-volumes/diary.btrfs").exists(), "it is on the disk"
    assert not pi.host_path_of("/etc/picluster/volumes.pem").exists()
    pi.run("rm", "-r", "/srv/diary")
