"""An edit of a Compose file is followed, or gets a note."""

import pytest

from picluster.apps.commands.shown_notes import list_new_notes, record_shown_notes
from picluster.cli.main import main
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory, read_with_warnings
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk

WORKER_KEYS = """\
folders = { queue = "jobs" }
[apps.news.services.worker]
memory_mb = 100
[apps.news.timers.tidy]
schedule = "0 4 * * *"
service = "worker"
command = ["tidy"]
"""


@pytest.fixture
def desk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    return Desk(tmp_path)


def write(desk, worker, web="", before=""):
    text = f"""{before}services:
  web: {{image: a, restart: always, ports: ['80:80'], depends_on: [worker], volumes: ["./data:/data"], {web}}}
  worker: {{image: b, restart: always, volumes: ["./queue:/queue"], {worker}}}
"""
    return desk.write({"news/compose.yml": text})


def new_notes(desk):
    return [note.wrong for note in list_new_notes(desk.path, read_inventory(desk.path))]


@pytest.mark.parametrize("keys", ["deploy: {replicas: 0}", "scale: 0", "scale: '${WORKERS:-0}'"])
def test_no_replicas_stop_a_service_although_the_inventory_has_keys_for_it(desk, keys):
    running = write(desk.keys(WORKER_KEYS), "").services()
    reading = read_with_warnings(write(desk, keys).path)
    [web] = reading.inventory.services
    assert (web.name, web.after, web.volumes) == ("news-web", (), running["news-worker"].volumes)
    assert (apps_of(reading.inventory)["news"].timers, list(reading.warnings)) == ((), [])
    assert new_notes(desk) == ["it has 0 replicas, so it does not run"]
    assert write(desk, "scale: 1").services() == running


def test_an_app_without_any_replica_is_told_to_stop(desk):
    reading = read_with_warnings(write(desk, "scale: 0", "scale: 0").path)
    assert len(reading.inventory.services) == 2
    assert ["picluster stop" in warning.fix for warning in reading.warnings] == [True, True]


def test_each_note_is_new_until_it_has_been_shown(desk):
    write(desk, "scale: 2").write({"home.toml": HOME})
    assert main(["services", "add", "./news", "--yes", "--set=address=192.168.1.60"]) == 0
    assert new_notes(write(desk, "scale: 2", before="# moved\n")) == []
    for keys, notes in (
        ("scale: 3", ["Compose starts 3 instances"]),
        ("scale: 3", []),
        ("", []),
        ("scale: 3", ["Compose starts 3 instances"]),
    ):
        assert new_notes(write(desk, keys)) == notes
        record_shown_notes(desk.path, read_inventory(desk.path))
