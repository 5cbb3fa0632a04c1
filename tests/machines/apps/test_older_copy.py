"""The holder dies while its successor is behind. Beyond `keep`, the phone names one command that brings the app back."""

import re
from contextlib import ExitStack

from picluster.core.conditions.reasons import Code
from tests.household.phone import COMPUTER
from tests.machines.apps.test_data_of_an_app import begin, kept
from tests.machines.cluster.test_worst_days import ALBUM, PIS, logs_after_a_failure
from tests.machines.reports import find_reasons, read_services, read_volumes
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, Images, serving
from tests.notifications.receiver import receiving

COMPOSE = f"""
services:
  album: {{image: "127.0.0.1:{PORT}/home/album:1", ports: ["8080:8080"], volumes: ["photos:/data"]}}
  helper: {{image: "127.0.0.1:{PORT}/home/album:1", tmpfs: [/data], depends_on: [album]}}
volumes:
  photos:
"""
COMMAND = "services accept album"
KEPT = "/var/lib/picluster-volumes/album/kept"


def asks_the_pis_for_their_storage(owner):
    """The lab has no SSD, so `lsblk` tells of one."""
    for name in ("pi1", "pi2"):
        program = owner.stage.pi(name).host_path_of("/usr/local/bin/lsblk")
        program.write_text("#!/bin/sh\necho disk nvme0n1 0\n")
        program.chmod(0o755)
    for nodes, keep in (("pi1,pi2", "10 s"), ("pi1,pi3", "60 s")):
        line = f"services add mosquitto --dry-run --set address=10.77.0.72 --set nodes={nodes}"
        assert f'keep = "{keep}"' in owner.asks(line, 0)


def takes_over_after_a_restart_of_the_replicator(stage, owner):
    """The holder dies just after its replicator has restarted, as in an upgrade, and before any transfer."""
    holder = owner.holder("album")
    [successor] = {"pi1", "pi2"} - {holder}
    stage.settled("album", nodes=PIS, most_s=120.0)
    owner.writes("album", "winter", successor)

    def read_state():
        return read_volumes(stage.pi(holder)).get("album", {})

    stage.pi(successor).run("systemctl", "stop", "picluster-volumes")
    stage.pi(holder).run("systemctl", "restart", "picluster-volumes")
    stage.until(lambda: successor in read_state().get("problems", ()), "the first transfer has failed", 60.0)
    assert successor in read_state()["current"]
    stage.pi(holder).run("sh", "-c", f"echo last >{KEPT}/../live/photos/last && sync -f {KEPT}")
    stage.world.cut(holder)
    stage.pi(successor).run("systemctl", "start", "picluster-volumes")
    owner.until_served(album="winter")
    stage.world.plug(holder)
    stage.world.wait_for_ssh(holder)
    stage.settled("album", nodes=PIS, most_s=120.0)

    stage.until(lambda: kept(owner, "not-copied"), "the last seconds are set aside", 60.0)
    assert "services kept" not in owner.asks("ps", 0)
    assert not list_only_copies(stage)
    assert not let_a_month_pass(stage, owner, holder)


def takes_the_older_copy_by_one_command(stage, owner, inbox):
    holder = owner.holder("album")
    [successor] = {"pi1", "pi2"} - {holder}
    owner.writes("album", "spring", successor)
    stage.settled("album", nodes=PIS, most_s=120.0)
    stage.until(lambda: read_services(stage)["album"]["copy_age_s"] is not None, "the copy has an age")
    owner.asks(f"{COMMAND} --yes", 2)

    stage.pi(successor).run("systemctl", "stop", "picluster-volumes")
    owner.writes("album", "summer")
    stage.until(lambda: find_reasons(stage, holder, Code.ONE_COPY), "the copy is struck out", 60.0)
    stage.world.cut(holder)
    stage.pi(successor).run("systemctl", "start", "picluster-volumes")

    def find_messages():
        return [text for request in inbox.requests if (text := request.content["message"]).endswith(COMMAND)]

    stage.until(find_messages, "the phone names the command", 90.0)
    print(*find_messages())
    shown = owner.asks("ps", 1)
    owner.types(COMMAND)
    assert owner.note("album") == "spring"

    stage.world.plug(holder)
    stage.settled("album", nodes=PIS, most_s=120.0)
    assert "summer" in stage.pi(holder).run("sh", "-c", "cat /var/lib/picluster-volumes/album/kept/*/photos/note")
    age = rf"{successor} [^.]*\d+ (s|min)\b"
    assert re.search(age, find_messages()[0])
    assert re.search(age, shown)
    keeps_the_newer_data_until_it_is_deleted(stage, owner, inbox, holder)


def list_only_copies(stage):
    return [(node.name, one.app, one.kind) for node in stage.settled("album", nodes=PIS).nodes for one in node.only_copies]


def let_a_month_pass(stage, owner, node):
    """Only the replicator's clock advances, since the Pis share the kernel's. Returns the names that remain."""
    program = f"""import time; from pathlib import Path; from picluster.volumes.system.kept_data import KeptData
KeptData(lambda: time.time() + 30 * 86_400).delete_old(Path("{KEPT}"), may_expire=True)"""
    stage.pi(node).run("/opt/picluster/bin/python3", "-c", program)
    return [piece["place"] for piece in kept(owner, "not-copied") if piece["node"] == node]


def keeps_the_newer_data_until_it_is_deleted(stage, owner, inbox, node):
    stage.until(lambda: list_only_copies(stage) == [(node, "album", "not-copied")], "the agents know of it", 60.0)
    stage.until(lambda: any("services kept" in one.content["message"] for one in inbox.requests), "the phone knows", 90.0)
    [place] = let_a_month_pass(stage, owner, node)
    stage.pi(node).run("systemctl", "restart", "picluster-volumes", "picluster")
    stage.until(lambda: list_only_copies(stage), "they know again", 60.0)
    print(shown := owner.asks("ps", 0))
    assert "picluster services kept album" in shown
    [piece] = (piece for piece in kept(owner, "not-copied") if piece["place"] == place)
    owner.asks(f"services kept --delete {piece['id']} --yes", 0)
    stage.until(lambda: not list_only_copies(stage), "the notice ends", 30.0)
    assert "services kept" not in owner.asks("ps", 0)


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_recent_copy_takes_over_by_itself_and_an_older_one_by_one_command_from_the_phone(stage):
    owner, inventory, _ = begin(stage)
    images = Images()
    images.add("1", "first")
    (stage.desk / "album").mkdir()
    (stage.desk / "album/compose.yml").write_text(COMPOSE)
    owner.asks(f"services add ./album --yes --set address={ALBUM} --set nodes=pi1,pi2 --set 'keep=60 s'", 0)
    with serving(images, stage.world.controller), logs_after_a_failure(stage), ExitStack() as stack:
        owner.asks("up --yes --no-rehearsal", 0)
        takes_over_after_a_restart_of_the_replicator(stage, owner)

        with stage.world.controller.enter():
            inbox = stack.enter_context(receiving(COMPUTER))
        (stage.desk / "webhook").write_text(f"{inbox.url}/messages\n")
        owner.asks("notify add webhook --secret-file=webhook --no-up", 0)
        inventory.write_text(inventory.read_text().replace('keep = "60 s"', 'keep = "4 s"'))
        owner.asks("up --yes --no-rehearsal", 0)
        takes_the_older_copy_by_one_command(stage, owner, inbox)
        asks_the_pis_for_their_storage(owner)
