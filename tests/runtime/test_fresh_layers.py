"""Starts on a fresh layer, with the real Podman and overlays."""

import tempfile
from pathlib import Path

import pytest

from picluster.services.layers.places import FRESH_REQUESTS
from tests.podman import own_podman
from tests.runtime.test_layers import App, pytestmark  # noqa: F401


@pytest.fixture
def app():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        yield App(podman)


def request(app, reason="owner"):
    app.podman.script.write(f"{FRESH_REQUESTS[1:]}/app", f"{reason}\n")


def test_a_request_sets_the_layer_aside_once_and_updates_keep_it(app):
    app.run("echo mine >/note; echo photo >/data/photo", mounts='"data/photos:/data"')
    request(app)
    assert "fresh layer" in app.run("test ! -e /note; test -e /data/photo; echo new >/note", mounts='"data/photos:/data"')
    assert app.run("cat /note", mounts='"data/photos:/data"') == "new\n"
    for mode in "bcd":
        app.run(":", mode)
    [aside] = app.layers.glob("aside-*")
    assert ((aside / "files/note").read_text(), str((aside / "reason").readlink())) == ("mine\n", "owner")


def test_a_request_also_holds_if_an_earlier_layer_would_return(app):
    for mode in "ab":
        app.run("echo mine >/note", mode)
    request(app)
    app.run("test ! -e /note", "a")
    assert app.list_layers() == ["aside", "current", "old"]
