"""An app with PostgreSQL, Redis and a migration, from a compose file: it starts in order, also after a power cut."""

import json
import urllib.request

import pytest

from picluster.core.model.containers import service_of_unit
from picluster.lab.booted.hardware import Hardware
from picluster.runtime.places import log_path
from tests.household import images
from tests.machines.cluster.reports import ask_json, find_successor
from tests.machines.support.copies import run_in_newest_copy
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.machines.support.image_server import serving
from tests.machines.support.stage import refused
from tests.own_network import outside

COMMAND = 'exec "$0" "$@"'
REDIS = images.Program("redis", "8", ("redis-server",), lambda _root: None, COMMAND, {"Volumes": {"/data": {}}})
PYTHON = images.Program("python", "3", ("python3", "python3-psycopg2", "python3-redis"), lambda _root: None, COMMAND, {})
PROGRAMS = (images.POSTGRESQL, REDIS, PYTHON)
COMPOSE = f"""\
x-app: &app
  image: {PYTHON.image}
  volumes: [./app.py:/app.py:ro]
  environment:
    DATABASE_URL: postgres://postgres:${{DB_PASSWORD}}@db/postgres
services:
  app:
    <<: *app
    command: python3 /app.py serve
    ports: ["8080:8000"]
    init: true
    restart: unless-stopped
    depends_on:
      migrate: {{condition: service_completed_successfully}}
      cache: {{condition: service_healthy}}
  migrate:
    <<: *app
    command: python3 /app.py migrate
    depends_on:
      db: {{condition: service_healthy}}
  db:
    image: {images.POSTGRESQL.image}
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${{DB_PASSWORD}}
    volumes: [db:/var/lib/postgresql/data]
    healthcheck:
      test: /usr/lib/postgresql/{images.POSTGRESQL_VERSION}/bin/pg_isready -h 127.0.0.1 -U postgres
  cache:
    image: {REDIS.image}
    command: [redis-server, --save, "", --protected-mode, "no"]
    restart: unless-stopped
    mem_limit: 64m
    tmpfs: /data
    healthcheck:
      test: [CMD, redis-cli, ping]
volumes:
  db:
"""
APP = """\
import http.server, json, os, sys
import psycopg2, redis

database = psycopg2.connect(os.environ["DATABASE_URL"])
database.autocommit = True
sql = database.cursor()
if sys.argv[1] == "migrate":
    sql.execute("create table if not exists notes (number serial, text text); insert into notes (text) values ('migrate')")
    sys.exit()
cache = redis.Redis("cache")
cache.incr("starts")
sql.execute("insert into notes (text) values ('serve')")


class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path != "/":
            sql.execute("insert into notes (text) values (%s)", [self.path[1:]])
        sql.execute("select text from notes order by number")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps([[text for text, in sql], int(cache.get("starts"))]).encode())


http.server.HTTPServer(("", 8000), Page).serve_forever()
"""
"""Neither part tries twice, so a start in the wrong order shows as a failed unit."""
UNITS = tuple(f"container-notes-{name}.service" for name in ("db", "cache", "migrate", "app"))


@pytest.fixture(autouse=True)
def _images():
    if not refused(memory=False):
        with outside():
            for program in PROGRAMS:
                images.built(program)


def notes(stage, new_note=""):
    """The rows of the database, and the starts that the cache has counted."""
    with stage.world.controller.enter():
        try:
            with urllib.request.urlopen(f"http://{WEB}:8080/{new_note}", timeout=5) as answer:
                return json.load(answer)
        except (OSError, ValueError):
            return None


def check_order(pi):
    def moment(unit, name):
        return int(pi.run("systemctl", "show", "--value", f"--property={name}TimestampMonotonic", unit))

    db, cache, migrate, app = UNITS
    for earlier, later in ((db, migrate), (migrate, app), (cache, app)):
        assert 0 < moment(earlier, "ActiveEnter") <= moment(later, "InactiveExit"), f"{later} did not wait for {earlier}"
    assert "Traceback" not in pi.run("cat", *(log_path(service_of_unit(unit)) for unit in (migrate, app)))


@fresh(3, powered=False, prepared=True, hardware=Hardware(releases={"pi1": 12}), most_s=900.0)
def test_an_app_with_a_database_starts_in_order_and_survives_a_pulled_plug(stage):
    """One of its two Pis has Debian 12, with Podman 4.3."""
    new(stage)
    put_cards_in(stage, *stage.names)
    for name, text in (("compose.yml", COMPOSE), ("app.py", APP), (".env", "DB_PASSWORD='open-$esame'\n")):
        (stage.desk / name).write_text(text)
    answers = (f"--set={answer}" for answer in ("name=notes", f"address={WEB}", "node=pi2"))
    assert ask_json(stage, "services", "import", "compose.yml", "--yes", *answers)["left"] == []
    inventory = stage.desk / "home.toml"
    assert "esame" not in inventory.read_text()
    copied = 'nodes = ["pi2", "pi1"]\nkeep = "4 s"\nsize_mb = 400'
    inventory.write_text(inventory.read_text().replace('nodes = ["pi2"]', copied))
    with serving(images.Registry(*PROGRAMS), stage.world.controller):
        stage.picluster("up", "--yes", most_s=600.0)
    stage.until(lambda: notes(stage), "the app answers", 120.0)
    assert notes(stage, "milk") == [["migrate", "serve", "milk"], 1]
    [first] = [name for name in ("pi1", "pi2") if stage.pi(name).run("podman", "ps", "--quiet")]
    [second] = {"pi1", "pi2"} - {first}
    check_order(stage.pi(first))

    holder, other = stage.pi(first), stage.pi(second)
    holder.run("touch", "/srv/notes-db/after-the-note")
    stage.until(lambda: run_in_newest_copy(other, "notes-db", "ls after-the-note"), "the note is copied", 120.0)
    stage.until(lambda: find_successor(stage, "notes-app") == second, "there is a copy", 60.0)
    stage.world.cut(first)
    stage.until(lambda: notes(stage), f"the app answers on {second}", 180.0)
    assert notes(stage) == [["migrate", "serve", "milk", "migrate", "serve"], 1]
    check_order(other)
