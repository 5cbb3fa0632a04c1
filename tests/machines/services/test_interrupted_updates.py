"""Whatever interrupts an update, each node starts the version that belongs to the data."""

import signal
import urllib.request

from tests.machines.cluster.reports import ask_json, find_successor
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.machines.support.image_server import ENDS, PORT, Images, serving

SERVICES = f"""
[volumes.ticks]
nodes = ["pi1", "pi2", "pi3"]

[services.ticks]
unit = "ticks.service"
run = "everywhere"
volumes = ["ticks"]
watch_s = 0
files = {{ "/etc/systemd/system/ticks.service" = "ticks.service" }}

[volumes.notes]
nodes = ["pi1", "pi2"]
keep = "4 s"
size_mb = 150

[services.notes]
image = "127.0.0.1:{PORT}/home/notes:1"
address = "web"
ports = ["8080"]
options = ["--user=0"]
volumes = ["notes:/data"]
watch_s = 8
check = {{ http = "http://localhost:8080/page", every_s = 2 }}

[services.indexer]
unit = "indexer.service"
address = "web"
volumes = ["notes"]
watch_s = 0
files = {{ "/etc/systemd/system/indexer.service" = "indexer.service" }}
"""
INDEXER = "[Service]\nExecStart=/bin/sleep 10000\n"
TICKS = (
    "[Service]\nExecStart=/bin/sh -c 'echo {} >>/srv/ticks/log; exec sleep 10000'\n[Install]\nWantedBy=multi-user.target\n"
)
PROGRAM = (
    "found=$(/bin/busybox cat /data/format); echo {0} >/data/format; /bin/busybox sync /data/format; "
    "/bin/busybox mkdir /www; echo {0} on ${{found:-none}} >/www/page; "
)
SERVE = ENDS.format("/bin/busybox httpd -f -p 8080 -h /www")
UP = ("up", "--yes", "--only", "services")


def page(stage):
    """`2 on 1`: version 2 has started on the data of version 1."""
    with stage.world.controller.enter():
        try:
            with urllib.request.urlopen(f"http://{WEB}:8080/page", timeout=1) as answer:
                return answer.read().decode().strip()
        except OSError:
            return ""


def publish(images, version):
    images.add("1", "the same layer", PROGRAM.format(version) + SERVE)


def settled(stage):
    """The node on which it runs, and the one that would take over."""
    stage.until(lambda: find_successor(stage, "indexer"), "another node could take over", 90.0)
    [indexer] = ask_json(stage, "ps", "indexer", code=None)
    [successor] = {"pi1", "pi2"} - {*indexer["runs_on"]}
    return indexer["runs_on"][0], successor


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_ctrl_c_a_power_cut_and_a_rollback_leave_no_mixture(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    inventory, images = stage.desk / "home.toml", Images()
    inventory.write_text(inventory.read_text() + SERVICES)
    (stage.desk / "indexer.service").write_text(INDEXER)
    (stage.desk / "ticks.service").write_text(TICKS.format(1))
    publish(images, 1)
    with serving(images, stage.world.controller):
        stage.picluster("up", "--yes", most_s=300.0)
        assert page(stage) == "1 on none"
        first, second = settled(stage)

        (stage.desk / "ticks.service").write_text(TICKS.format(2))
        publish(images, 2)
        stage.picluster("services", "update")
        with stage.begun(*UP) as process:
            stage.until(lambda: page(stage) == "2 on 1", "the trial has begun", 240.0)
            process.send_signal(signal.SIGINT)
            stage.ended(process)
        assert {stage.pi(name).run("tail", "-n1", "/srv/ticks/log").strip() for name in stage.names} == {"2"}
        is_open = stage.pi(first).host_path_of("/var/lib/picluster/updates/indexer/open.json").exists
        stage.until(lambda: not is_open(), "the node has finished the trial alone", 60.0)
        stage.picluster("move", "web", "--to", second, most_s=120.0)
        assert page(stage) == "2 on 2"

        assert settled(stage) == (second, first)
        publish(images, 3)
        stage.picluster("services", "update")
        with stage.begun(*UP):
            stage.until(lambda: page(stage) == "3 on 2", "the trial has begun", 120.0)
            stage.world.cut(second)
        stage.until(lambda: page(stage), "the other node answers", 60.0)
        assert page(stage) == "2 on 2"
        stage.world.plug(second)
        assert settled(stage) == (first, second)

        # The node of the interrupted trial has the new files, and has not started the service since.
        assert "✓ notes" in stage.picluster(*UP, most_s=200.0).text
        assert page(stage) == "3 on 2"
        stage.picluster("move", "web", "--to", second, most_s=120.0)
        assert page(stage) == "3 on 3"
        assert "/srv/notes/format" in stage.picluster("services", "rollback", "notes", "--yes", most_s=200.0).text
        assert page(stage) == "2 on 2"
        assert settled(stage) == (second, first)
        stage.picluster("move", "web", "--to", first, most_s=120.0)
        assert page(stage) == "2 on 2"
        stage.picluster(*UP)
        assert page(stage) == "2 on 2"
