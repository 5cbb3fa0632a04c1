"""After a power cut, an app comes back with all of its files, or it waits for its owner, and `ps` names the command."""

import json
import shlex

from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import read_json, until_copied
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

SERVE = "echo $$ >>/starts; serve 8080; exec idle"
PID_FILE = f"test ! -e /server.pid || exit 1; echo 1 >/server.pid; {SERVE}"
BUSY = "test ! -e /busy || {}; touch /busy; " + SERVE
DATA = ["./data:/data"]
APPS = {
    "rails": {"rails": (PID_FILE, DATA), "cache": ("exec idle", [])},
    "ledger": {"ledger": (BUSY.format("exit 1"), DATA)},
    "silent": {"silent": (BUSY.format("exec idle"), DATA)},
    "typo": {"typo": (f"test ! -e /data/typo || exit 1; {SERVE}", DATA)},
    "tunnel": {"tunnel": (f"(while sleep 3; do date >>/log/access; done) & {SERVE}", [])},
}


def write_apps(stage, inventory, base):
    sections = []
    for number, (app, containers) in enumerate(APPS.items()):
        services = {
            name: {
                "image": f"127.0.0.1:{PORT}/plain:1",
                "restart": "always",
                "command": ["sh", "-c", line],
                "volumes": mounts,
            }
            for name, (line, mounts) in containers.items()
        }
        services[app]["ports"] = ["8080:8080"]
        (stage.desk / app / "data").mkdir(parents=True)
        (stage.desk / app / "compose.yml").write_text(json.dumps({"services": services}))
        keys = f'address = "10.77.0.{121 + number}"\nnodes = ["pi1", "pi2"]\nkeep = "4 s"\nrehearse = false'
        sections.append(f'[apps.{app}]\ncompose = "{app}"\n{keys}\n')
    inventory.write_text(base + "".join(sections) + "[apps.silent.services.silent]\nstart_s = 30\n")


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_only_the_owner_replaces_a_broken_layer(stage):
    owner, inventory, base = begin(stage)
    write_apps(stage, inventory, base)

    def shell(app, line):
        return owner.asks(f"exec -T {app}/{app} sh -c {shlex.quote(line)}", 0).split()

    def view(app):
        return next((service for service in read_json(stage, "ps") or () if service["service"] == app), {})

    def await_advice(app, command):
        def is_named():
            return command in " ".join(stage.picluster("ps", code=None).text.split())

        stage.until(is_named, f"ps names {command}", 300.0)
        owner.asks(f"ps {app}")

    def list_aside():
        return {
            piece["volume"]: piece for piece in read_json(stage, "services", "kept")["kept"] if "/aside-" in piece["place"]
        }

    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        for app in APPS:
            if view(app)["runs_on"] != ["pi1"]:  # a move stops it well, but leaves its files
                shell(app, "rm -f /server.pid /busy")
                owner.asks(f"move {app} --to pi1", 0)
            shell(app, "echo mine >/note; echo rows >/data/rows")
        shell("typo", "touch /data/typo")
        until_copied(stage, stage.pi("pi1"))
        stage.world.cut("pi1")

        await_advice("ledger", "up --force-recreate ledger/ledger")
        stage.until(lambda: view("rails").get("runs_on") == ["pi2"], "rails is back", 120.0)
        assert shell("rails", "cat /note /data/rows") == ["mine", "rows"]
        assert "'/server.pid'" in owner.asks("logs rails/rails")
        assert shell("tunnel", "cat /note") == ["mine"]
        await_advice("silent", "up --force-recreate silent/silent")
        assert list_aside().keys() == {"rails"}
        kept = stage.pi("pi2").run("find", f"{list_aside()['rails']['place']}/files", "-type", "f", "-printf", "%P\n")
        assert kept.split() == ["server.pid"]

        stage.pi("pi2").run("rm", "/var/lib/picluster-volumes/typo/live/data/typo")
        owner.asks("restart typo", 0)
        assert shell("typo", "cat /note") == ["mine"]
        owner.asks("up --force-recreate ledger/ledger silent/silent --yes")
        for app in ("ledger", "silent"):
            assert shell(app, "cat /data/rows; test ! -e /note") == ["rows"]
        assert list_aside().keys() == {"rails", "ledger", "silent"}

        stage.pi("pi2").run("rm", f"{list_aside()['ledger']['place']}/files/busy")
        owner.asks(f"services kept --restore {list_aside()['ledger']['id']} --yes", 0)
        assert shell("ledger", "cat /note /data/rows") == ["mine", "rows"]

        stage.world.cut("pi2")  # pi1 has missed what the tunnel has logged since
        stage.world.plug("pi1")
        await_advice("tunnel", "services accept tunnel")
        owner.types("services accept tunnel")
        assert shell("tunnel", "cat /note") == ["mine"]
