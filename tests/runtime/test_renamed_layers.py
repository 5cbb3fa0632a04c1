"""The layer of a renamed container, with the real Podman and overlays."""

from picluster.controller.edits.remote.notes import record_renames
from picluster.provision.remote.node import Node
from tests.runtime.test_layers import app, pytestmark  # noqa: F401

DATABASE = '"data/_databases/app/data--db:/data/db"'


def rename_to_app(app, *names):  # noqa: F811
    """Make the container's folders those of the first name, and note the renames that lead to its own."""
    app.podman.script.stand_in("systemctl", "echo inactive")
    for folder in app.volume.glob("_*/app"):
        folder.rename(folder.with_name(names[0]))
    for old, new in zip(names, (*names[1:], "app"), strict=True):
        record_renames(Node(str(app.podman.script.root)), "me", {new: old})


def test_it_follows_two_renames_with_the_folder_around_a_database(app):  # noqa: F811
    app.run("echo mine >/note; echo upload >/data/db/upload", mounts=DATABASE)
    rename_to_app(app, "diary", "journal")
    assert app.run("cat /note /data/db/upload", mounts=DATABASE).split()[-2:] == ["mine", "upload"]
    assert sorted(folder.name for folder in app.volume.glob("_*/*")) == ["app", "app"]


def test_it_follows_an_undo_and_is_kept_if_the_settings_change(app):  # noqa: F811
    app.run("echo mine >/note")
    app.podman.script.stand_in("systemctl", "echo inactive")
    record_renames(Node(str(app.podman.script.root)), "me", {"journal": "app"})
    app.layers.rename(app.layers.with_name("journal"))
    app.run("test ! -e /note", mode="b")
    assert [file.read_text() for file in app.layers.glob("old-*/files/note")] == ["mine\n"]


def test_it_stays_with_a_container_that_has_the_old_name_again(app):  # noqa: F811
    app.run("echo mine >/note")
    rename_to_app(app, "diary")
    app.podman.script.write("etc/picluster/cluster.toml", "[services.diary]\n")
    app.run("test ! -e /note")
    assert (app.volume / "_layers/diary/current/files/note").exists()
