"""Apps that refuse to start while their pid file exists. Their successor finds that out before a Pi dies."""

from tests.machines.apps.test_rehearsed_takeovers import SERVER, add, starts
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.reports import read_takeovers, until_copied
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving

PID_FILE = "{ [ ! -e /run/server.pid ] || ! echo >>/log/refusals; } && echo 1 >/run/server.pid"
DATABASE = 'printf "SQLite format 3\\0%4080s" >/scratch/notes.db'
WAIT = 'trap "rm /run/server.pid; exit" TERM; sleep 9999 & wait'
RAILS = 61


def format_compose(first):
    return SERVER.format(mounts="", first=first).replace("exec idle", WAIT) + "    stop_signal: SIGTERM\n"


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_takeover_starts_fresh_at_once_but_only_after_a_power_cut_and_without_a_database(stage):
    owner, registry = add(stage, rails=format_compose(PID_FILE), diary=format_compose(f"{PID_FILE} && {DATABASE}"))

    def inside(line):
        return stage.picluster("exec", "-T", "rails", "sh", "-c", line, most_s=120.0).text.strip()

    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 1)
        rails, diary = map(read_takeovers(stage).get, ("rails", "diary"))
        assert (rails["proof"], rails["fresh_layers"]) == ("tried", ["rails-server"])
        assert (diary["proof"], diary["fresh_layers"], diary["successor"]) == ("failed", ["diary-server"], None)
        table = owner.asks("ps")
        assert "✓ rails " in table
        assert diary["text"] in table
        said = owner.asks("services rehearse diary", 1)
        assert ("✓" in said, "/scratch/notes.db" in said) == (False, True)
        owner.asks("stop diary", 0)

        inside("echo dear >/tmp/note")
        holder = rails["successor"]
        owner.asks(f"move rails --to {holder}", 0)
        assert inside("cat /tmp/note") == "dear"

        owner.asks("services rehearse rails", 0)
        until_copied(stage, stage.pi(holder))
        stage.settled("rails-server", nodes=PIS, most_s=120.0)
        before = starts(stage, RAILS)
        stage.world.cut(holder)
        stage.until(lambda: starts(stage, RAILS) == before + 1, "the takeover", 90.0)
        stage.world.plug(holder)
        stage.world.wait_for_ssh(holder)
        assert inside("ls /log; ls /tmp") == "starts"
        other = stage.pi("pi1" if holder == "pi2" else "pi2")
        assert other.run("sh", "-c", "cat /srv/rails/_layers/rails-server/aside-*/files/tmp/note").strip() == "dear"
