"""A rollback renders the units of the earlier version. `tests/stored` does that for the records of earlier releases."""

import base64
import json
from dataclasses import replace

import pytest

from picluster.core.model.services import drop_in_path
from picluster.provision.remote.places import INVENTORY
from picluster.provision.versions import Version, stamp_name
from picluster.services.containers.private_values import values_path
from picluster.services.updates.items import FileItem, ImageItem
from picluster.services.updates.node_paths import lasting_hook_path, release_path
from picluster.services.updates.record import Side, UpdateRecord
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.system.rendered_units import render_units
from tests.controller.keys.home import Edition, make_image, run_up
from tests.provision.remote.stage import OWN, Pretended
from tests.services.private.example import MARK, Example

UNIT = "container-notes-web.service"
PATH = f"/etc/systemd/system/{UNIT}"
VALUES = values_path("notes-web")
IMAGE = ImageItem("notes-web", f"/store/{make_image('docker.io/example/notes:1').number}")


class Earlier:
    """What pi1 had, before an update has changed the user and a private value."""

    def __init__(self, folder):
        example = Example(folder)
        model = example.nodes["pi1"]
        self.files = {path: file.content for path, file in model.files.items()}
        self.version = Version.from_stamp_text(model.stamps[stamp_name("notes-web")])
        example.edit("notes/more.env", MARK, "other")
        example.edit("notes/compose.yml", "    env_file:", "    user: nobody\n    env_file:")
        run_up(Edition(example.path), example.nodes)
        self.inventory = self.files[INVENTORY].decode()
        self.later_inventory = model.files[INVENTORY].content.decode()
        (root := folder / "node").mkdir()
        self.node = Pretended(root)
        self.node.play("systemctl", "")
        name = base64.b64encode(f"sha256:{IMAGE.target.rpartition('/')[2]}".encode()).decode()
        self.configuration = f"{IMAGE.target}/={name}"
        self.node.put(self.configuration, "{}")
        self.items = (IMAGE, FileItem(PATH, b"old step", owner=OWN), FileItem(VALUES, self.files[VALUES], 0o600, OWN))

    def render(self, *inventories, more=()):
        items = render_units((*self.items, *more), self.version, inventories, self.node.root)
        return {item.path: item.content for item in items if isinstance(item, FileItem)}


@pytest.fixture
def earlier(tmp_path):
    return Earlier(tmp_path)


def test_the_files_are_those_that_up_has_written_for_that_version(earlier):
    drop_ins = (drop_in_path(UNIT), lasting_hook_path(UNIT))
    rendered = earlier.render(
        earlier.later_inventory, "[", earlier.inventory, more=[FileItem(one, b"old") for one in drop_ins]
    )
    assert rendered == {path: earlier.files[path] for path in (PATH, VALUES, *drop_ins)}


def test_the_settings_of_another_version_are_never_used(earlier):
    assert earlier.render(earlier.later_inventory)[PATH] == b"old step"


def test_the_volumes_of_the_earlier_image_count(earlier):
    earlier.node.put(earlier.configuration, json.dumps({"config": {"Volumes": {"/only-earlier": {}}}}))
    assert b"/only-earlier" in earlier.render(earlier.inventory)[PATH]


def test_the_digest_of_the_tag_leaves_a_unit_of_0_5_0(earlier):
    rendered = earlier.render(earlier.inventory, more=[FileItem(PATH, b"old step\n# The digest of its tag was sha256:a\n")])
    assert (rendered[PATH], rendered[release_path(UNIT)]) == (earlier.files[PATH], b"sha256:a")


def test_the_version_from_a_rollback_is_still_described_after_the_next_update(earlier):
    """The node's inventory, and so the next record, keep the settings that were rolled back."""
    files = UpdateFiles(earlier.node.node(), "notes-db")
    rollback = UpdateRecord("notes-db", "back", (), (), inventory=earlier.inventory, rolls_back="a", version=earlier.version)
    files.conclude(files.stage(rollback), Side.NEW)
    update = UpdateRecord("notes-db", "next", (UNIT,), ("notes-web",), old=earlier.items)
    update = replace(update, inventory_before=earlier.later_inventory, version_before=earlier.version)
    assert FileItem(PATH, earlier.files[PATH], owner=OWN) in files.list_earlier_items(update)
