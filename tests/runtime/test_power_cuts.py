"""A container whose rehearsal has failed on its layer. Unless a test cleans up, each run ends as in a power cut."""

import json

import pytest

from picluster.services.layers.places import FAILING_LAYERS
from tests.runtime.test_layers import app, pytestmark  # noqa: F401

# ruff: noqa: F811

START = "cat /server.pid 2>/dev/null || echo none; echo stale >/server.pid"


def note_failure(app, key=None):
    app.podman.script.write(f"{FAILING_LAYERS[1:]}/app", key or str((app.layers / "current/key").readlink()))


def read_answer(app):
    return app.run(START).split()[-1]


def test_it_starts_fresh_at_once_after_each_power_cut(app):
    app.run(START)
    note_failure(app)
    assert [read_answer(app), read_answer(app)] == ["none", "none"]
    assert [file.read_text() for file in app.layers.glob("aside-*/files/server.pid")] == ["stale\n"] * 2


@pytest.mark.parametrize("case", ["no finding", "another image", "a database", "it has ended"])
def test_otherwise_it_keeps_its_layer(app, case):
    app.run(START + "; echo rows >/notes.db" * (case == "a database"))
    if case != "no finding":
        note_failure(app, "arm64 other any" * (case == "another image"))
    if case == "it has ended":
        preparations = [["layer", str(app.layers), "settings"]]
        settings = json.dumps({"image": app.image, "podman": [], "preparations": preparations})
        app.podman.run(app.podman.script.runtime, "clean-up", "app", content=settings.encode())
    assert (read_answer(app), app.list_layers()) == ("stale", ["current"])
