"""Who writes to the shared folder by NFS only waits while a Pi dies. Its data is mirrored; the client is that of Linux."""

import re
import time
from itertools import pairwise

import pytest

from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.own_kernel import Board, complete, kernel, reporting_journals

FOLDER = "10.77.0.74"
FILE = "/srv/files/shared/lines"
WRITER = f"""#!/usr/bin/python3
# Appends a line every 50 ms, and notes when it was on the disk.
import os, time
with open("{FILE}", "a") as lines, open("/run/written", "w") as written:
    for number in range(1_000_000):
        print(number, file=lines, flush=True)
        os.fsync(lines.fileno())
        print(time.monotonic(), file=written, flush=True)
        time.sleep(0.05)
"""
CUTS = 4
"""So each Pi serves again after it has lost its power, and loses it once more."""
MOST_S = 14.0
"""It takes longer where the new server waits for the locks of Pis that cannot ask for them."""


@pytest.fixture(autouse=True)
def _kernel():
    kernel()


def takeover_log(board):
    """It shows whether the time went into the lease, the start, or the wait for locks."""
    return board.run(
        "journalctl", "--since=-2min", "--lines=150", "--output=short-monotonic", "--unit=picluster*", "--unit=file-server"
    )


def rest(stage, seconds):
    """A question to a board takes a whole processor of this machine, which the takeover would lack."""
    end = time.monotonic() + seconds
    stage.until(lambda: time.monotonic() >= end, "the time has passed", 2 * seconds)


def check_idle_client_keeps_its_lease(stage, client):
    """Only the kernel renews the lease here, as on a Pi that is too busy to start the periodic `stat` in time."""

    def count_sessions():
        return re.search(r"CREATE_SESSION: (\d+)", client.run("cat", "/proc/self/mountstats"))[1]

    client.run("systemctl", "kill", "--signal=STOP", "shared-folder")
    before = count_sessions()
    rest(stage, 25.0)
    client.run("stat", "-f", "/srv/files/shared")
    assert count_sessions() == before, "the client's lease has expired"
    client.run("systemctl", "kill", "--signal=CONT", "shared-folder")


@pytest.mark.timed
@pytest.mark.alone
@fresh(4, powered=False, most_s=420.0 + 120.0 * CUTS)
def test_who_writes_to_the_shared_folder_only_waits(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    stage.picluster("services", "add", "file-server", "--yes", "--set", f"address={FOLDER}", "--set", "nodes=pi1,pi2")
    inventory = stage.desk / "home.toml"
    text = inventory.read_text()
    assert 'keep = "60 s"' in text
    inventory.write_text(text.replace('keep = "60 s"', 'size_mb = 150\nkeep = "every write"'))
    stage.picluster("up", "--yes", most_s=200.0, code=None)
    writer = stage.pi("pi4").host_path_of("/usr/local/bin/writer")
    writer.write_text(WRITER)
    writer.chmod(0o755)
    stage.pi("pi4").run("sync", "/usr/local/bin/writer", "/usr/local/bin")  # a board begins with a power cut
    first, second, client = (Board(stage, name) for name in ("pi1", "pi2", "pi4"))
    for board in (first, second, client):
        board.plug()
    for board in (first, second, client):
        board.wait()

    def written():
        return [float(line) for line in client.run("cat", "/run/written", code=None).split()]

    with reporting_journals(first, second, client):
        stage.until(lambda: client.run("stat", "/srv/files/shared", code=None), "the folder is there", 180.0)
        check_idle_client_keeps_its_lease(stage, client)
        client.run("systemd-run", "--unit=writer", "/usr/local/bin/writer")
        stage.until(lambda: len(written()) > 20, "it is written", 60.0)
    serving, other = (first, second) if f" {FOLDER}/" in first.run("ip", "address") else (second, first)
    for _ in range(CUTS):
        complete(stage, "file-server")
        began = len(written())
        serving.cut()
        rest(stage, MOST_S)
        before = len(written())
        stage.until(lambda before=before: len(written()) > before + 40, "it is written again", 120.0)
        times = written()
        assert client.run("cat", FILE).split()[: len(times)] == [str(number) for number in range(len(times))]
        longest = max(later - earlier for earlier, later in pairwise(times[began - 1 :]))
        print(
            f"{serving.name} lost its power: {len(times)} confirmed writes, none lost; longest {longest:.1f} s", flush=True
        )
        assert longest <= MOST_S, takeover_log(other)
        serving.plug()
        serving.wait()
        serving, other = other, serving
