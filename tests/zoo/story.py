"""The story of each app on three virtual Pis. Each step notes its result for the table."""

import http.client
import json
import math
import os
import re
import shlex
import shutil
import time
from pathlib import Path

from tests.household.images import Registry
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.moves.reports import fetch_json, list_problems
from tests.machines.support.fresh import time_takeover
from tests.machines.support.image_server import PORT, serving
from tests.zoo.web import png

ADDRESS, KEEP_S, PATIENCE_S = "10.77.0.61", 10, 240.0
PICTURE = png(bytes(range(0, 250, 5)))
TEMPORARY_FOLDERS = ("tmp", "var/tmp", "run", "var/run")
RESULTS = "ZOO_RESULTS"
"""The variable that names a folder for them."""


def put_files(app, folder):
    shutil.copytree(Path(__file__).with_name("compose") / app.name, folder)
    file = folder / "compose.yml"
    file.write_text(file.read_text().replace("REGISTRY", f"127.0.0.1:{PORT}"))
    for name, number in app.owners:
        for path in (folder / name, *(folder / name).rglob("*")):
            os.chown(path, number, number)


def has_picture(answer):
    """Calendars fold long lines."""
    return answer == PICTURE or PICTURE.hex().encode() in re.sub(rb"\s", b"", answer)


