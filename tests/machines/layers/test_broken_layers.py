"""Apps whose layers keep them from starting come back after a power cut. Those that fail for another reason keep theirs."""

import json
import shlex

from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import read_json, until_copied
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

SERVE = "echo $$ >>/starts; serve 8080; exec idle"
LOCKS = f"test ! -e /server.pid || exit 1; touch /server.pid; {SERVE}"
DATA = ["./data:/data"]
APPS = {
    "rails": {"rails": (LOCKS, DATA), "cache": ("exec idle", [])},
    "ledger": {"ledger": (LOCKS, DATA)},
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
    inventory.write_text(base + "".join(sections))


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_broken_layer_keeps_no_app_down(stage):
    owner, inventory, base = begin(stage)
    write_apps(stage, inventory, base)

    def shell(app, line):
        return owner.asks(f"exec -T {app}/{app} sh -c {shlex.quote(line)}", 0).split()

    def view(app):
        return next((service for service in read_json(stage, "ps") or () if service["service"] == app), {})

    def await_reason(app, code):
        stage.until(lambda: f'"{code}"' in json.dumps(view(app)), f"{app} reports {code}", 240.0)
        owner.asks(f"ps {app}")

    def list_aside():
        return {
            piece["volume"]: piece for piece in read_json(stage, "services", "kept")["kept"] if "/aside-" in piece["place"]
        }

    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        for app in APPS:
            if view(app)["runs_on"] != ["pi1"]:  # a move stops it well, but leaves its pid file
                shell(app, "rm -f /server.pid")
                owner.asks(f"move {app} --to pi1", 0)
            shell(app, "echo mine >/note; echo rows >/data/rows")
        shell("ledger", "echo rows >/scratch/ledger.sqlite")
        shell("typo", "touch /data/typo")
        until_copied(stage, stage.pi("pi1"))
        stage.world.cut("pi1")

        await_reason("ledger", "layer-suspected")
        await_reason("rails", "fresh-layer")
        assert shell("rails", "cat /data/rows; test ! -e /note") == ["rows"]
        assert shell("tunnel", "cat /note") == ["mine"]
        owner.types("up --force-recreate ledger/ledger", None)
        assert shell("ledger", "cat /data/rows; test ! -e /note") == ["rows"]
        assert "fresh-layer" not in json.dumps([view("ledger"), view("typo")])
        stage.pi("pi2").run("rm", "/var/lib/picluster-volumes/typo/live/data/typo")
        owner.asks("restart typo", 0)
        assert shell("typo", "cat /note") == ["mine"]
        assert list_aside().keys() == {"rails", "ledger"}

        stage.pi("pi2").run("rm", f"{list_aside()['rails']['place']}/files/server.pid")
        owner.types(f"services kept --restore {list_aside()['rails']['id']}")
        assert shell("rails", "cat /note /data/rows") == ["mine", "rows"]
        assert "fresh-layer" not in json.dumps(view("rails"))

        stage.world.cut("pi2")  # pi1 has missed what the tunnel has logged since
        stage.world.plug("pi1")
        await_reason("tunnel", "fresh-layer")
        assert view("rails")["runs_on"] == [], "an app with mounts waits for its data"
        shell("tunnel", "test ! -e /note")
        owner.asks(f"services kept --delete {list_aside()['tunnel']['id']} --yes", 0)
        stage.until(lambda: "fresh-layer" not in json.dumps(view("tunnel")), "the notice ends", 30.0)
