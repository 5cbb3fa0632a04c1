"""Apps that refuse to start on what a power cut leaves. A rehearsal treats their layers as a takeover does."""

from tests.machines.apps.test_rehearsed_takeovers import SERVER, add, starts
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.reports import read_takeovers, until_copied
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving

PID_FILE = "[ ! -e /run/server.pid ] && echo 1 >/run/server.pid"
LOCK_FOLDER = "mkdir /run/busy"
CRASHES = "httpd -p 8080 -h /log; until rm /tmp/crash 2>/dev/null; do sleep 0.5; done; exit 1"
RAILS = 61
ALBUM = 63


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_rehearsal_removes_what_a_takeover_would_and_replaces_no_layer(stage):
    rails, diary, album = (SERVER.format(mounts="", first=first) for first in (PID_FILE, LOCK_FOLDER, "true"))
    album = album.replace("httpd -p 8080 -h /log; exec idle", CRASHES)
    owner, registry = add(stage, rails=rails, diary=diary, album=album)
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write('[backup]\nto = "pi3"\n')

    def inside(app, line):
        return owner.asks(f"exec -T {app} sh -c '{line}'", 0).split()

    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", None)
        takeovers = read_takeovers(stage)
        assert takeovers["rails"]["proof"] == "tried"
        assert takeovers["diary"]["proof"] != "tried"
        owner.asks("stop diary", 0)

        owner.asks("backup rails", 0)
        owner.asks("rehearse rails", 0)
        assert inside("rails", "cat /run/server.pid") == ["1"], "only the copy has lost it"

        before = starts(stage, ALBUM)
        inside("album", "echo 7 >/run/worker.pid; touch /tmp/crash")
        stage.until(lambda: starts(stage, ALBUM) == before + 1, "the restart", 60.0)
        assert inside("album", "cat /run/worker.pid") == ["7"], "it had answered"

        inside("rails", "echo dear >/tmp/note")
        holder = "pi1" if takeovers["rails"]["successor"] == "pi2" else "pi2"
        until_copied(stage, stage.pi(holder))
        stage.settled("rails-server", nodes=PIS, most_s=120.0)
        before = starts(stage, RAILS)
        stage.world.cut(holder)
        stage.until(lambda: starts(stage, RAILS) == before + 1, "the takeover", 90.0)
        stage.world.plug(holder)
        stage.world.wait_for_ssh(holder)
        assert inside("rails", "cat /tmp/note") == ["dear"]
