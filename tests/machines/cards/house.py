"""Three Pis with one app and backups, for the stories in which cards lose or spoil what was written to them."""

import io
import os
import random
import tarfile
import urllib.request
from contextlib import contextmanager

from tests.docker_judge import images as probes
from tests.machines.cluster.test_worst_days import PIS, Owner, logs_after_a_failure
from tests.machines.support.copies import run_in_newest_copy
from tests.machines.support.fresh import new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving

ADDRESS = "10.77.0.61"
HOSTS = ("pi1", "pi2")
INVENTORY = f"""
[apps.notes]
compose = "notes"
address = "{ADDRESS}"
nodes = ["pi1", "pi2"]
keep = "4 s"
size = "150 MB"

[apps.notes.services.notes]
watch_s = 4

[backup]
to = "pi3"
"""
COMPOSE = """services:
  notes:
    image: 127.0.0.1:{port}/notes:{version}
    restart: always
    ports: ["8080:8080"]
    environment: {{GREETING: {greeting}}}
    volumes: ["./data:/data", "./motto.conf:/motto.conf:ro"]
    command:
      - sh
      - -c
      - >
        busybox grep -q works /program/* && busybox mkdir -p /www && busybox ln -sf /data/note /www/note &&
        echo $$(cat /program/0) $$GREETING $$(cat /motto.conf) >/www/running && httpd -p 8080 -h /www && exec idle
"""
PROGRAM_FILES = 20
PATIENCE_S = 150.0


def draw_seed():
    seed = int(os.environ.get("PICLUSTER_SEED") or random.randrange(1_000_000))
    print(f"PICLUSTER_SEED={seed}", flush=True)
    return seed


def pack_program(text):
    buffer = io.BytesIO(probes.layer())
    with tarfile.open(fileobj=buffer, mode="a") as archive:
        for number in range(PROGRAM_FILES):
            entry = tarfile.TarInfo(f"program/{number}")
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))
    return buffer.getvalue()


class House:
    def __init__(self, stage):
        self.stage = stage
        self.world = stage.world
        new(stage, names=PIS)
        put_cards_in(stage, *PIS)
        self.owner = Owner(stage)
        self.inventory = stage.desk / "home.toml"
        self.images = Images()
        self.version = 0
        self.greeting = "hello"
        self.note = None
        self.compose = stage.desk / "notes/compose.yml"
        self.compose.parent.mkdir()
        (stage.desk / "notes/motto.conf").write_text("onward")
        self.inventory.write_text(self.inventory.read_text() + INVENTORY)
        self.publish(1)

    def publish(self, version, verb="works"):
        """Puts a version into the registry and into the Compose file."""
        self.images.put(f"notes:{version}", pack_program(f"{version} {verb}"), probes.configuration("plain"))
        self.choose(version)

    def choose(self, version):
        self.version = version
        self.compose.write_text(COMPOSE.format(port=PORT, version=version, greeting=self.greeting))

    @property
    def expected(self):
        """What the app says of itself when it runs as the owner's files describe it."""
        return f"{self.version} works {self.greeting} onward"

    def get(self, page):
        with self.world.controller.enter():
            try:
                opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                with opener.open(f"http://{ADDRESS}:8080/{page}", timeout=1) as answer:
                    return answer.read().decode().strip()
            except OSError:
                return None

    def until_served(self, *states):
        """Each state is what the app says of itself, and its note."""
        states = states or ((self.expected, self.note),)
        seen = []

        def look():
            seen[:] = self.get("running"), self.get("note")
            return tuple(seen) in states

        try:
            self.stage.until(look, f"the app serves one of {states}", PATIENCE_S)
        except AssertionError as error:
            self.owner.asks("ps")
            self.owner.asks("logs notes")
            raise AssertionError(f"{error}; it serves {seen}") from None

    def holder(self):
        return self.owner.holder("notes")

    def write(self, note, *, is_copied=True):
        self.note = note
        holder = self.holder()
        self.stage.pi(holder).run("sh", "-c", f"cd /srv/notes/data; echo {note} >note; sync note .")
        for name in {*HOSTS} - {holder} if is_copied else ():
            pi = self.stage.pi(name)
            self.stage.until(lambda pi=pi: note in run_in_newest_copy(pi, "notes", "cat data/note"), "a copy", 60.0)

    def settle(self):
        self.stage.settled("notes", nodes=PIS, most_s=PATIENCE_S)

    def boot(self, names):
        for name in names:
            self.world.plug(name)
        for name in names:
            self.world.wait_for_ssh(name)


@contextmanager
def house_of(stage, kind=House):
    house = kind(stage)
    with serving(house.images, stage.world.controller), logs_after_a_failure(stage):
        yield house
