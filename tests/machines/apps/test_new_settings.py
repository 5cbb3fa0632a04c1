"""New settings of an app take the short way through an update, and leave no mixture either."""

import re
import signal
import urllib.request

from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry
from tests.machines.support.plans import list_planned_changes

ADDRESSES = {"alone": "10.77.0.110", "shared": "10.77.0.111"}
APP = """[apps.{0}]
compose = "{0}"
address = "{1}"
nodes = ["pi1", "pi2"]
keep = "4 s"
services.web.watch_s = 4
"""
WEB = """services:
  web:
    image: 127.0.0.1:{port}/plain:1
    restart: always
    ports: ["8080:8080"]
    volumes: ["./files:/files"]
    environment: [TURN={turn}]
    command: [sh, -c, "echo $$TURN >>/files/turns; test $$TURN != bad || exit 3; httpd -p 8080 -h /files; exec idle"]
"""
DATABASE = f'  db: {{image: "127.0.0.1:{PORT}/plain:1", restart: always, volumes: ["./db:/files"]}}\n'


def write_turn(stage, app, turn):
    """The database of `shared` keeps running, so the data of that app cannot go back."""
    (stage.desk / app).mkdir(exist_ok=True)
    (stage.desk / app / "compose.yml").write_text(WEB.format(port=PORT, turn=turn) + (DATABASE if app == "shared" else ""))


def read_turns(stage, app):
    """Return the value of the variable at each start on the present data."""
    with stage.world.controller.enter():
        try:
            with urllib.request.urlopen(f"http://{ADDRESSES[app]}:8080/turns", timeout=1) as answer:
                return answer.read().decode().split()
        except OSError:
            return []


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_variable_is_kept_or_undone_also_after_ctrl_c_and_a_power_cut(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    surveys = []
    with (stage.desk / "home.toml").open("a") as inventory:
        for app, address in ADDRESSES.items():
            inventory.write(APP.format(app, address))
            write_turn(stage, app, "first")
    with serving(registry(), stage.world.controller):
        stage.picluster("up", "--yes", "--no-rehearsal", most_s=300.0)
        stage.settled("alone-web", "shared-web")
        for app in ADDRESSES:
            write_turn(stage, app, "bad")
            assert "code 3" in stage.picluster("up", "--yes", code=1, most_s=200.0).text
            assert read_turns(stage, app)[-1] == "first"
            write_turn(stage, app, "second")
            with stage.begun("up", "--yes", "--verbose") as process:
                code = stage.ended(process, 200.0)
                output = process.stdout.read()
            assert code == 0, output
            assert re.search(rf"pi1: .*\b{app}\b.* \d+ s\b", output), "it tells for how long it watches the app"
            surveys.append(output.count("pi1: asking"))
            assert read_turns(stage, app)[-1] == "second"
        assert "bad" not in read_turns(stage, "alone")
        assert list_planned_changes(stage) == []

        write_turn(stage, "alone", "third")
        with stage.begun("up", "--yes") as process:
            stage.until(lambda: "third" in read_turns(stage, "alone"), "the trial has begun", 120.0)
            process.send_signal(signal.SIGINT)
            stage.ended(process)
        updates = stage.pi("pi1").host_path_of("/var/lib/picluster/updates")
        stage.until(lambda: not any(updates.glob("*.open")), "the node has finished the trial alone", 60.0)
        stage.picluster("move", "alone", "--to", "pi2", most_s=120.0)
        assert read_turns(stage, "alone")[-2:] == ["third", "third"]

        write_turn(stage, "shared", "third")
        with stage.begun("up", "--yes"):
            stage.until(lambda: "third" in read_turns(stage, "shared"), "the trial has begun", 120.0)
            stage.world.cut("pi1")
        stage.until(lambda: read_turns(stage, "shared"), "the other node answers", 60.0)
        assert read_turns(stage, "shared")[-1] == "second"
        stage.world.plug("pi1")
        stage.settled("shared-web")
        stage.picluster("move", "shared", "--to", "pi1", most_s=120.0)
        assert read_turns(stage, "shared")[-2:] == ["second", "second"]
    assert surveys == [1, 1]
