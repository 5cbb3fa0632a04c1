"""Only the owner gives a container a fresh layer. These use the real Podman and overlays."""

import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.core.conditions.reasons import Code, make_reason, parse_reasons
from picluster.provision.remote.node import Node
from picluster.runtime.layer_places import FRESH_REQUESTS, SET_ASIDE
from picluster.services.layers.remote.kept_layers import find_layers, forget_notice, stage_files
from picluster.services.updates.system.updater import _delete_replaced_layers
from tests.podman import own_podman
from tests.runtime.test_layers import App, pytestmark  # noqa: F401


@pytest.fixture
def app():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        yield App(podman)


def request(app):
    app.podman.script.write(f"{FRESH_REQUESTS[1:]}/app", "owner")


def test_a_request_sets_the_layer_aside_once_and_updates_keep_it(app):
    app.run("echo mine >/note; echo photo >/data/photo", mounts='"data/photos:/data"')
    request(app)
    assert "fresh layer" in app.run("test ! -e /note; test -e /data/photo; echo new >/note", mounts='"data/photos:/data"')
    assert app.run("cat /note", mounts='"data/photos:/data"') == "new\n"
    for mode in "bcd":
        app.run(":", mode)
    [aside] = app.layers.glob("aside-*")
    assert ((aside / "files/note").read_text(), read_note(app)) == ("mine\n", ())


def test_a_request_also_holds_if_an_earlier_layer_would_return(app):
    for mode in "ab":
        app.run("echo mine >/note", mode)
    request(app)
    app.run("test ! -e /note", "a")
    assert app.list_layers() == ["aside", "current", "old"]


def read_note(app, name="app"):
    file = app.podman.script.root / f"run/picluster-notes/{name}/note"
    return parse_reasons(file.read_text()) if file.exists() else ()


def list_kept(app):
    node = Node(str(app.podman.script.root))
    node.locate("/volume").unlink(missing_ok=True)
    node.locate("/volume").symlink_to(app.volume)
    return node, list(find_layers(node, ["/volume"], {"app": {"/": "/_layers/app/current/files"}}))


@contextmanager
def mounted(app, *words):
    app.volume.mkdir(exist_ok=True)
    subprocess.run(["mount", *words, app.volume], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", app.volume], check=True)


def add_layer(app, name, note):
    (app.layers / name / "files").mkdir(parents=True)
    (app.layers / name / "files/note").write_text(note)
    (app.layers / name / "key").symlink_to((app.layers / "current/key").readlink())


def test_the_notice_of_0_9_has_the_id_of_the_layer_until_that_is_restored_or_deleted(app):
    app.run(":")
    add_layer(app, "aside-2027-01-04-120000", "mine")
    (app.layers / "aside-2027-01-04-120000/reason").symlink_to("rehearsal")
    (app.layers / "current/replaces").symlink_to("aside-2027-01-04-120000")
    for _ in range(2):
        app.run("test ! -e /note")
        node, [piece] = list_kept(app)
        assert [(reason.code, reason.value(1)) for reason in read_note(app)] == [(Code.FRESH_LAYER, piece.id)]
    forget_notice(node, piece.files.parent)
    assert read_note(app) == ()
    app.run(":")
    assert read_note(app) == ()


def test_the_layers_of_trials_of_0_9_stay_listed_through_updates(app):
    app.run("echo mine >/note")
    add_layer(app, "old-trial-2027-01-04-120000", "failed")
    add_layer(app, "trial", "interrupted")
    assert app.run("cat /note").endswith("is set aside: picluster services kept\nmine\n")
    for mode in "bcd":
        app.run(":", mode)
    notes = [file.read_text() for piece in list_kept(app)[1] for file in piece.files.glob("note")]
    assert sorted(notes) == ["failed", "interrupted"]


@pytest.mark.parametrize("layer", ["trial", "old-trial-2027-01-04-120000", "aside-2027-01-04-120000"])
def test_each_layer_of_0_9_outlasts_the_updater_and_can_be_restored(app, layer):
    app.run("echo mine >/other")
    add_layer(app, layer, "upload")
    add_layer(app, "old-image-settings", "replaced")
    volume = SimpleNamespace(path=str(app.volume))
    _delete_replaced_layers([SimpleNamespace(layer=True, locate_layer_files=lambda: (volume, "_layers/app/current/files"))])
    app.run("test ! -e /note")
    node, [piece] = list_kept(app)
    stage_files(node, piece, app.volume / "incoming", {"/": "/_layers/app/current/files"}, piece.folders, "/")
    assert (app.volume / "incoming/0/note").read_text() == "upload"


def test_a_trial_of_0_9_that_had_all_but_passed_is_completed(app):
    app.run("echo mine >/note")
    add_layer(app, "trial", "tried")
    (app.layers / "current").rename(app.layers / "aside-2027-01-04-120000")
    assert (app.run("cat /note"), app.list_layers()) == ("tried", ["aside", "current"])


def test_nothing_that_0_9_has_noted_replaces_a_layer(app):
    app.run("echo mine >/note")
    app.podman.script.write("run/picluster-executor/leases/.app.crashing", "10\n")
    app.podman.script.write("var/lib/picluster-rehearsals/failing-layers/app", str((app.layers / "current/key").readlink()))
    (app.layers / "current/in-use").touch()
    (app.layers / "current/outdated").symlink_to("replica")
    assert (app.run("cat /note"), app.list_layers()) == ("mine\n", ["current"])


def test_a_layer_that_cannot_be_mounted_waits_for_the_owner(app):
    app.run("echo mine >/note")
    shutil.rmtree(app.layers / "current/work")
    (app.layers / "current/work").touch()
    with pytest.raises(AssertionError, match="--force-recreate"):
        app.run(":")
    assert read_note(app, "app.layer") == (make_reason(Code.LAYER_SUSPECTED, "cannot be mounted"),)
    assert app.list_layers() == ["current"]
    request(app)
    app.run("test ! -e /note")
    assert read_note(app, "app.layer") == ()
    assert [file.read_text() for file in app.layers.glob("aside-*/files/note")] == ["mine\n"]


def test_a_program_that_is_missing_is_not_put_down_to_the_layer(app):
    app.run("echo mine >/note")
    with pytest.raises(AssertionError):
        app.run(":", options='"--entrypoint=/missing"')
    assert (app.list_layers(), read_note(app, "app.layer")) == (["current", "old"], ())


def test_a_volume_without_room_for_a_layer_keeps_the_container_down(app):
    with mounted(app, "-t", "tmpfs", "-o", "nr_inodes=4", "tmpfs"), pytest.raises(AssertionError, match="No space left"):
        app.run(":")


def test_a_layer_of_0_7_that_does_not_fit_waits_for_the_owner_and_then_stays_on_the_card(app):
    name = "big.log"
    file = app.podman.script.write(f"{SET_ASIDE[1:]}/app/current/files/{name}", "1" * 3_000_000)
    architecture = subprocess.run(["dpkg", "--print-architecture"], capture_output=True, text=True, check=True).stdout
    (file.parents[1] / "key").symlink_to(f"{architecture.strip()} {app.image} local")
    with mounted(app, "-t", "tmpfs", "-o", "size=2m", "tmpfs"):
        with pytest.raises(AssertionError, match="do not fit"):
            app.run(":")
        assert [reason.code for reason in read_note(app, "app.layer")] == [Code.LAYER_SUSPECTED]
        request(app)
        app.run(f"test ! -e /{name}; head -c 1000000 /dev/zero >/data/rows", mounts='"data/rows:/data"')
        [piece] = list_kept(app)[1]
        assert Path(piece.files, name).stat().st_size == 3_000_000
