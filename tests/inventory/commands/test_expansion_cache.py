"""`ps` reads a cached expansion of the apps. After any edit it has to see what a fresh reading sees."""

import json
import os
import subprocess
import sys

import pytest

from picluster.agent.observation.snapshot_builder import take_snapshot
from picluster.errors import InventoryError
from picluster.inventory.apps import apps_of
from picluster.inventory.commands import expansion_cache
from picluster.inventory.commands.expansion_cache import read_inventory_for_listing
from picluster.inventory.files import read_inventory, tolerating_mistakes
from picluster.lab.processes import build_lab_environment

INVENTORY = """
[cluster]
name = "home"
[network]
subnet = "10.77.0.0/24"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[apps.wiki]
compose = "wiki/compose.yml"
address = "10.77.0.100"
nodes = ["pi1", "pi2"]
url = "https://wiki.example.org/"
"""
COMPOSE = """
include: [../shared/cache.yml]
services:
  web: {image: "wiki:1", ports: ["${PORT:-80}:80"], volumes: ["data:/data"], environment: {DB_PASSWORD: hunter2}}
volumes: {data: {}}
"""


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(expansion_cache, "RECENT_NS", 0)
    files = {"home.toml": INVENTORY, "wiki/compose.yml": COMPOSE, "shared/cache.yml": "services: {cache: {image: cache}}"}
    for name, text in files.items():
        (file := tmp_path / "desk" / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    for file in (tmp_path / "desk").rglob("*"):
        os.utime(file, (1e9, 1e9))
    return tmp_path / "desk/home.toml"


def show(inventory):
    return take_snapshot(inventory, {}, 0, "12:00:00")


def find_cache(path):
    return next((path.parents[1] / "cache").rglob("*.json"))


def test_the_second_reading_shows_the_same_and_the_cache_has_no_password(path):
    first, second = read_inventory_for_listing(path), read_inventory_for_listing(path)
    assert (bool(apps_of(first)), bool(apps_of(second))) == (True, False)
    assert show(second) == show(read_inventory(path))
    assert "https://wiki.example.org/" in repr(show(second))
    assert "hunter2" not in find_cache(path).read_text()


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("home.toml", INVENTORY.replace("wiki.example", "docs.example")),
        ("wiki/compose.yml", COMPOSE.replace(":-80", ":-81")),
        ("wiki/.env", "PORT=8080\n"),
        ("wiki/compose.override.yml", "services: {worker: {image: worker}}"),
        ("shared/cache.yml", "services: {queue: {image: cache}}"),
    ],
)
def test_an_edit_or_a_new_file_is_seen(path, name, text):
    before = read_inventory_for_listing(path)
    (path.parent / name).write_text(text)
    after, fresh = read_inventory_for_listing(path), read_inventory(path)
    assert (after.services, show(after)) == (fresh.services, show(fresh)) != (before.services, show(before))


@pytest.mark.parametrize("damage", [lambda _text: "", lambda _text: "[]", lambda text: text.replace("[cluster]", "[")])
def test_a_damaged_cache_is_replaced(path, damage):
    read_inventory_for_listing(path)
    sound = find_cache(path).read_text()
    find_cache(path).write_text(damage(sound))
    assert show(read_inventory_for_listing(path)) == show(read_inventory(path))
    assert json.loads(find_cache(path).read_text()) == json.loads(sound)


def test_an_error_is_reported_each_time(path):
    read_inventory_for_listing(path)
    path.write_text(INVENTORY + "colour = 1\n")
    with pytest.raises(InventoryError):
        read_inventory_for_listing(path)
    warnings = []
    with tolerating_mistakes(warnings.append):
        read_inventory_for_listing(path)
        read_inventory_for_listing(path)
    assert len(warnings) == 2


def test_a_file_that_has_just_changed_is_not_cached(path, monkeypatch):
    monkeypatch.setattr(expansion_cache, "RECENT_NS", 3_600_000_000_000)
    path.touch()
    read_inventory_for_listing(path)
    assert apps_of(read_inventory_for_listing(path))


@pytest.mark.slow
def test_a_cached_reading_loads_no_compose_reader(path):
    read_inventory_for_listing(path)
    program = f"""import pathlib, sys
from picluster.services.commands.list_services import read_inventory_for_listing
read_inventory_for_listing(pathlib.Path({str(path)!r})); print(*sys.modules)"""
    environment = {**build_lab_environment(), "XDG_CACHE_HOME": os.environ["XDG_CACHE_HOME"]}
    modules = subprocess.check_output([sys.executable, "-c", program], env=environment, text=True).split()
    assert not {"yaml", "picluster.apps.compose"} & set(modules)
