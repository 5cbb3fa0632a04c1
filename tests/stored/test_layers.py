"""Containers start on the layers of each release, with the real Podman. `writers/layers.py` describes them."""

import subprocess
import tempfile
from pathlib import Path

import pytest

from picluster.provision.remote.node import Node
from picluster.services.layers.remote.kept_layers import find_layers
from tests.podman import own_podman
from tests.runtime.test_fresh_layers import list_kept
from tests.runtime.test_layers import App, pytestmark  # noqa: F401
from tests.stored.archives import list_releases, unpack


@pytest.fixture
def app(release):
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        app = App(podman)
        stored = unpack("layers", release, Path(place))
        (stored / "volume").rename(app.volume)
        adopt_layers(app, (stored / "image").read_text())
        yield app


def adopt_layers(app, image):
    """The image is made anew, on any architecture. The digests of the settings stay as the release has stored them."""
    architecture = subprocess.run(["dpkg", "--print-architecture"], capture_output=True, text=True, check=True).stdout
    for layer in list(app.layers.iterdir()):
        _, stored_image, settings = str((layer / "key").readlink()).split()
        assert stored_image == image
        (layer / "key").unlink()
        (layer / "key").symlink_to(f"{architecture.strip()} {app.image} {settings}")
        layer.rename(layer.with_name(layer.name.replace(image, app.image)))


def read_notes(pieces):
    return sorted(file.read_text().strip() for piece in pieces for file in piece.files.glob("note"))


@pytest.mark.parametrize("release", list_releases("layers")[1:])
def test_a_container_finds_its_files_and_the_other_layers_are_listed(app, release):
    output = app.run("cat /note; stat -c %u:%g /note; ls /data /data/new; test ! -e /media")
    assert output.split()[-6:] == ["current", "7:8", "/data:", "new", "/data/new:", "version"]
    others = {"0.8.0": [], "0.9.0": ["failed", "interrupted", "recreated"]}.get(release, ["recreated"])
    assert read_notes(list_kept(app)[1]) == [*others, "replaced"]
    assert app.run("cat /note", "b").endswith("replaced\n"), "a rollback brings the earlier layer back"


def test_a_layer_that_0_7_0_has_set_aside_is_listed(tmp_path):
    node = Node(str(unpack("layers", "0.7.0", tmp_path, "node")))
    pieces = list(find_layers(node, [], {"app": {"/": "/_layers/app/current/files"}}))
    assert (read_notes(pieces), [piece.container for piece in pieces]) == (["card"], ["app"])
