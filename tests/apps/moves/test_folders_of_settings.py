"""After a move and its first start, a container sees all files that Docker's folders had, or the owner was asked."""

import itertools
import json
import os
import shutil
import time
from functools import partial
from pathlib import Path

import pytest

from picluster.apps.moves.commands.transfer import describe_replaced_files, plan_copies
from picluster.inventory.files import read_inventory
from picluster.runtime.system.mounts.seeds import apply_seed
from picluster.services.mounted_folders.local_folders import MOST_PACKED_BYTES, NOT_BROUGHT
from picluster.services.mounted_folders.system.source import SeedSource
from tests import patience
from tests.apps.moves.test_docker_settings import OldMachine

pytestmark = pytest.mark.slow
FILES = ("site/server.conf", "site/page", "site/more.env", "site/inner/a", "site/inner/b", "../beside/c", "other")
OUTER_MOUNTS = ("./site:/www:ro", "./site:/www", "./:/www:ro", "../:/www:ro")
INNER_USES = ("./site/server.conf:/server.conf:ro", "./site/inner:/inner:ro", "./site/inner:/inner", "env_file")


def add_app(top, uses, *, is_large=False):
    old = OldMachine(top)
    mounts = [use for use in uses if use != "env_file"]
    web = {"image": "a", "volumes": mounts, "env_file": ["site/more.env"] * ("env_file" in uses)}
    old.write("compose.yml", json.dumps({"services": {"web": web}}))
    for name in FILES:
        old.write(name, f"# {name}\n")
    old.write("site/film", "x" * (MOST_PACKED_BYTES + 1 if is_large else 1))
    fields = (mount.split(":") for mount in mounts)
    old.run(mounts=[(os.path.normpath(old.folder / source), *rest) for source, *rest in fields])
    old.add()
    return old


def list_doubts(old):
    return list(describe_replaced_files(old.path, read_inventory(old.path), [(old.app, old, old.read_project("notes"))]))


def read_files(folder):
    return {file.relative_to(folder): file.read_bytes() for file in Path(folder).rglob("*") if file.is_file()}


def move_and_start(old):
    """Return the files in /www, after the copy and what a node does before the first start."""
    inventory = read_inventory(old.path)
    top = old.path.with_name("volume")
    [(volume, pairs)] = plan_copies(inventory, [(old.app, old.read_project("notes"))], old).items()
    for pair in pairs:
        shutil.copytree(pair.source, top / pair.folder, dirs_exist_ok=True)
    [service] = (service for service in inventory.services if service.app)
    for seed in service.seeds:
        if packed := SeedSource(old.path.parent / seed.source, read_only=seed.read_only).pack():
            apply_seed(top, seed.path, packed)
    [source] = (mount.source for mount in service.container.mounts if mount.target == "/www")
    return read_files(top / os.path.relpath(source, volume.path))


@pytest.mark.parametrize("is_large", [False, True], ids=["small", "large"])
@pytest.mark.parametrize(
    "uses", [uses for pair in itertools.product(OUTER_MOUNTS, INNER_USES) for uses in (pair, pair[::-1])], ids=" ".join
)
def test_a_folder_arrives_whole_although_a_part_of_it_is_used_alone(tmp_path, uses, is_large):
    old = add_app(tmp_path, uses, is_large=is_large)
    source = next(use for use in uses if use in OUTER_MOUNTS).partition(":")[0]
    assert move_and_start(old) == read_files((old.folder / source).resolve())
    assert list_doubts(old) == []


@pytest.mark.parametrize("is_large", [False, True], ids=["small", "large"])
def test_the_owner_edits_a_small_folder_here_and_reads_why_not_a_large_one(tmp_path, is_large):
    old = add_app(tmp_path, (INNER_USES[0], OUTER_MOUNTS[0]), is_large=is_large)
    old.write("../../notes/site/page", "edited")
    assert (tmp_path / "notes/site" / NOT_BROUGHT).exists() is is_large
    assert (move_and_start(old)[Path("page")] == b"edited") is not is_large
    assert list_doubts(old) == []


def test_files_that_the_owners_copy_lacks_need_consent(tmp_path):
    old = add_app(tmp_path, OUTER_MOUNTS[:1])
    old.write("site/inner/new", "written after add")
    assert f"{old.folder}/site/inner/new. Copy" in list_doubts(old)[0]

    shutil.copy(old.folder / "site/inner/new", tmp_path / "notes/site/inner")
    assert list_doubts(old) == []

    os.utime(old.folder / "site/page", (0, time.time() + 60))
    (tmp_path / "notes/site/server.conf").unlink()
    assert f"{old.folder}/site/page and 1 more. Copy" in list_doubts(old)[0]


def test_a_file_that_was_unpacked_there_with_an_old_time_needs_consent_too(tmp_path):
    old = add_app(tmp_path, OUTER_MOUNTS[:1])
    old.write("site/page", "from an archive")

    def unpack_and_list_doubts():
        os.utime(old.folder / "site/page", (0, 0))
        return list_doubts(old)

    assert (
        "site/page. Copy"
        in patience.found(unpack_and_list_doubts, "its change is later than add", 30.0, partial(time.sleep, 0.5))[0]
    )


def test_a_large_database_that_is_also_mounted_for_reading_is_data(tmp_path):
    old = OldMachine(tmp_path)
    mounts = ["./notes.db:/app/notes.db", "./notes.db:/viewer/notes.db:ro"]
    old.write("compose.yml", json.dumps({"services": {"web": {"image": "a", "volumes": mounts}}}))
    old.write("notes.db", "x" * (MOST_PACKED_BYTES + 1))
    old.run(mounts=[(old.folder / "notes.db", *mount.split(":")[1:]) for mount in mounts])
    old.add()
    assert "notes.db" not in str(old.app.files)


def test_a_file_from_a_folder_beside_the_project_reaches_the_pis(tmp_path):
    old = OldMachine(tmp_path)
    old.write("compose.yml", json.dumps({"services": {"web": {"image": "a", "volumes": ["../beside/a.yml:/a.yml:ro"]}}}))
    old.write("../beside/a.yml", "of Docker")
    old.run(mounts=[(old.folder.parent / "beside/a.yml", "/a.yml", "ro")])
    old.add()
    assert list(old.app.files.values()) == ["of Docker"]
