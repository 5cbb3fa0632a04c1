"""An app gets no ✓ if SQLite would write a file where no volume keeps it."""

import json
import sqlite3
from contextlib import closing

import pytest

from picluster.inventory.apps import services_named
from picluster.inventory.files import read_inventory
from picluster.inventory.survival import describe_survival
from tests.apps.compose.test_apps import Desk
from tests.support.tables import cases


def judge(desk, mounts, image="notes:1"):
    """Return whether the app has lost its ✓. Then each `up` says so too."""
    compose = {"services": {"web": {"image": image, "ports": [80], "volumes": mounts}}, "volumes": {"all": {}}}
    desk.write({"news/compose.yml": json.dumps(compose)})
    inventory = read_inventory(desk.path)
    verdict = describe_survival(inventory, "news", services_named(inventory, "news"))
    assert ("Mount its folder" in desk.warnings()) is not verdict.startswith("✓"), verdict
    return not verdict.startswith("✓")


@pytest.mark.parametrize("mode", ["wal", "delete", "truncate", "persist"])
@pytest.mark.parametrize(("name", "size"), [("notes.db", 1), ("store", 1), ("store.bin", 3_000_000)])
def test_each_journal_mode_needs_the_folder_whatever_name_and_size_the_file_has(tmp_path, mode, name, size):
    desk = Desk(tmp_path)
    with closing(sqlite3.connect(tmp_path / "news" / name)) as database:
        database.executescript(f"pragma journal_mode={mode}; create table notes (text)")
        database.execute("insert into notes values (zeroblob(?))", [size])
        assert list(tmp_path.glob(f"news/{name}-*"))
        database.commit()
    assert judge(desk, [f"./{name}:/data/{name}"])
    assert not judge(desk, [f"./{name}:/data/{name}", "./data:/data"])
    assert not judge(desk, [f"./{name}:/data/{name}:ro"])


@cases(
    "files, mounts, is_at_risk",
    {
        "a file that is not there yet": ({}, ["./notes.db:/app/notes.db"], True),
        "an empty file": ({"news/notes.sqlite3": ""}, ["./notes.sqlite3:/app/notes"], True),
        "the name in the container": ({"news/store": ""}, ["./store:/app/notes.db", "./other:/other"], True),
        "the long syntax": ({}, [{"type": "bind", "source": "a.db", "target": "/app/a.db"}], True),
        "a folder that is only read": ({}, ["./notes.db:/app/notes.db", "./app:/app:ro"], True),
        "a folder beside it": ({}, ["./notes.db:/app/notes.db", "./app:/app/notes"], True),
        "an inner folder that is only read": ({}, ["./n.db:/app/db/n.db", "./app:/app", "./c:/app/db:ro"], True),
        "a folder of the node": ({}, ["./n.db:/var/log/n.db", "/var/log:/var/log"], True),
        "a file of a named volume": ({}, [{"source": "all", "target": "/app/n.db", "volume": {"subpath": "n.db"}}], True),
        "a folder further up": ({}, ["./notes.db:/app/a/notes.db", "./app:/app"], False),
        "another format": ({"news/notes.db": "one line for each note\n"}, ["./notes.db:/app/notes.db"], False),
        "a folder with such a name": ({"news/notes.db/CURRENT": "1"}, ["./notes.db:/app/notes.db"], False),
    },
)
def test_the_name_decides_where_the_content_is_unknown(tmp_path, files, mounts, is_at_risk):
    assert judge(Desk(tmp_path).write(files), mounts) is is_at_risk


def test_the_empty_folder_that_stands_for_a_large_file_of_docker_counts_too(tmp_path):
    desk = Desk(tmp_path)
    (tmp_path / "news/notes.db").mkdir()
    assert judge(desk, ["./notes.db:/app/notes.db"])


def test_a_program_that_is_known_to_have_another_format_keeps_its_tick(tmp_path):
    assert not judge(Desk(tmp_path), ["./filebrowser.db:/database.db"], "filebrowser/filebrowser:v2")
