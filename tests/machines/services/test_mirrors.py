"""No write that a program was told is done gets lost, on Pis that mirror their data by DRBD and lose their power."""

import os
import subprocess
import sys
from contextlib import contextmanager
from itertools import cycle, islice, pairwise

import pytest

from picluster.core.model.backup import REFILLING_MARKER
from picluster.core.model.containers import derive_mirror_number
from tests.loops import loop_device, write_lsblk
from tests.machines.cluster.reports import ask_json
from tests.machines.services.test_backup import fixes, runs_on
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.machines.support.own_kernel import Board, complete, kernel, reporting_journals

CUTS = int(os.environ.get("CUTS", "1"))
SERVICES = """
[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "every write"
size_mb = 150
disks = { pi1 = "SSD1" }

[services.diary]
unit = "diary.service"
address = "web"
files = { "/etc/systemd/system/diary.service" = "diary/unit", "/usr/local/bin/diary" = "diary/run" }
volumes = ["diary"]
start_s = 120
stop_s = 60
"""
UNIT = "[Service]\nExecStart=/usr/local/bin/diary\n"
PORT, DATA = 7000, "/srv/diary"
FIRST = "/var/lib/picluster-volumes/diary.first"
DIARY = f"""#!/usr/bin/python3
# Writes each number that it is sent, and answers when that is on the disk.
import os, socketserver
lines = open("{DATA}/lines", "a+")
lines.seek(0)
last = max(map(int, lines.read().split()), default=0)
class Writer(socketserver.StreamRequestHandler):
    def handle(self):
        global last
        for line in self.rfile:
            if int(line) > last:
                last = int(line)
                print(last, file=lines, flush=True)
                os.fsync(lines.fileno())
            self.wfile.write(line)
socketserver.TCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", {PORT}), Writer).serve_forever()
"""
CLIENT = f"""
import socket, time
number = 1
while True:
    try:
        with socket.create_connection(("{WEB}", {PORT}), 1) as diary, diary.makefile("rw") as words:
            diary.settimeout(2)
            while True:
                print(number, file=words, flush=True)
                if words.readline() != f"{{number}}\\n":
                    break
                print(number, time.monotonic(), flush=True)
                number += 1
                time.sleep(0.05)
    except OSError:
        time.sleep(0.05)
"""


@pytest.fixture(autouse=True)
def _kernel():
    kernel()


class Client:
    """Writes a number every 50 ms, and knows which of them the service has confirmed."""

    def __init__(self, file):
        self._file, self._seen = file, 1

    @property
    def confirmed(self):
        return len(self._times())

    def longest_wait(self):
        """Between two confirmed writes, since this was asked last."""
        times = self._times()[self._seen - 1 :]
        self._seen += len(times) - 1
        return max(later - earlier for earlier, later in pairwise(times))

    def _times(self):
        *whole, _unfinished = self._file.read_text().split("\n")
        return [float(line.split()[1]) for line in whole]


@contextmanager
def writing(stage):
    file = stage.desk / "confirmed"
    with stage.world.controller.enter(), file.open("w") as said:
        process = subprocess.Popen([sys.executable, "-c", CLIENT], stdout=said)
    try:
        yield Client(file)
    finally:
        process.kill()
        process.wait()


def goes_on(stage, client, what, most_s=90.0):
    before = client.confirmed
    stage.until(lambda: client.confirmed > before + 10, what, most_s)


def found(stage, more=""):
    """Two nodes of a cluster with a mirrored volume, each with a kernel of its own; the third one votes. One has the data on
    a disk, the other one on its card."""
    new(stage)
    put_cards_in(stage, *stage.names)
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text() + SERVICES + more)
    (stage.desk / "diary").mkdir()
    (stage.desk / "diary/unit").write_text(UNIT)
    (stage.desk / "diary/run").write_text(DIARY)
    (stage.desk / "diary/run").chmod(0o755)
    disk = stage.desk / "ssd"
    with loop_device(disk, 300_000_000) as device:
        write_lsblk(stage.pi("pi1").host_path_of("/usr/local/bin/lsblk"), device, "SSD1")
        stage.picluster("up", "--yes", most_s=200.0, code=None)
    boards = [Board(stage, "pi1", disk), Board(stage, "pi2")]
    for board in boards:
        board.plug()
    for board in boards:
        board.wait()
    return boards


def checked(client, writer, what):
    """Every number that was confirmed is there, once and in its place."""
    confirmed = client.confirmed
    lines = writer.run("cat", f"{DATA}/lines").split()
    assert lines[:confirmed] == [str(number) for number in range(1, confirmed + 1)]
    print(f"{what}: {confirmed} confirmed writes, none lost; longest wait {client.longest_wait():.1f} s", flush=True)


def moved(stage, client, writer, other, what):
    """After a fault of the writer the other node has all data, and writes it."""
    goes_on(stage, client, "it is written on the other node", 180.0)
    checked(client, other, f"{writer.name} {what}")


def loses_power(stage, client, writer, other):
    """With the mark of a disk that is still to be formatted, as if that were during its first start."""
    writer.run("sh", "-c", f"'touch {FIRST}; sync {FIRST}'")
    writer.cut()
    moved(stage, client, writer, other, "lost its power")
    writer.plug()
    writer.wait()
    complete(stage, "diary")
    writer.run("test", "!", "-e", FIRST)
    return other, writer


def loses_network(stage, client, writer, other):
    stage.world.set_carrier(f"{writer.name}-board", up=False)
    moved(stage, client, writer, other, "lost its network")
    stage.world.set_carrier(f"{writer.name}-board", up=True)
    return other, writer


