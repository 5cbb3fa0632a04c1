"""Which images share the finding that a path has nothing for a new volume."""

import base64
import json
import os

import pytest

from picluster.runtime.system.mounts.image_origin import identify_origin

BASE = ("app/data/", "etc/passwd", "link -> app")


def make_store(store, edit, settings=None):
    """The images `old` and `new` each have one layer on the same base. That of `new` has the entries of `edit`."""
    for layer, entries in {"base": BASE, "old": ("app/main.py",), "new": edit}.items():
        for entry in entries:
            name, _, target = entry.partition(" -> ")
            path = store / "overlay" / layer / "diff" / name
            (path if name.endswith("/") else path.parent).mkdir(parents=True, exist_ok=True)
            path.symlink_to(target) if target else path.touch()
    files = {
        "overlay-layers/layers.json": [{"id": "base"}, *({"id": name, "parent": "base"} for name in ("old", "new"))],
        "overlay-images/images.json": [{"id": name, "layer": name} for name in ("old", "new")],
    }
    for name, config in {"old": {}, "new": settings or {}}.items():
        files[f"overlay-images/{name}/={base64.b64encode(f'sha256:{name}'.encode()).decode()}"] = {"config": config}
    for name, content in files.items():
        (store / name).parent.mkdir(parents=True, exist_ok=True)
        (store / name).write_text(json.dumps(content))


def is_shared(store, path="/app/data"):
    return identify_origin("old", path, str(store)) == identify_origin("new", path, str(store))


@pytest.mark.parametrize(
    ("edit", "path", "expected"),
    [
        ("app/main.py", "/app/data", True),
        ("app/main.py", "/missing", True),
        ("etc/app.conf", "/app/data/", True),
        ("app/data/first.db", "/app/data", False),
        ("app/data/", "/app/data", False),
        ("app", "/app/data", False),
        ("app -> elsewhere", "/app/data", False),
        ("etc/passwd", "/app/data", False),
        ("etc/group", "/app/data", False),
        ("app/data/first.db", "/link/data", False),
        ("other/first.db", "/app/../other", False),
    ],
)
def test_only_an_edit_that_cannot_reach_the_path_keeps_its_origin(tmp_path, edit, path, expected):
    make_store(tmp_path, [edit])
    assert is_shared(tmp_path, path) is expected


@pytest.mark.parametrize(("key", "expected"), [("User", False), ("WorkingDir", False), ("Hostname", True), ("Image", True)])
def test_only_settings_that_shape_a_new_volume_count(tmp_path, key, expected):
    make_store(tmp_path, ["app/main.py"], {key: "1000"})
    assert is_shared(tmp_path) is expected


@pytest.mark.needs("root")
def test_a_replaced_folder_hides_the_path(tmp_path):
    make_store(tmp_path, ["app/main.py"])
    os.setxattr(tmp_path / "overlay/new/diff/app", "user.overlay.opaque", b"y")
    assert not is_shared(tmp_path)


@pytest.mark.parametrize("file", ["overlay-layers/layers.json", "overlay-images/images.json"])
def test_without_the_records_each_image_stands_for_itself(tmp_path, file):
    make_store(tmp_path, ["app/main.py"])
    (tmp_path / file).unlink()
    assert identify_origin("new", "/app/data", str(tmp_path)) == "new"


def test_a_layer_that_is_missing_is_not_an_empty_one(tmp_path):
    make_store(tmp_path, [])
    assert not is_shared(tmp_path)
