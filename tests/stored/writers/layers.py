"""The layers of a container. Each has its own name in the file /note.

node/      0.7.0: a layer that was set aside on the card
volume/    since 0.8.0, from the real Podman: the current layer, and the one that other settings have replaced.
           Later releases add one that the owner has set aside, and 0.9.0 those of a failed and an interrupted trial
image      the ID of the image that they belong to
"""

import importlib
import json
import subprocess
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

from release import MINOR, find, write_files


def write_on_card():
    write_files(Path("/srv/upper"), {"note": "card\n"})
    Path("node/run").mkdir(parents=True)
    Path("node/var/lib/containers").mkdir(parents=True)
    layers = find("KeptLayers")(find("Node", "provision/remote/node")(str(Path("node").absolute())), "app")
    container = SimpleNamespace(id="c" * 64, layer=Path("/srv/upper"))
    layers.mark(container, find("Start", "layers/findings")(0.0, 0.0))
    assert layers.set_aside(container)
    layers.unmark()


def write_trials(app):
    fresh = importlib.import_module("tests.runtime.test_fresh_layers")
    fresh.report_crashes(app)
    with suppress(AssertionError):
        app.run("echo failed >/note; exit 1")
    settings = {"image": app.image, "podman": [], "preparations": [["layer", f"{app.volume}/./_layers/app", ""]]}
    app.podman.run(app.podman.script.runtime, "clean-up", "app", content=json.dumps(settings).encode())
    fresh.report_crashes(app)
    app.run("echo interrupted >/note")


def write_in_volume():
    tests = importlib.import_module("tests.runtime.test_layers" if MINOR >= 9 else "tests.services.layers.test_script")
    Path("/srv/place").mkdir()
    with tests.own_podman(Path("/srv/place")) as podman:
        app = tests.App(podman)
        app.run("echo replaced >/note", "b")
        if MINOR >= 9:
            app.run("echo recreated >/note")
            importlib.import_module("tests.runtime.test_fresh_layers").request(app)
        app.run("echo current >/note; chown 7:8 /note; mv /data/db /data/new; rmdir /media")
        if MINOR == 9:
            write_trials(app)
    subprocess.run(["cp", "--archive", app.volume, "volume"], check=True)
    Path("image").write_text(app.image)


if MINOR == 7:
    write_on_card()
else:
    write_in_volume()
