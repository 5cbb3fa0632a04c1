"""SQLite's files beside a mounted database are in a folder of the volume or in the layer, or the app gets no ✓."""

import json
import sqlite3
from contextlib import closing

import pytest

from picluster.inventory.apps import services_named
from picluster.inventory.files import read_inventory
from picluster.inventory.survival import describe_survival
from picluster.services.containers.install import format_container_unit
from tests.apps.compose.test_apps import Desk
from tests.podman import settings_of
from tests.support.tables import cases

KEPT, WARNED, PLAIN = "its folder is in the volume", "it has no check mark", "it gets no folder"


def judge(desk, mounts, image="notes:1", keys=None, **others):
    """If the app has lost its ✓, each `up` says so too."""
    services = {"web": {"image": image, "ports": [80], "volumes": mounts, **(keys or {})}}
    services |= {name: {"image": image, "volumes": volumes} for name, volumes in others.items()}
    desk.write({"news/compose.yml": json.dumps({"services": services, "volumes": {"all": {}}})})
    inventory = read_inventory(desk.path)
    parts = services_named(inventory, "news")
    verdict = describe_survival(inventory, "news", parts)
    assert ("Mount its folder" in desk.warnings()) is not verdict.startswith("✓"), verdict
    [web] = (part for part in parts if part.name == "news-web")
    settings = settings_of(format_container_unit(web, web.container, "image"))
    is_renewed = any(folder.is_renewed for folder in settings.filled_folders)
    assert is_renewed is any("/_databases/" in one.source for one in web.container.mounts)
    assert not is_renewed or any("/_databases/" in log for _, log in settings.database_logs)
    return WARNED if not verdict.startswith("✓") else KEPT if is_renewed else PLAIN


@pytest.mark.parametrize("mode", ["wal", "delete", "truncate", "persist"])
@pytest.mark.parametrize(("name", "size"), [("notes.db", 1), ("store", 1), ("store.bin", 3_000_000)])
def test_each_journal_mode_needs_the_folder_whatever_name_and_size_the_file_has(tmp_path, mode, name, size):
    desk = Desk(tmp_path)
    with closing(sqlite3.connect(tmp_path / "news" / name)) as database:
        database.executescript(f"pragma journal_mode={mode}; create table notes (text)")
        database.execute("insert into notes values (zeroblob(?))", [size])
        assert list(tmp_path.glob(f"news/{name}-*"))
        database.commit()
    assert judge(desk, [f"./{name}:/data/{name}"]) == KEPT
    assert judge(desk, [f"./{name}:/data/{name}", "./data:/data"]) == PLAIN
    assert judge(desk, [f"./{name}:/data/{name}:ro"]) == PLAIN
    assert judge(desk, [f"./{name}:/{name}"]) == PLAIN
    assert judge(desk, [f"./{name}:/data/{name}"], worker=[f"./{name}:/data/{name}"]) == PLAIN


@cases(
    "files, mounts, outcome",
    {
        "a file that is not there yet": ({}, ["./notes.db:/app/notes.db"], KEPT),
        "an empty file": ({"news/notes.sqlite3": ""}, ["./notes.sqlite3:/app/notes"], KEPT),
        "the name in the container": ({"news/store": ""}, ["./store:/app/notes.db", "./other:/other"], KEPT),
        "the long syntax": ({}, [{"type": "bind", "source": "a.db", "target": "/app/a.db"}], KEPT),
        "a folder that is only read": ({}, ["./notes.db:/app/notes.db", "./app:/app:ro"], PLAIN),
        "a folder beside it": ({}, ["./notes.db:/app/notes.db", "./app:/app/notes"], KEPT),
        "an inner folder that is only read": ({}, ["./n.db:/app/db/n.db", "./app:/app", "./c:/app/db:ro"], PLAIN),
        "a folder of the node": ({}, ["./n.db:/var/log/n.db", "/var/log:/var/log"], PLAIN),
        "a file of a named volume": ({}, [{"source": "all", "target": "/app/n.db", "volume": {"subpath": "n.db"}}], KEPT),
        "a folder of the system": ({}, ["./notes.db:/etc/notes.db"], PLAIN),
        "a folder further up": ({}, ["./notes.db:/app/a/notes.db", "./app:/app"], PLAIN),
        "another format": ({"news/notes.db": "one line for each note\n"}, ["./notes.db:/app/notes.db"], PLAIN),
        "a folder with such a name": ({"news/notes.db/CURRENT": "1"}, ["./notes.db:/app/notes.db"], PLAIN),
    },
)
def test_the_name_decides_where_the_content_is_unknown(tmp_path, files, mounts, outcome):
    assert judge(Desk(tmp_path).write(files), mounts) == outcome


def test_the_empty_folder_that_stands_for_a_large_file_of_docker_counts_too(tmp_path):
    desk = Desk(tmp_path)
    (tmp_path / "news/notes.db").mkdir()
    assert judge(desk, ["./notes.db:/app/notes.db"]) == KEPT


def test_a_program_that_is_known_to_have_another_format_keeps_its_tick(tmp_path):
    assert judge(Desk(tmp_path), ["./filebrowser.db:/database.db"], "filebrowser/filebrowser:v2") == PLAIN


def test_a_container_without_a_layer_gets_the_folder_or_no_check_mark(tmp_path):
    keys, desk = {"read_only": True}, Desk(tmp_path)
    assert judge(desk, ["./notes.db:/data/notes.db"], keys=keys) == KEPT
    assert judge(desk, ["./notes.db:/notes.db"], keys=keys) == WARNED
