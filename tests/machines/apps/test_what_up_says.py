"""Exit code 0 of `up` means that a client gets what the inventory says, whatever is absent or refuses."""

import itertools
import json
import shutil
import time
import urllib.request
from contextlib import contextmanager, suppress

from picluster.provision.nodes.requests import Reply
from picluster.services.updates.requests import CheckNow, FreshHealth
from tests.docker_judge import images
from tests.machines.apps.test_rehearsed_takeovers import add
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving

SHOWS = f"""services:
  shows:
    image: 127.0.0.1:{PORT}/plain:{{tag}}
    restart: always
    ports: ["8080:8080"]
    environment: {{{{COLOUR: c{{variable}}, PLACE: "${{{{PLACE:-nowhere}}}}", PASSWORDS: "open\\nsesame"}}}}
    volumes: ["./state:/log", "./letter:/letter:ro"]
    command: [sh, -c, 'echo $$COLOUR $$(cat /letter) $$TAG $$PLACE $$PASSWORDS >/tmp/value; serve-value']
"""
SERVES = "httpd -p 8080 -h /tmp; exec idle"
FAILS_LATE = f"""services:
  late:
    image: 127.0.0.1:{PORT}/plain:{{}}
    ports: ["8080:8080"]
    volumes: ["./state:/log"]
    command: [sh, -c, 'echo $$TAG >/tmp/value; [ $$TAG != late ] || {{{{ sleep 4; : >/tmp/broken; }}}} & {SERVES}']
    healthcheck: {{{{test: "test ! -e /tmp/broken", interval: 20s, retries: 1}}}}
"""
SHORT_WATCH = "[apps.shows.services.shows]\nwatch_s = 1\n"
EDITS = ("variable", "file", "tag")


class App:
    def __init__(self, stage):
        self.stage = stage
        self.values = dict.fromkeys(EDITS, 1)
        self.owner, self.registry = add(stage, shows="")
        self.inventory = stage.desk / "home.toml"
        self.inventory.write_text(self.inventory.read_text() + SHORT_WATCH)
        self.folder = stage.desk / "shows"
        (self.folder / ".env").write_text("PLACE=home\n")
        self.layer = images.layer()
        self.edit("tag")

    def publish(self, tag, **settings):
        self.registry.put(f"plain:{tag}", self.layer, {"Env": ["PATH=/bin", f"TAG={tag}"], **settings})

    def edit(self, kind):
        self.values[kind] += 1
        self.publish(self.values["tag"])
        (self.folder / "compose.yml").write_text(SHOWS.format(**self.values).replace("serve-value", SERVES))
        (self.folder / "letter").write_text(f"l{self.values['file']}")

    def ask(self):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with (
            self.stage.world.controller.enter(),
            suppress(OSError),
            opener.open("http://10.77.0.61:8080/value", None, 3) as page,
        ):
            return page.read().decode().strip()
        return "no answer"

    def is_as_written(self):
        plan = json.loads(self.stage.picluster("up", "--dry-run", "--json", code=None, most_s=120.0).text)["plan"]
        has_nothing_to_do = not any(node["changes"] or node["problem"] for node in plan["nodes"])
        return has_nothing_to_do and self.ask() == "c{variable} l{file} {tag} home open sesame".format(**self.values)

    def up(self):
        result = self.stage.picluster("up", "--yes", code=None, most_s=400.0)
        print(result.text[-1_200:], flush=True)
        return result.code, " ".join(result.text.split())

    def forget_downloads(self):
        shutil.rmtree(self.stage.desk / ".cache/picluster/containers", ignore_errors=True)


@contextmanager
def no_registry(app):
    blobs, app.registry.blobs = app.registry.blobs, {}
    app.forget_downloads()
    yield
    app.registry.blobs = blobs


@contextmanager
def no_image(app):
    tags, app.registry.tags = app.registry.tags, {}
    yield
    app.registry.tags = tags


@contextmanager
def no_file(app):
    (app.folder / ".env").rename(app.folder / "elsewhere")
    yield
    (app.folder / "elsewhere").rename(app.folder / ".env")


@contextmanager
def no_variable(app):
    compose = app.folder / "compose.yml"
    compose.write_text(compose.read_text().replace("PLACE:-nowhere", "OTHER_PLACE:?name it"))
    yield
    compose.write_text(compose.read_text().replace("OTHER_PLACE:?name it", "PLACE:-nowhere"))


@contextmanager
def no_room(app):
    pi = app.stage.pi("pi2")
    pi.run("sh", "-c", "fallocate -l $(($(df --output=avail -B1 / | tail -n 1) - 4000000)) /var/log/old")
    yield
    pi.run("rm", "/var/log/old")


