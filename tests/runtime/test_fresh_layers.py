"""Starts on a fresh layer, with the real Podman and overlays."""

import json
import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from picluster.core.conditions.notes import parse_reasons
from picluster.core.conditions.reasons import Code, make_reason
from picluster.provision.remote.edits.kept_layers import find_layers, forget_notice
from picluster.provision.remote.node import Node
from picluster.services.layers.places import FRESH_REQUESTS, SET_ASIDE
from picluster.volumes.layers.system.replicas import has_outdated_layer, mark_outdated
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


def report_crashes(app, trial_s=10):
    app.podman.script.write("run/picluster-executor/leases/.app.crashing", f"{trial_s}\n")


def read_note(app, name="app"):
    file = app.podman.script.root / f"run/picluster-notes/{name}/note"
    return parse_reasons(file.read_text()) if file.exists() else ()


def list_kept(app):
    node = Node(str(app.podman.script.root))
    node.locate("/volume").unlink(missing_ok=True)
    node.locate("/volume").symlink_to(app.volume)
    return node, [piece for _, piece in find_layers(node, ["/volume"], {"app": {"/": "/_layers/app/current/files"}})]


@contextmanager
def mounted(app, *words):
    app.volume.mkdir(exist_ok=True)
    subprocess.run(["mount", *words, app.volume], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", app.volume], check=True)


def test_the_notice_has_the_id_of_the_layer_until_that_is_restored_or_deleted(app):
    app.run("touch /lock")
    request(app, "rehearsal")
    for _ in range(2):
        app.run("test ! -e /lock")
        node, [piece] = list_kept(app)
        assert [(reason.code, reason.value(1)) for reason in read_note(app)] == [(Code.FRESH_LAYER, piece["id"])]
    forget_notice(node, Path(piece["files"]).parent)
    assert read_note(app) == ()
    app.run(":")
    assert read_note(app) == ()


def test_a_trial_that_fails_leaves_the_old_layer_and_no_notice(app):
    app.run("echo mine >/note")
    report_crashes(app)
    with pytest.raises(AssertionError):
        app.run("cat /note 2>/dev/null || { echo tried >/note; exit 1; }")
    settings = {"image": app.image, "podman": [], "preparations": [["layer", f"{app.volume}/./_layers/app", ""]]}
    app.podman.run(app.podman.script.runtime, "clean-up", "app", content=json.dumps(settings).encode())
    assert (app.run("cat /note"), app.list_layers(), read_note(app)) == ("mine\n", ["current", "old"], ())
    assert [file.read_text() for file in app.layers.glob("old-trial-*/files/note")] == ["tried\n"]


def test_a_trial_that_is_interrupted_loses_neither_layer(app):
    app.run("echo mine >/note")
    report_crashes(app)
    app.run("test ! -e /note; echo upload >/note")
    assert (app.run("cat /note"), read_note(app)) == ("mine\n", ())
    assert [file.read_text() for file in app.layers.glob("aside-*/files/note")] == ["upload\n"]


@pytest.mark.parametrize("ask", [report_crashes, partial(request, reason="rehearsal")])
def test_only_the_owner_sets_a_database_aside(app, ask):
    app.run("echo rows >/notes.db")
    ask(app)
    assert app.run("cat /notes.db").endswith("rows\n")
    report_crashes(app, 0)
    app.run("test -e /notes.db")
    assert read_note(app, "app.layer") == (make_reason(Code.LAYER_SUSPECTED, "include the database /notes.db"),)
    request(app)
    app.run("test ! -e /notes.db")
    assert (read_note(app), read_note(app, "app.layer")) == ((), ())


def test_a_layer_from_an_outdated_replica_is_set_aside_once(app):
    app.run("echo mine >/note")
    mark_outdated(app.volume)
    app.run("test ! -e /note; echo new >/note")
    assert (app.run("cat /note"), [reason.code for reason in read_note(app)]) == ("new\n", [Code.FRESH_LAYER])
    assert has_outdated_layer(app.volume)


def test_a_layer_that_cannot_be_mounted_gives_way(app):
    app.run("echo mine >/note")
    shutil.rmtree(app.layers / "current/work")
    (app.layers / "current/work").touch()
    assert "tries a fresh layer" in app.run("test ! -e /note")
    assert (app.layers / "current/files/note").read_text() == "mine\n"


def test_a_program_that_is_missing_is_not_put_down_to_the_layer(app):
    app.run("echo mine >/note")
    with pytest.raises(AssertionError):
        app.run(":", options='"--entrypoint=/missing"')
    assert not {"trial", "aside"} & set(app.list_layers())


def test_a_volume_that_cannot_hold_an_overlay_does_not_keep_the_container_down(app):
    folders = {name: app.podman.place / name for name in ("lowerdir", "upperdir", "workdir")}
    for folder in folders.values():
        folder.mkdir()
    with mounted(app, "-t", "overlay", "-o", ",".join(f"{name}={path}" for name, path in folders.items()), "overlay"):
        for expected in ("1", "11"):
            assert app.run("printf 1 >>/data/rows; cat /data/rows", mounts='"data/rows:/data"').endswith(f"\n{expected}")
            assert [reason.code for reason in read_note(app)] == [Code.LAYER_NOT_KEPT]
        assert app.list_layers() == ["current"]


@pytest.mark.parametrize("name", ["big.log", "big.db"])
def test_a_layer_of_0_7_that_does_not_fit_stays_on_the_card(app, name):
    file = app.podman.script.write(f"{SET_ASIDE[1:]}/app/current/files/{name}", "1" * 3_000_000)
    architecture = subprocess.run(["dpkg", "--print-architecture"], capture_output=True, text=True, check=True).stdout
    (file.parents[1] / "key").symlink_to(f"{architecture.strip()} {app.image} local")
    with mounted(app, "-t", "tmpfs", "-o", "size=2m", "tmpfs"):
        if name == "big.db":
            with pytest.raises(AssertionError, match="do not fit"):
                app.run(":")
            assert [reason.code for reason in read_note(app, "app.layer")] == [Code.LAYER_SUSPECTED]
            request(app)
        app.run(f"test ! -e /{name}; head -c 1000000 /dev/zero >/data/rows", mounts='"data/rows:/data"')
        [piece] = list_kept(app)[1]
        assert Path(piece["files"], name).stat().st_size == 3_000_000
        assert [reason.value(1) for reason in read_note(app)] == [piece["id"]] * (name == "big.log")


def test_a_layer_that_fills_its_volume_is_left_to_the_owner(app):
    with mounted(app, "-t", "tmpfs", "-o", "size=8m", "tmpfs"):
        app.run("head -c 7500000 /dev/zero >/log")
        report_crashes(app)
        app.run("test -e /log")
        assert read_note(app, "app.layer") == (make_reason(Code.LAYER_SUSPECTED, "fill its volume"),)
