"""A project that contains the inventory, is built, and mounts `.`; and a large folder that at first does not fit."""

import os
import shlex
import urllib.request
from contextlib import suppress

from tests.machines.apps.test_rehearsed_takeovers import APP, add
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.plans import list_planned_changes

SITE, ALBUM = 61, 62
PROJECT = {
    "compose.yml": """services:
  web:
    build: .
    ports: ["8080:8080"]
    volumes: [".:/app", "./data:/app/data", "/app/libraries", "/app/album"]
""",
    "Dockerfile": f"""FROM 127.0.0.1:{PORT}/plain:1
COPY libraries.txt /app/libraries/list
CMD ["sh", "/app/main.sh"]
""",
    "main.sh": "mkdir -p /app/__pycache__; date >/app/__pycache__/main.pyc; httpd -p 8080 -h /app; exec idle\n",
    "libraries.txt": "1",
    "page": "1",
    "data/note": "first",
}
PHOTOS = f"""services:
  web:
    image: 127.0.0.1:{PORT}/plain:1
    ports: ["8080:8080"]
    volumes: ["./www:/www"]
    command: [sh, -c, 'httpd -p 8080 -h /www; exec idle']
"""


class Desk:
    def __init__(self, stage, owner):
        self.stage, self.asks = stage, owner.asks

    def write(self, files):
        for name, text in files.items():
            (self.stage.desk / name).parent.mkdir(parents=True, exist_ok=True)
            (self.stage.desk / name).write_text(text)

    def get(self, number, path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://10.77.0.{number}:8080/{path}"
        with self.stage.world.controller.enter(), suppress(OSError), opener.open(url, timeout=5) as answer:
            return answer.read().decode()
        return ""

    def await_page(self, number, path, text):
        self.stage.until(lambda: self.get(number, path) == text, f"{path} says {text}", 120.0)

    def up(self, code, *options):
        return " ".join(self.asks(f"up --yes {' '.join(options)}", code, most_s=400.0).split())


def deliver_what_fits(desk):
    desk.up(0)
    assert [desk.get(SITE, path) for path in ("page", "data/note")] == ["1", "first"]
    assert [desk.get(SITE, path) for path in ("home.toml", "home.secrets/cluster.key")] == ["", ""]
    with (desk.stage.desk / "home.toml").open("a") as inventory:
        inventory.write(APP.format("album", ALBUM))
    film = desk.stage.desk / "album/www/film"
    with film.open("wb") as file:
        file.truncate(200_000_000)
    said = desk.up(1, "--no-rehearsal")
    assert ("album/www of album (200 MB)" in said, "only has room for" in said) == (True, True)
    assert "album-web" not in "".join(desk.stage.pi(name).run("podman", "ps") for name in ("pi1", "pi2"))
    film.write_bytes(os.urandom(3_000_000))
    desk.up(0, "--no-rehearsal")
    assert desk.get(ALBUM, "index.html") == "welcome"
    assert list_planned_changes(desk.stage) == []


def refuse_a_conflict_and_follow_its_cure(desk):
    desk.asks("exec -T site sh -c 'echo app >/app/page; echo real >/app/data/note'", 0)
    desk.write({"page": "2"})
    said = desk.up(2)
    assert ("./page" in said, desk.get(SITE, "page")) == (True, "app\n")
    desk.asks(shlex.join(["cp", *said.partition("To use yours: picluster cp ")[2].split()[:2]]), 0)


def tell_what_mounts_hide(desk):
    desk.write({"page": "2", "new": "2", "libraries.txt": "2", "data/note": "test"})
    said = desk.up(0)
    assert ("✓ site updated" in said, "/app/libraries/list" in said, "data/note" in said) == (False, True, True)
    assert [desk.get(SITE, path) for path in ("page", "new", "data/note")] == ["2", "2", "real\n"]


def undo_and_roll_back(desk):
    desk.write({"page": "3"})
    assert "✓ site updated" in desk.up(0)
    desk.write({"page": "4", "main.sh": "exit 1\n"})
    desk.up(1)
    desk.await_page(SITE, "page", "3")
    desk.asks("services rollback site --keep-data --yes", 0, most_s=300.0)
    desk.await_page(SITE, "page", "2")


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_folders_arrive_before_the_start_follow_edits_and_go_back(stage):
    owner, registry = add(stage)
    desk = Desk(stage, owner)
    desk.write(PROJECT | {"album/compose.yml": PHOTOS, "photo": os.urandom(3_000_000).hex()})
    desk.write({"album/www/index.html": "welcome"})
    site = APP.format("site", SITE).replace('compose = "site"', 'compose = "compose.yml"')
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write(site + "[apps.site.services.web]\nwatch_s = 3\n")
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        deliver_what_fits(desk)
        refuse_a_conflict_and_follow_its_cure(desk)
        tell_what_mounts_hide(desk)
        undo_and_roll_back(desk)
        holder = owner.holder("site")
        desk.asks(f"move site --to {'pi2' if holder == 'pi1' else 'pi1'}", 0)
        desk.await_page(SITE, "page", "2")