class Story:
    def __init__(self, stage, kind):
        self.stage, self.app, self.name, self.folder = stage, kind(ADDRESS), kind.name, stage.desk / kind.name
        (self.owner, self.inventory, _), self.results, self._download = begin(stage), {}, ""

    def play(self):
        steps = (self.add, self.use, self.rehearse, self.power_cut, self.update, self.restore, self.remove)
        world = self.stage.world
        try:
            with serving(Registry(*self.app.images), world.controller), logs_after_a_failure(self.stage):
                for step in steps:
                    self.results[step.__name__] = "✗"
                    self.results[step.__name__] = step() or "✓"
        finally:
            print(self.results)
            if RESULTS in os.environ:
                Path(os.environ[RESULTS], self.name).write_text(json.dumps(self.results))

    # ── the steps ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def add(self):
        put_files(self.app, self.folder)
        answers = f"--set name={self.name} --set address={ADDRESS} --set keep={KEEP_S}s"
        self.owner.asks("run -- true", 0)  # `add` asks only Pis that were logged in to, and takes others for arm64
        said = self.owner.asks(f"services add ./{self.name} {answers} --yes", 0)
        assert f"✓ {self.name} " in said
        assert f"✓ {self.name} " in self.owner.asks("up --yes", 0)
        [service, *_] = (service for service in fetch_json(self.stage, "ps", self.name) if service["runs_on"])
        assert service["takeover"]["proof"] == "tried", service
        [self.holder] = service["runs_on"]  # the Pi that is set up first gets the app
        self.successor = service["takeover"]["successor"]

    def use(self):
        """Its figure is what the app's layers then hold in temporary directories."""
        self.until(lambda: self.app.ask(self.app.ready) is not None)
        with self.stage.world.controller.enter():
            self.app.prepare(self)
            self.app.write("spring")
            self._download = self.app.upload(PICTURE)
        self.reads("spring")
        return f"✓ {math.ceil(self.count_temporary_bytes() / 1_000)} kB"

    def rehearse(self):
        """With its real data. The copies that arrive meanwhile count as written too."""
        time.sleep(KEEP_S)
        self.settled()
        before = self.written_mb(self.successor)
        takeover = fetch_json(self.stage, "services", "rehearse", self.name, code=0)[self.name]
        assert (takeover["successor"], takeover["proof"]) == (self.successor, "tried")
        assert list_problems(fetch_json(self.stage, "doctor"), "container files") == []
        assert "SAFE" in self.owner.asks("watch --once")
        return f"✓ {self.written_mb(self.successor) - before:.0f} MB"

    def power_cut(self):
        """Beside a start on the holder, from the moment at which its first container is started."""
        pi = self.stage.pi(self.holder)
        self.owner.asks(f"services stop {self.name}", 0)
        pi.run("journalctl", "--rotate", "--vacuum-time=1s")
        with self.stage.begun("services", "start", self.name) as command:
            answered_s = self.reads("spring")
            assert command.wait(PATIENCE_S) == 0
        first = pi.run("journalctl", "--unit=picluster-executor", "--grep=^starts", "--output=short-unix", "--quiet")
        warm_s = answered_s - min(float(line.split()[0]) for line in first.splitlines())
        with self.stage.world.controller.enter():
            self.app.write("summer")
        time.sleep(KEEP_S)
        self.settled()
        away_s = time_takeover(self.stage, self.holder, lambda: self.reads("spring", "summer"))
        self.stage.world.plug(self.holder)
        self.stage.world.wait_for_ssh(self.holder)
        self.settled()
        return f"✓ {away_s:.1f} s ({warm_s:.1f} s)"

    def update(self):
        self.owner.asks(f"backup {self.name}", 0)
        with self.stage.world.controller.enter():
            self.app.write("autumn")
        said = self.edit(*self.app.edit)
        _, tick, notes = said.rpartition(f"✓ {self.name} ")
        assert tick, said
        assert not re.search(rf"^ +pi\d: {self.name} ", notes, re.MULTILINE), "a note says that it was not rehearsed"
        self.reads("spring", "summer", "autumn")
        tags = "" if "=" in self.app.edit[0] else " → ".join(self.app.edit)
        assert tags in said
        return f"✓ {tags or 'edit'}"

    def restore(self):
        self.owner.asks(f"restore {self.name} --yes", 0)
        self.reads("spring", "summer")

    def remove(self):
        self.owner.asks(f"services remove {self.name} --yes", 0)
        self.owner.asks("up --yes", 0)
        self.owner.asks(f"services remove {self.name} --delete-data --yes", 0)
        for pi in map(self.stage.pi, ("pi1", "pi2")):
            assert pi.run("podman", "ps", "--all", "--quiet") + pi.run("podman", "images", "--quiet") == ""
            assert not list(pi.host_path_of("/var/lib/picluster-volumes").glob("*.btrfs"))

    # ── what apps and steps use ─────────────────────────────────────────────────────────────────────────────────────────

    def until(self, function):
        """Its first true result."""
        deadline_s, last = time.monotonic() + PATIENCE_S, None
        while time.monotonic() < deadline_s:
            try:
                with self.stage.world.controller.enter():
                    if found := function():
                        return found
            except (OSError, ValueError, http.client.HTTPException) as error:
                last = error
            self.stage.world.handle_shutdowns()
            time.sleep(0.1)
        raise AssertionError(f"{self.name} does not answer: {last}")

    def reads(self, *words):
        """Its first answer has these records and no others. Returns when that came."""
        self.app.timeout_s = 5.0
        records = self.until(self.app.records)
        answered_s, self.app.timeout_s = time.time(), 120.0
        assert [word for word in ("spring", "summer", "autumn") if word.encode() in records] == list(words), records
        assert has_picture(self.until(lambda: self.app.ask(self._download)))
        return answered_s

    def execute(self, part, line):
        return self.owner.asks(f"services exec {self.name}/{part} -- sh -c {shlex.quote(line)}")

    def edit(self, old, new, files=()):
        compose = self.folder / "compose.yml"
        for name, text in {"compose.yml": compose.read_text().replace(old, new), **dict(files)}.items():
            (self.folder / name).write_text(text)
        return self.owner.asks("up --yes", 0)

    def settled(self):
        self.stage.settled(
            *(view.name for view in self.stage.settled(most_s=PATIENCE_S).services), nodes=PIS, most_s=PATIENCE_S
        )

    def count_temporary_bytes(self):
        pi = self.stage.pi(self.holder)
        patterns = "/srv/*/_layers/*/current/files /var/lib/picluster-layers/*/_layers/*/current/files"
        layers = pi.run("sh", "-c", f"ls -d {patterns} 2>/dev/null || :").split()
        assert layers
        sizes = {}
        for layer in layers:
            for line in pi.run("find", layer, "-ignore_readdir_race", "-type", "f", "-printf", "%s %P\\n").splitlines():
                size, _, path = line.partition(" ")
                if path.startswith(tuple(f"{folder}/" for folder in TEMPORARY_FOLDERS)):
                    sizes[f"{Path(layer).parts[-3]}:/{path}"] = int(size)
        print(f"temporary files: {sum(sizes.values())} bytes", sorted(sizes.items(), key=lambda pair: -pair[1])[:5])
        return sum(sizes.values())

    def written_mb(self, name):
        self.stage.pi(name).run("sync", "--file-system", f"/var/lib/picluster-volumes/{self.name}", "/")
        return int(Path(f"/sys/dev/block/{self.stage.world.card_device(name)}/stat").read_text().split()[6]) * 512 / 1e6
