"""Orders, marks and the record of applied settings, as each release has stored them. See `writers/notes.py`."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from picluster.agent.system.order_file import OrderFile
from picluster.controller.edits.outdated_copies import IfOutdated
from picluster.controller.plan.commands.local_copy import LocalFolder
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.core.app_marks import AppMark
from picluster.core.model.services import ServiceOrder
from picluster.inventory.files import read_for_nodes
from picluster.provision.secrets import open_secrets
from tests.controller.keys.home import Home
from tests.stored.archives import list_releases, unpack

RELEASES = list_releases("notes")
PLACES = ("awaited", "unproved-here", "here", "leaving", "unproved-there", "given-away")


@pytest.mark.parametrize("release", RELEASES)
def test_a_stopped_service_stays_stopped_and_an_app_stays_where_it_is(tmp_path, release):
    with closing(OrderFile(unpack("notes", release, tmp_path, "service-orders"), "home")) as file:
        stored = file.stored
    orders = {(one.service, one.number, one.stopped, one.lasting) for one in stored if isinstance(one, ServiceOrder)}
    assert orders == {("notes", 7, True, True), ("shop-front", 8, False, False)}
    marks = {(one.app, one.place.value, one.host, one.number) for one in stored if isinstance(one, AppMark)}
    assert marks == {(f"app-{place}", place, "anna@old.lan", 1_795_000_000) for place in PLACES}


def read_copy(path):
    inventory, text = read_for_nodes(path)
    session = SimpleNamespace(path=path, secrets=open_secrets(path))
    material = prepare_material(session, inventory, text, print, dry_run=False)
    pinned = {"example.org/notes:1": "sha256:" + "1" * 64}
    return LocalFolder(session.secrets, inventory, text, material, lambda: pinned, IfOutdated.STOP).read()


@pytest.mark.parametrize("release", RELEASES[RELEASES.index("0.8.0") :])
def test_an_unchanged_folder_has_the_settings_that_the_release_has_applied(tmp_path, release):
    stored = unpack("notes", release, tmp_path)
    desk = stored / "desk"
    Home(desk, {}, {"word": ""})
    (desk / "home.secrets/notify.json").unlink()
    for file in (stored / "secrets").iterdir():
        (desk / "home.secrets" / file.name).write_bytes(file.read_bytes())
    copy = read_copy(desk / "home.toml")
    applied = copy.last
    assert (applied.serial, copy.list_unseen(applied)) == (1, [])

    def list_changes():
        own = read_copy(desk / "home.toml").own
        return [name for name, digest in applied.digests.items() if own.get(name) != digest and "environment" not in name]

    (desk / "home.secrets/applied.json").unlink()
    assert read_copy(desk / "home.toml").describe_undoing(applied) == "", "a second copy with the same files may run up"
    assert list_changes() == []
    (desk / "notes.conf").write_text("green\n")
    assert list_changes() == ["the file /etc/notes.conf of notes"]
