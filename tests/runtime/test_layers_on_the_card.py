"""A container whose volume cannot hold a layer keeps its files on the card. These use the real Podman and overlays."""

from picluster.core.conditions.reasons import Code
from picluster.runtime.layer_places import SET_ASIDE
from picluster.services.layers.remote.fresh_layers import LayerPlace, measure_layer
from tests.runtime.test_fresh_layers import app, list_kept, mounted, pytestmark, read_note, request  # noqa: F401

# ruff: noqa: F811


def unsuitable(app):
    """The kernel refuses an overlay as an upper directory, as it does NFS. The volume's files show through it."""
    app.volume.mkdir(exist_ok=True)
    options = f"lowerdir={app.volume}"
    for name in ("upperdir", "workdir"):
        (app.podman.place / name).mkdir(exist_ok=True)
        options += f",{name}={app.podman.place / name}"
    return mounted(app, "-t", "overlay", "-o", f"{options},redirect_dir=on", "overlay")


def locate_card(app):
    return app.podman.script.root / SET_ASIDE[1:] / "app"


def test_the_files_outlast_starts_and_updates_and_move_into_a_suitable_volume(app):
    with unsuitable(app):
        assert "on this node's card" in app.run("echo mine >/note")
        assert app.run("cat /note") == "mine\n"
        app.run("test ! -e /note", "b")
        assert app.run("cat /note") == "mine\n"
        assert [reason.code for reason in read_note(app)] == [Code.LAYER_NOT_KEPT]
    assert app.run("cat /note").endswith("in its volume from now on\nmine\n")
    assert (read_note(app), (app.layers / "current/files/note").exists()) == ((), True)


def test_the_empty_layer_that_0_9_has_left_in_the_volume_is_removed(app):
    with unsuitable(app):
        (app.layers / "current/files").mkdir(parents=True)
        app.run("echo mine >/note")
        assert app.list_layers() == []


def test_a_layer_that_has_come_with_the_volume_is_used(app):
    app.run("echo mine >/note")
    with unsuitable(app):
        assert app.run("cat /note").endswith("mine\n")
        assert (app.run("cat /note"), app.list_layers()) == ("mine\n", ["aside"])


def test_a_full_volume_leaves_the_layer_on_the_card(app):
    with unsuitable(app):
        app.run("echo mine >/note")
    with mounted(app, "-t", "tmpfs", "-o", "nr_inodes=4", "tmpfs"):
        assert app.run("cat /note") == "mine\n"


def test_the_layer_is_offered_for_deletion_only_when_no_unit_uses_it(app):
    with unsuitable(app):
        app.run("echo mine >/note")
        unit = app.podman.script.write("etc/systemd/system/container-app.service", '["layer", "/v/./_layers/app", ""]')
        assert list_kept(app)[1] == []
        unit.write_text('StandardInputText=["layer", "", ""]')
        assert [piece.files for piece in list_kept(app)[1]] == [locate_card(app) / "current/files"]


def test_the_owner_can_measure_and_replace_the_layer(app):
    with unsuitable(app):
        app.run("head -c 1000000 /dev/zero >/note")
        place = LayerPlace("app", "/volume", "/_layers/app/current", is_copied=False)
        assert measure_layer(list_kept(app)[0], place).bytes >= 1_000_000
        request(app)
        app.run("test ! -e /note")
        assert len(list(locate_card(app).glob("aside-*/files/note"))) == 1
