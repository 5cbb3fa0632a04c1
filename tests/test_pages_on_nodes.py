"""The pages on provisioning, uninstalling and sizes name the files, folders and volumes that the code has."""

import re
import tomllib
from fnmatch import fnmatch
from pathlib import Path

import pytest

from picluster.core.node_stores import STORES, Fate
from picluster.provision.remote.steps.files import WHOLLY_OURS

ROOT = Path(__file__).parents[1]
OURS = re.compile(r'"(/(?:etc|opt|usr/local|var/lib|var/cache)/[\w./-]*picluster[\w./-]*)"')
NOT_BY_UP = ("lab", "cards")
PATHS = sorted(
    {
        path.rstrip("/")
        for file in (ROOT / "picluster").rglob("*.py")
        if file.relative_to(ROOT).parts[1] not in NOT_BY_UP and file.name != "migrations.py"
        for path in OURS.findall(file.read_text(encoding="utf-8"))
    }
)


def page(name):
    return (ROOT / "docs" / name).read_text(encoding="utf-8")


def paths_in(name, heading="#"):
    return re.findall(r"`(/[^` ]*picluster[^` ]*)`", page(name).partition(heading)[2])


@pytest.mark.parametrize("path", PATHS)
def test_every_file_of_picluster_on_a_node_is_listed(path):
    listed = (*paths_in("reference/provisioning.md"), *paths_in("guides/uninstall.md"))
    assert any(fnmatch(path, pattern) or fnmatch(path, f"{pattern}/*") for pattern in listed)


def test_every_folder_with_data_is_said_to_stay_unless_reset_deletes_it():
    folders = {path for path in PATHS if re.fullmatch(r"/var/\w+(/containers)?/picluster-[a-z]+", path)}
    copies = {store.pattern for store in STORES if store.fate is Fate.COPY}
    assert set(paths_in("guides/uninstall.md", "## What stays")) == folders - {*WHOLLY_OURS} - copies


@pytest.mark.parametrize("file", sorted((ROOT / "inventory/services").glob("*.toml")), ids=lambda file: file.stem)
def test_every_recipe_has_its_memory_listed_and_reserves_no_size(file):
    text = "\n".join(value for value in tomllib.loads(file.read_text(encoding="utf-8")).values() if isinstance(value, str))
    assert not re.search(r"(?m)^size(_mb)? = ", text)
    [row] = [
        line for line in page("reference/platforms.md").splitlines() if line.startswith("| ") and f"`{file.stem}`" in line
    ]
    assert row.split(" | ")[1].removesuffix(" |")