def freezes(stage, client, writer, other):
    """And goes on where it was, when the other one writes."""
    with writer.frozen():
        moved(stage, client, writer, other, "froze")
    return other, writer


def dies_while_the_other_returns(stage, client, writer, other):
    """The other node has half of the data: nobody may write until the newest is there again."""
    other.cut()
    goes_on(stage, client, "it is written on one node", 60.0)
    writer.run("dd", "if=/dev/urandom", f"of={DATA}/more", "bs=1M", "count=24", "conv=fsync")
    writer.run("drbdsetup", "disk-options", str(derive_mirror_number("diary")), "--c-max-rate=2M", "--c-min-rate=2M")
    other.plug()
    other.wait()
    stage.until(lambda: "SyncSource" in writer.run("cat", "/proc/drbd"), "the other node is updated", 60.0)
    writer.cut()
    before = client.confirmed
    writer.plug()
    writer.wait()
    assert client.confirmed <= before + 1, "somebody wrote without the newest data"
    goes_on(stage, client, "it is written where the newest data is", 180.0)
    checked(client, writer, f"{writer.name} lost its power while {other.name} was brought up to date")
    return writer, other


def has_a_new_card(stage, client, writer, other):
    """As after `picluster node replace`: what the other node had is gone, its vote too."""
    other.run("sh", "-c", "find /var/lib/picluster-volumes -maxdepth 1 -type f -delete; sync")
    other.cut()
    goes_on(stage, client, "it is written on one node", 60.0)
    other.plug()
    return writer, other


FAULTS = (
    *(loses_power, loses_network, freezes, has_a_new_card),
    *(loses_power, loses_network, freezes, dies_while_the_other_returns),
)


@fresh(3, powered=False, most_s=300.0 + 300.0 * CUTS)
def test_no_confirmed_write_is_lost(stage):
    """Whatever happens to the node that writes."""
    writer, other = found(stage)
    with reporting_journals(writer, other), writing(stage) as client:
        goes_on(stage, client, "it is written", 180.0)
        for fault in islice(cycle(FAULTS), CUTS):
            complete(stage, "diary")
            writer, other = fault(stage, client, writer, other)
        complete(stage, "diary")
        stray = f"'mkdir {DATA}/stray 2>&1 && rmdir {DATA}/stray; true'"
        stage.until(lambda: "not permitted" in other.run("sh", "-c", stray), "a write beside the closed volume fails")


def follows_the_heartbeats_to_another_link(stage, client, writer, other):
    """A second address with a better route stands in for a cable that returns: the old path still works."""
    cable = "10.77.0.92"
    client.longest_wait()
    other.run("ip", "address", "add", f"{cable}/24", "dev", "eth0")
    other.run("ip", "route", "add", "10.77.0.0/25", "dev", "eth0", "src", cable)
    show = ("drbdsetup", "show", "diary")
    stage.until(lambda: cable in other.run(*show) and "cs:Connected" in other.run("cat", "/proc/drbd"), "it moves", 90.0)
    goes_on(stage, client, "it is written")
    complete(stage, "diary")
    checked(client, writer, "the mirror changed its link")
    for fault in (loses_network, freezes):
        writer, other = fault(stage, client, writer, other)
        complete(stage, "diary")
    return writer, other


def is_backed_up_as_of_one_moment(stage, client, writer):
    """Return the possible numbers of lines in the backup. These boards have control groups of version 2, by which a service
    is paused."""
    before = client.confirmed
    [result] = ask_json(stage, "backup", most_s=180.0)["results"]
    assert (result["failure"], result["note"]) == ("", ""), "it was paused while its files were read again"
    after = client.confirmed
    goes_on(stage, client, "it goes on after its pause")
    checked(client, writer, "paused for a backup")
    return range(before, after + 2)


def is_restored_on_both_nodes(stage, writer, other, counts):
    """As `status` advises if a rollback was interrupted."""
    writer.run("touch", f"{DATA}/{REFILLING_MARKER}")
    writer.run("systemctl", "stop", "diary")
    stage.until(lambda: ("refill-unfinished", "picluster restore diary") in fixes(stage), "the cause is shown", 120.0)
    print(stage.picluster("restore", "diary", "--yes", most_s=240.0).text)
    assert "refill-unfinished" not in dict(fixes(stage))
    if runs_on(stage) != writer.name:  # a refused start has moved the address
        writer, other = other, writer
    restored = writer.run("cat", f"{DATA}/lines").split()
    assert len(restored) in counts
    assert restored == [str(number) for number in range(1, len(restored) + 1)]
    stage.picluster("rehearse", "diary", most_s=240.0)
    complete(stage, "diary")
    writer.cut()
    stage.until(lambda: other.run("cat", f"{DATA}/lines", code=None).split() == restored, "the other node has it too", 60.0)


@pytest.mark.rare
@fresh(3, powered=False, most_s=1_200.0)
def test_a_mirror_changes_its_link_is_backed_up_and_comes_back(stage):
    writer, other = found(stage, '[backup]\nto = "pi3"\n')
    with reporting_journals(writer, other):
        with writing(stage) as client:
            goes_on(stage, client, "it is written", 180.0)
            complete(stage, "diary")
            writer, other = follows_the_heartbeats_to_another_link(stage, client, writer, other)
            counts = is_backed_up_as_of_one_moment(stage, client, writer)
        is_restored_on_both_nodes(stage, writer, other, counts)