@contextmanager
def failed_rehearsal(app):
    app.values["tag"] += 1
    app.edit("variable")
    app.publish(app.values["tag"], Entrypoint=["false"])
    yield
    app.edit("tag")


@contextmanager
def no_pi(app):
    app.stage.world.cut("pi2")
    yield
    app.stage.world.plug("pi2")
    app.stage.world.wait_for_ssh("pi2")


CAUSES = {
    no_registry: f"127.0.0.1:{PORT}",
    no_image: f"127.0.0.1:{PORT}",
    no_file: ".env",
    no_variable: "OTHER_PLACE",
    no_room: "pi2",
    failed_rehearsal: "rehearsal",
    no_pi: "pi2",
}
"""What a failed `up` has to name."""


@fresh(3, powered=False, prepared=True, most_s=1_500.0)
def test_up_either_does_all_or_fails_and_says_what_is_left(stage):
    app = App(stage)
    verdicts = {}
    with serving(app.registry, stage.world.controller), logs_after_a_failure(stage):
        assert (app.up()[0], app.is_as_written()) == (0, True)
        for obstacle, cause in CAUSES.items():
            for kind in EDITS:
                app.edit(kind)
                with obstacle(app):
                    code, said = app.up()
                    is_right = cause in said if code else app.is_as_written()
                verdicts[obstacle.__name__, kind] = ("failed" if code else "done") if is_right else "wrong"
            assert (app.up()[0], app.is_as_written()) == (0, True), obstacle.__name__
    print(verdicts)
    assert [row for row, verdict in verdicts.items() if verdict == "wrong"] == []
    done = [row for row, verdict in verdicts.items() if verdict == "done"]
    assert done[:4] == list(itertools.product(("no_registry", "no_image"), ("variable", "file")))


def copy_a_deleted_image_to_a_third_pi(app):
    with no_registry(app):
        app.inventory.write_text(app.inventory.read_text().replace('["pi1", "pi2"]', '["pi1", "pi2", "pi3"]'))
        app.owner.asks("up --yes", 0)
        app.stage.settled("shows", most_s=120.0)
        app.owner.asks("move shows --to pi3", 0)
        app.forget_downloads()
        app.stage.pi("pi2").run("podman", "rmi", "--all", "--force")
        app.owner.asks("up --yes --limit pi2", 0)
        assert app.stage.pi("pi2").run("podman", "images", "--quiet")
        app.forget_downloads()
        assert app.is_as_written()
    app.forget_downloads()
    assert app.is_as_written()
    commands = app.stage.pi("pi3").run("sh", "-c", "ps -eww -o args && cat /etc/systemd/system/cont*.service")
    assert "conmon" in commands
    assert "sesame" not in commands


def undo_a_version_that_fails_late(app):
    app.inventory.write_text(app.inventory.read_text().replace(SHORT_WATCH, ""))
    for tag, options, code in (("sound", "", 0), ("late", "", 1), ("late", "--no-rehearsal", 1)):
        app.publish(tag)
        (app.folder / "compose.yml").write_text(FAILS_LATE.format(tag).replace("  late:", "  shows:"))
        began_s = time.monotonic()
        said = " ".join(app.owner.asks(f"up --yes {options}", code).split())
        print(f"{tag} {options}: {time.monotonic() - began_s:.0f} s")
        assert ("✗" in said, app.ask()) == (bool(code), "sound")


def repeat_a_health_check_at_once(app):
    """A migration from Docker asks for that."""
    app.inventory.write_text(app.inventory.read_text() + SHORT_WATCH)
    compose = FAILS_LATE.format("sound").replace("  late:", "  shows:").replace("interval: 20s", "interval: 1h")
    (app.folder / "compose.yml").write_text(compose)
    app.owner.asks("up --yes --no-rehearsal", 0)
    request = CheckNow(("shows",))
    holder = app.stage.pi(app.owner.holder("shows"))

    def check_now():
        return request.read(Reply(0, json.loads(holder.run(*request.program, *request.arguments()))))

    assert check_now() == FreshHealth()
    app.owner.asks("exec shows -- touch /tmp/broken", 0)
    assert check_now() == FreshHealth(failing=("shows",))


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_third_pi_gets_a_deleted_image_and_a_version_that_fails_late_is_undone(stage):
    app = App(stage)
    with serving(app.registry, stage.world.controller), logs_after_a_failure(stage):
        app.owner.asks("up --yes", 0)
        copy_a_deleted_image_to_a_third_pi(app)
        undo_a_version_that_fails_late(app)
        repeat_a_health_check_at_once(app)
