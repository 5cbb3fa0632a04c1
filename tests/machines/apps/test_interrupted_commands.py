"""A command owns the stop of its app: nothing else starts the app, and the stop ends when the command or its Pi is gone."""

import time
from contextlib import ExitStack, contextmanager

from picluster.core.model.backup import RESTORING_MARKER
from tests.household.phone import COMPUTER
from tests.machines.apps.test_data_of_an_app import APP, COMPOSE, begin
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.reports import read_services
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import Images, serving
from tests.notifications.receiver import receiving

WORK = "echo began; /bin/busybox sleep 15"
RESTIC = """#!/bin/sh
case "$*" in *--tag=before-restore*) while [ -e /run/slow-restic ]; do echo $PPID >/run/restore.pid; sleep 0.2; done;; esac
exec /usr/bin/restic.real "$@"
"""
"""Prolongs the backup of the present data, for which a restore has stopped the app."""


def read_album(stage):
    return read_services(stage)["album"]


@contextmanager
def restoring(stage, owner):
    """Yield the command and its Pi, while that backs up the present data."""
    stage.settled("album", nodes=PIS, most_s=120.0)
    pi = stage.pi(owner.holder("album"))
    pi.run("sh", "-c", 'cd /usr/bin; mv -n restic restic.real; printf %s "$0" >restic; chmod 755 restic; sync', RESTIC)
    pi.run("sh", "-c", "rm -f /run/restore.pid; touch /run/slow-restic")
    with stage.begun("restore", "album", "--yes") as command:
        stage.until(lambda: pi.run("sh", "-c", "cat /run/restore.pid; true").isdigit(), "the app is stopped", 120.0)
        yield command, pi


def start_during_a_restore(stage, owner):
    owner.writes("album", "summer", "pi1", "pi2")
    with restoring(stage, owner) as (command, pi):
        [other] = {"pi1", "pi2"} - {pi.name}
        time.sleep(8)  # longer than an order without a command lasts
        for line in ("start album", "restart album", "up --force-recreate album --yes", f"move album --to {other}"):
            assert "in use by picluster restore" in " ".join(owner.asks(line, 2).split())
        album = read_album(stage)
        assert (album["runs"], album["stopped_by_hand"], album["stopped_for"]) == (False, False, "restore")
        pi.run("rm", "/run/slow-restic")
        assert stage.ended(command) == 0
    owner.until_served(album="spring")
    owner.writes("album", "autumn", other)


def kill_a_command_on_a_stopped_app(stage, owner):
    owner.asks("stop album", 0)
    with stage.begun("services", "run", "album", "/bin/busybox", "sh", "-c", WORK) as command:
        assert stage.says(command, "began")
        command.kill()
        owner.asks("start album", 2)
    stage.until(lambda: read_album(stage)["stopped_by_hand"], "only the owner's stop is left", 90.0)
    owner.asks("start album", 0)


def pull_the_plug_during_a_restore(stage, owner):
    with restoring(stage, owner) as (_, pi):
        stage.world.cut(pi.name)
        owner.until_served(album="autumn")
    stage.world.plug(pi.name)
    stage.world.wait_for_ssh(pi.name)


def kill_a_restore_on_half_of_the_data(stage, owner, inbox):
    with restoring(stage, owner) as (_, pi):
        pi.run("sh", "-c", f"touch /srv/album/{RESTORING_MARKER}; rm /srv/album/photos/note; sync")
        pi.run("sh", "-c", "kill -KILL $(cat /run/restore.pid); rm /run/slow-restic")

    def is_told():
        return any("picluster restore album" in request.content["message"] for request in inbox.requests)

    stage.until(is_told, "the phone names the command", 150.0)
    assert not read_album(stage)["runs"]
    owner.asks("restore album --yes", 0)
    stage.until(lambda: owner.note("album") in ("spring", "summer"), "a whole version is served", 60.0)


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_a_command_owns_its_stop_until_it_or_its_pi_is_gone(stage):
    (owner, inventory, base), images = begin(stage), Images()
    images.add("1", "first")
    (stage.desk / "album").mkdir()
    (stage.desk / "album/compose.yml").write_text(COMPOSE.format(1))
    at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3_600))  # a nightly backup would add a version
    inventory.write_text(f'{base}{APP}[backup]\nto = "pi3"\nat = "{at}"\n')
    with serving(images, stage.world.controller), logs_after_a_failure(stage), ExitStack() as stack:
        with stage.world.controller.enter():
            inbox = stack.enter_context(receiving(COMPUTER))
        (stage.desk / "webhook").write_text(f"{inbox.url}/messages\n")
        owner.asks("notify add webhook --secret-file=webhook --no-up", 0)
        owner.asks("up --yes --no-rehearsal", 0)
        owner.writes("album", "spring", "pi1", "pi2")
        owner.asks("backup album", 0)
        start_during_a_restore(stage, owner)
        kill_a_command_on_a_stopped_app(stage, owner)
        pull_the_plug_during_a_restore(stage, owner)
        kill_a_restore_on_half_of_the_data(stage, owner, inbox)
