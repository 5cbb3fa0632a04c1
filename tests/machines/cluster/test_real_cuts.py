"""A power cut in the lab loses what has not reached the card, and a shutdown loses nothing."""

import subprocess

from picluster.lab.booted.machines import WRITE_BACK_S
from tests.machines.support.fresh import fresh

WRITE = "cd /root; echo a >synced; sync synced .; echo a >unsynced"
READ = "cd /root; grep -l a synced unsynced; rm -f synced unsynced"
WRITE_FOREVER = "while :; do echo a >/root/record && echo stored || echo failed; done >/run/outcomes"
MOST_TRIES = 4
"""Any `sync` on this machine flushes the card."""


def boot(stage):
    stage.world.plug("pi1")
    stage.world.wait_for_ssh("pi1")


def list_survivors(stage, interrupt):
    stage.pi("pi1").run("sh", "-c", WRITE)
    interrupt()
    if "pi1" not in stage.world.powered:
        boot(stage)
    stage.world.wait_for_ssh("pi1")
    return stage.pi("pi1").run("sh", "-c", READ).split()


@fresh(1, most_s=10 * WRITE_BACK_S)
def test_only_a_cut_loses_unsynced_files(stage):
    world = stage.world

    def cut_beside_a_copy_of_the_mounts():
        with subprocess.Popen(["unshare", "--mount", "sh", "-c", "echo; cat"], stdin=-1, stdout=-1) as holder:
            holder.stdout.readline()
            world.cut("pi1")

    for cut in (lambda: world.cut("pi1"), world.cut_all, cut_beside_a_copy_of_the_mounts):
        assert any(list_survivors(stage, cut) == ["synced"] for _ in range(MOST_TRIES))
    assert list_survivors(stage, lambda: world.reboot("pi1")) == ["synced", "unsynced"]


@fresh(1)
def test_no_program_outlives_its_card(stage):
    """On a real Pi, no program sees a write fail because of a power cut."""
    world = stage.world
    for cut in (lambda: world.cut("pi1"), world.cut_all):
        stage.pi("pi1").run("systemd-run", "sh", "-c", WRITE_FOREVER)
        path = stage.pi("pi1").host_path_of("/run/outcomes")
        stage.until(lambda path=path: path.exists() and path.stat().st_size, "the first write")
        with path.open() as outcomes:
            cut()
            assert set(outcomes.read().split()) == {"stored"}
        boot(stage)
