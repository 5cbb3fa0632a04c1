"""The life of an app, with the real Miniflux and PostgreSQL: it is added, gets its old data, loses its Pi, is edited, gets a
site and more room, and is removed."""

import base64
import json
import re
import shutil
import urllib.request

import pytest

from picluster.core.conditions.reasons import Code
from tests.household import images
from tests.machines.apps.miniflux import COMPOSE, PASSWORD, PROGRAMS
from tests.machines.reports import find_reasons, read_invocation, read_json, read_volumes
from tests.machines.support.copies import run_in_newest_copy
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.machines.support.image_server import serving
from tests.machines.support.stage import refused
from tests.own_network import outside

ADDRESS = "10.77.0.61"


@pytest.fixture(autouse=True)
def _images():
    if not refused(memory=False):
        with outside():
            for program in PROGRAMS:
                images.built(program)


def ask(stage, title=None, address=ADDRESS, host=ADDRESS):
    """Adds a category, or lists all; None without an answer."""
    headers = {"Authorization": f"Basic {base64.b64encode(b'admin:open-sesame').decode()}", "Host": host}
    body = title and json.dumps({"title": title}).encode()
    request = urllib.request.Request(f"http://{address}/v1/categories", body, headers)
    with stage.world.controller.enter():
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20) as answer:
                found = json.load(answer)
        except OSError:
            return None
    return found if title else {category["title"] for category in found} - {"All"}


def until_it_has(stage, *titles, **place):
    stage.until(lambda: ask(stage, **place) == set(titles), f"Miniflux has {titles}", 180.0)


def holder(stage):
    listed = json.loads(stage.picluster("services", "--json", code=None).text)
    return next(service["runs_on"][0] for service in listed if service["service"] == "news-db")


def leave_data_on_old_machine(stage):
    """Miniflux makes its own data, which is then put where Docker would have it, on pi3."""
    assert ask(stage, "from before")
    pi = stage.pi(holder(stage))
    stage.picluster("services", "stop", "news", most_s=120.0)
    pi.run("tar", "-cf", "/root/old.tar", "--numeric-owner", "-C", "/var/lib/picluster-volumes/news/live/db", ".")
    shutil.copy(pi.host_path_of("/root/old.tar"), stage.pi("pi3").host_path_of("/root/old.tar"))
    data = "/var/lib/docker/volumes/reader_db/_data"
    stage.pi("pi3").run("sh", "-ec", f"mkdir -p /opt/reader {data}; tar -xf /root/old.tar --numeric-owner -C {data}")
    stage.picluster("services", "start", "news", most_s=180.0)
    assert ask(stage, "only tried")


def has_copy_with(pi, word):
    return bool(run_in_newest_copy(pi, "news", f"grep -rls {word} db/pg_wal"))


def has_fresh_copy(pi, other):
    """On a slow machine a copy is out of date at times, and a power cut just then rightly leaves the app waiting."""
    state = read_volumes(pi)["news"]
    return other in state.get("current", ()) and state["copies_s"].get(other, 5) < 5


def grow(stage, pi):
    used, free = map(int, pi.run("df", "--output=used,avail", "--block-size=1", "/srv/news").split()[-2:])
    pi.run("touch", "/srv/news/filler")
    pi.run("fallocate", "--keep-size", f"--length={(used + free) * 85 // 100 - used}", "/srv/news/filler")
    pi.run("sync", "--file-system", "/srv/news")
    stage.until(lambda: find_reasons(stage, pi.name, Code.VOLUME_LOW), "the volume is nearly full", 90.0)
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text().replace('size = "600 MB"\n', ""))
    stage.picluster("up", "--yes", most_s=300.0)
    image = pi.host_path_of("/var/lib/picluster-volumes/news.btrfs")
    stage.until(lambda: image.stat().st_size > 900_000_000, "the volume grows without its size", 60.0)


@fresh(3, powered=False, prepared=True, most_s=1200.0)
def test_an_app_is_added_with_its_data_loses_its_pi_is_edited_and_removed(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    folder, inventory = stage.desk / "news", stage.desk / "home.toml"
    folder.mkdir()
    (folder / "compose.yml").write_text(COMPOSE)
    (folder / ".env").write_text(f"DB_PASSWORD={PASSWORD}\nMESSAGE=first\n")
    answers = (f"address={ADDRESS}", "nodes=pi1 pi2", "size=600 MB", "keep=10 s")
    said = stage.picluster("services", "add", "./news", *(f"--set={answer}" for answer in answers)).text
    assert re.search(r"✓ news .*\b10 s", said)
    with inventory.open("a") as text:
        text.write("[apps.news.services.miniflux]\nwatch_s = 2\n")

    with serving(images.Registry(*PROGRAMS), stage.world.controller):
        stage.picluster("up", "--yes", most_s=500.0)
        until_it_has(stage)
        assert PASSWORD not in stage.pi("pi1").host_path_of("/etc/picluster/cluster.toml").read_text()

        leave_data_on_old_machine(stage)
        stage.picluster("services", "copy", "news", "--from", "pi3:/opt/reader", "--yes", most_s=240.0)
        until_it_has(stage, "from before")

        assert ask(stage, "beforethecut")
        dead = holder(stage)
        [other] = {"pi1", "pi2"} - {dead}
        stage.until(lambda: has_copy_with(stage.pi(other), "beforethecut"), "the record is in a copy", 90.0)
        stage.until(lambda: has_fresh_copy(stage.pi(dead), other), "that copy may take over", 180.0)
        stage.world.cut(dead)
        until_it_has(stage, "from before", "beforethecut")
        stage.world.plug(dead)
        assert ask(stage, "after the cut")
        stage.world.wait_for_ssh(dead)

        database = read_invocation(stage.pi(other), "news-db")
        (folder / ".env").write_text(f"DB_PASSWORD={PASSWORD}\nMESSAGE=second\n")
        with inventory.open("a") as text:
            text.write('[sites."news.home"]\nservice = "news"\n')
        stage.picluster("up", "--yes", most_s=400.0)
        assert read_invocation(stage.pi(other), "news-db") == database
        shown = stage.picluster("services", "exec", "news/miniflux", "--", "sh", "-c", "echo is $MAINTENANCE_MESSAGE")
        assert "is second" in shown.text
        asked = ("busybox", "nslookup", "-type=a", "db.", "127.0.0.11")
        assert "Address: 10.88." in stage.picluster("services", "exec", "news/miniflux", "--", *asked).text
        until_it_has(stage, "from before", "beforethecut", "after the cut", address=WEB, host="news.home")
        grow(stage, stage.pi(holder(stage)))

        removal = read_json(stage, "services", "remove", "news", "--yes", code=0)
        assert removal["data"] == [{"volume": "news", "nodes": ["pi1", "pi2"]}]
        stage.picluster("up", "--yes", most_s=300.0)
    assert stage.pi(other).run("podman", "ps", "--quiet") == ""
    files = [stage.pi(name).host_path_of("/var/lib/picluster-volumes/news.btrfs") for name in ("pi1", "pi2")]
    assert all(file.exists() for file in files)
    assert "news" in stage.picluster("services", "remove", "--delete-data").text
    stage.picluster("services", "remove", "news", "--delete-data", "--yes")
    assert not any(file.exists() for file in files)
    assert "news" not in stage.picluster("services", "remove", "--delete-data").text
