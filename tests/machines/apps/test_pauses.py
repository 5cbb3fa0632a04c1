"""What only a real kernel, systemd and Podman show of a pause. `tests/lab/simulation/test_pauses.py` has the rules.

Not covered: Debian 12, and real nodes with an older release.
"""

import signal
import socket
import time

from picluster.core.conditions.reasons import Code
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import ALBUM, PIS, logs_after_a_failure
from tests.machines.reports import find_reasons, read_events
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, Images, serving

APP = f"""
[apps.album]
compose = "album/compose.yml"
address = "{ALBUM}"
nodes = ["pi1", "pi2"]
keep = "600 s"
size = "150 MB"
rehearse = false
"""
COMPOSE = f"""
services:
  album:
    image: 127.0.0.1:{PORT}/home/album:1
    ports: ["8080:8080"]
    volumes: ["photos:/data"]
    restart: unless-stopped
    healthcheck: {{test: [CMD, /bin/busybox, sleep, "2"], interval: 1s, timeout: 5s, retries: 1}}
volumes:
  photos:
"""
UNIT = "$(systemctl list-units --plain --no-legend '*album.service' | cut -d' ' -f1)"
GROUP = "$(dirname $(find /sys/fs/cgroup -path '*/picluster-album.slice/*album.service/cgroup.freeze'))"


class Album:
    def __init__(self, owner):
        self.owner = owner
        self.stage = owner.stage

    def write(self, note):
        """Returns the holder. No other Pi gets the note by the schedule."""
        self.stage.settled("album", nodes=PIS, most_s=120.0)
        holder = self.owner.holder("album")
        self.shell(holder, f"echo {note} >/srv/album/photos/note; sync /srv/album/photos/note")
        return holder

    def shell(self, name, line):
        return self.stage.pi(name).run("sh", "-c", line)

    def is_frozen(self, name):
        return "frozen 1" in self.shell(name, f"cat {GROUP}/cgroup.events")

    def pause(self, holder):
        self.stage.world.switch_off()
        self.stage.until(lambda: self.is_frozen(holder), "the pause")


def outlives_the_switch(album):
    world = album.stage.world
    holder = album.write("spring")
    with world.controller.enter():
        connection = socket.create_connection((ALBUM, 8080), timeout=60)
    with connection, connection.makefile() as answer:
        album.pause(holder)
        album.shell(holder, f"echo 1 >{GROUP}/cgroup.freeze; echo 0 >{GROUP}/cgroup.freeze")  # as a backup and its timer
        album.shell(holder, "systemctl kill --signal=KILL picluster-executor picluster-volumes; systemctl daemon-reload")
        time.sleep(6)
        assert album.is_frozen(holder)
        world.switch_on(*({*PIS} - {holder}))
        time.sleep(4)
        world.switch_on()
        connection.sendall(b"GET /starts HTTP/1.0\r\n\r\n")
        assert len(answer.read().partition("\n\n")[2].splitlines()) == 1
    album.stage.settled("album", nodes=PIS, most_s=120.0)
    events = [event for event in read_events(album.stage) if (event["told_by"], event["service"]) == (holder, "album")]
    changes = [(event["kind"], event["reason"]) for event in events]
    assert changes[-2:] == [("service-down", "paused"), ("service-up", "")], events
    assert any("eth0" in event["text"] for event in events if event["reason"] == "paused"), events
    assert ("service-down", "unwell") not in changes


def does_not_hang_systemd(album):
    holder = album.write("summer")
    album.pause(holder)
    album.shell(holder, f"timeout 15 systemctl stop {UNIT}")
    album.stage.world.switch_on()
    album.owner.until_served(album="summer")


def outlives_its_agent(album):
    for number in (signal.SIGKILL, signal.SIGSTOP):
        holder = album.write(number.name)
        album.stage.world.signal_agent(holder, number)
        album.stage.until(lambda holder=holder: album.is_frozen(holder), "the pause")
        album.owner.until_served(album=number.name)
        assert album.owner.holder("album") == holder, "its agent was not back within the lease: is the machine overloaded?"
        assert len(album.shell(holder, "cat /srv/album/photos/starts").splitlines()) == 1


def moves_with_all_data_if_its_agent_stays_away(album):
    holder = album.write("autumn")
    album.shell(holder, "systemctl kill --signal=KILL --kill-whom=main picluster; systemctl stop picluster")
    [other] = {"pi1", "pi2"} - {holder}
    album.stage.until(lambda: " /srv/album " in album.shell(other, "cat /proc/mounts"), "the takeover", 90.0)
    album.owner.until_served(album="autumn")
    album.shell(holder, "systemctl start picluster")

    def is_told():
        events = read_events(album.stage, since="1m", code=None)
        return (holder, "album", "lease-kill") in {(one["told_by"], one["service"], one["reason"]) for one in events}

    album.stage.until(is_told, "the cause of the kill", 60.0)


def keeps_all_data_if_its_pi_boots_last(album):
    world = album.stage.world
    holder = album.write("winter")
    world.cut_all()
    for name in {*PIS} - {holder}:
        world.plug(name)
    [other] = {"pi1", "pi2"} - {holder}
    world.wait_for_ssh(other)
    album.stage.until(
        lambda: any(holder in wait.value() for wait in find_reasons(album.stage, other, Code.DATA_WAITS)), "the wait", 90.0
    )
    world.plug(holder)
    album.owner.until_served(album="winter")


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_app_loses_nothing_while_its_pi_lives(stage):
    owner, inventory, base = begin(stage)
    images = Images()
    images.add("1", "first")
    (stage.desk / "album").mkdir()
    (stage.desk / "album/compose.yml").write_text(COMPOSE)
    inventory.write_text(base + APP)
    with serving(images, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        album = Album(owner)
        outlives_the_switch(album)
        outlives_its_agent(album)
        does_not_hang_systemd(album)
        moves_with_all_data_if_its_agent_stays_away(album)
        keeps_all_data_if_its_pi_boots_last(album)
