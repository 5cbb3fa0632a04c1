"""A home whose owner is away: three Pis, an app with data, an app that cannot move, a registry and a phone.

A night is a start of the run's unit by hand. Instead of waiting for a day, the times in the run's memory are set back.
"""

import json
import time
import urllib.request
from contextlib import nullcontext, suppress

from picluster.core.model.nightly import LAST_RUN, UNIT
from picluster.errors import LabError
from picluster.nightly.places import MEMORY, UNFINISHED
from tests.docker_judge import images
from tests.machines.apps.test_rehearsed_takeovers import add
from tests.machines.cluster.test_worst_days import PIS
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.package_updates import ADD_SOURCE, publish

NOTES = f"""services:
  web:
    image: 127.0.0.1:{PORT}/notes:1
    restart: always
    ports: ["8080:8080"]
    environment: {{DB_PASSWORD: open-sesame}}
    volumes: ["./state:/log", "./notes.conf:/etc/notes.conf:ro"]
  jobs:
    image: 127.0.0.1:{PORT}/plain:1
"""
RADIO = f"""services:
  radio:
    image: 127.0.0.1:{PORT}/radio:1
    volumes: ["./state:/log"]
"""
SETTINGS = """[apps.radio]
compose = "radio"
address = "10.77.0.62"
nodes = ["pi3"]
[backup]
to = "pi3"
"""
SERVES = "echo $VERSION >/log/version; httpd -p 8080 -h /log; exec idle"
CRASHES = "exit 1"
RUINS_DATA = f"if ip route | grep -q default; then echo ruined >/log/db; sync; exit 1; fi; {SERVES}"
"""A rehearsal has no network, so only the trial finds this one out."""
NIGHT_S = 600.0


class Home:
    def __init__(self, stage, inbox):
        self.stage = stage
        self.inbox = inbox
        self.in_charge = "pi1"
        self.nights = 0
        self.written = []
        self.titles = []
        self._layer = images.layer()
        self.owner, self.registry = add(stage, notes=NOTES)

    def set_up(self):
        stage = self.stage
        (stage.desk / "notes/notes.conf").write_text("colour = red\n")
        (stage.desk / "radio").mkdir()
        (stage.desk / "radio/compose.yml").write_text(RADIO)
        with (stage.desk / "home.toml").open("a") as inventory:
            inventory.write(f'disposable = ["/scratch"]\n[apps.notes.services.web]\nwatch_s = 10\n{SETTINGS}')
        self.release("first")
        self.release("first", "idle", tag="radio:1")
        self.types(f"notify add --server={self.inbox.url} --no-up")
        self.types("up --yes")
        self.types("backup")
        publish(stage.world, 1)
        for name in PIS:
            stage.pi(name).run("sh", "-c", ADD_SOURCE)

    def types(self, line, code=0):
        with serving(self.registry, self.stage.world.controller):
            return self.owner.asks(line, code)

    def release(self, version, program=SERVES, tag="notes:1", **declared):
        settings = {"Env": ["PATH=/bin", f"VERSION={version}"], "Cmd": ["sh", "-c", program], **declared}
        self.registry.put(tag, self._layer, settings)

    def fetch(self, name):
        with self.stage.world.controller.enter(), suppress(OSError):
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with opener.open(f"http://10.77.0.61:8080/{name}", timeout=2) as answer:
                return answer.read().decode().split()
        return None

    def check(self, version):
        """The app answers in this version, with all that its clients have written."""
        self.stage.until(lambda: self.fetch("version") == [version], f"the version {version} answers", 180.0)
        assert self.fetch("db") == self.written

    def read(self, path):
        with suppress(LabError, ValueError):  # the Pi may be rebooting
            return json.loads(self.stage.pi(self.in_charge).run("cat", path))
        return None

    def pass_day(self):
        self.nights += 1
        self.written.append(f"day{self.nights}")
        self.stage.pi(self.owner.holder("notes")).run("sh", "-c", f"echo day{self.nights} >>/srv/notes/state/db; sync")
        if memory := self.read(MEMORY):
            for sighting in memory["sightings"].values():
                sighting["since_s"] -= 86_400
            self.stage.pi(self.in_charge).run("sh", "-c", f'printf %s "$0" >{MEMORY}', json.dumps(memory))

    def night(self, *, has_registry=True, meanwhile=lambda: None):
        """Let a day and a night pass. Returns the run's lines as one text, and the title of its message, if any."""
        stage = self.stage
        self.pass_day()
        before = self.read(LAST_RUN)
        began_s = time.monotonic()
        with serving(self.registry, stage.world.machine(self.in_charge)) if has_registry else nullcontext():
            stage.pi(self.in_charge).run("systemctl", "start", "--no-block", UNIT)
            meanwhile()
            while (run := self.read(LAST_RUN)) in (None, before) or self.read(UNFINISHED):
                assert time.monotonic() < began_s + NIGHT_S, f"the run has not ended: {self.read(UNFINISHED)}"
                stage.world.handle_shutdowns()
                time.sleep(1)
        print(
            f"night {self.nights}, {time.monotonic() - began_s:.0f} s: {run['title']}", *run["lines"], sep="\n  ", flush=True
        )
        stage.until(lambda: not self.is_running(), "the run's unit has stopped", 60.0)
        if run["title"]:
            self.titles.append(run["title"])
            count = self.titles.count(run["title"])
            stage.until(lambda: self.list_messages().count(run["title"]) >= count, f"the phone gets {run['title']!r}", 120.0)
        return "\n".join(run["lines"]), run["title"]

    def tell_time(self, later):
        return self.stage.pi(self.in_charge).run("date", f"--date=+{later}", "+%H:%M")

    def is_running(self):
        return self.stage.pi(self.in_charge).run("systemctl", "is-active", UNIT, check=False) == "activating"

    def quiet_nights(self, count, **circumstances):
        for _ in range(count):
            assert self.night(**circumstances)[1] == ""

    def list_messages(self):
        """Return the titles of the messages about nightly runs and updates."""
        return [title.removeprefix("home: ") for title in self.inbox.titles if "ightly" in title or "pdate" in title]

    def await_step(self, words):
        self.stage.until(lambda: words in (self.read(UNFINISHED) or {}).get("step", ""), f"the run is in {words}", 300.0)

    def print_journal(self):
        with suppress(LabError):
            print(
                self.stage.pi(self.in_charge).run("journalctl", f"--unit={UNIT}", "--lines=80", "--output=cat"), flush=True
            )
