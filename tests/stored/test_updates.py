"""The updates that each release has recorded on a node can be finished, undone and rolled back.

`writers/updates.py` describes the node. Its earlier version is blue, and its later one green.
"""

import base64
import hashlib
import json
import re
import shutil

import pytest

from picluster.core.private_values import HIDDEN
from picluster.core.unit_steps import RUNTIME
from picluster.errors import ProvisionError
from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import StoredInventory, load_installed
from picluster.provision.remote.places import INVENTORY
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.versions import STAMPS, PartKind, Version, stamp_name
from picluster.services.containers.private_values import collect_all_values, reveal_inventory
from picluster.services.updates.system import actions, program
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.system.updater import list_update_services
from picluster.services.updates.versions import has_settings_of
from picluster.volumes.system.data_versions import installed_version
from tests.controller.keys.home import Edition, Home, make_cards
from tests.provision.remote.stage import Pretended
from tests.stored.archives import list_releases, unpack
from tests.support.format_1 import convert_to_format_1

UPDATE_ID = "20261118-110640"
STORE = "/var/lib/containers/storage/overlay-images"
COLOURS = ("blue", "green")
GROUPS = {"notes": ["notes"], "shop-back": ["shop-back", "shop-front"]}
CASES = [
    (release, group)
    for release in list_releases("updates")
    for group in GROUPS
    if (release, group) != ("0.3.0", "shop-back")
]

pytestmark = [pytest.mark.slow, pytest.mark.needs("root")]
each_record = pytest.mark.parametrize(("release", "group"), CASES)


def compute_image_id(service, colour):
    return hashlib.sha256(f"example.org/{service.removeprefix('shop-')}:1 {colour}".encode()).hexdigest()


class OldNode(Pretended):
    def __init__(self, folder, stored, group, capsys):
        super().__init__(folder)
        self.stored = stored
        self.group = group
        self._capsys = capsys
        self.play("systemctl", "")
        self.play("podman", "")

    def load(self, state):
        shutil.copytree(self.stored / state, self.root, symlinks=True, dirs_exist_ok=True)
        for image_id in (compute_image_id(service, colour) for service in GROUPS[self.group] for colour in COLOURS):
            name = base64.b64encode(f"sha256:{image_id}".encode()).decode()
            self.put(f"{STORE}/{image_id}/={name}", "{}")

    def call(self, action, *arguments):
        """Run the node's program for updates, as the controller does."""
        code = program.main(action, self.group, *arguments)
        answer = json.loads(self._capsys.readouterr().out.splitlines()[-1])
        assert code == 0, answer
        return answer["result"]

    def read_stored_digest(self, state, service):
        return installed_version(service, self.stored / state / STAMPS.lstrip("/")).digest

    def check_version(self, colour):
        """The next start uses the images, settings and files of that version."""
        for service in GROUPS[self.group]:
            image_id = compute_image_id(service, colour)
            assert self.at(f"/var/lib/picluster/images/{service}").readlink().name == image_id
            assert image_id in self.at(f"/etc/systemd/system/container-{service}.service").read_text()
            digest = self.read_stored_digest("installed" if colour == "blue" else "updated", service)
            assert not digest or installed_version(service, self.at(STAMPS)).digest == digest
        if self.group == "notes":
            assert self.at("/var/lib/picluster/mounts/notes/etc/notes.conf").read_text() == f"{colour}\n"
        main = GROUPS[self.group][-1]
        files = (self.at(f"/etc/systemd/system/container-{main}.service"), *self.root.glob(f"var/**/mounts/{main}/.*"))
        assert re.findall(r"COLOUR\W+(blue|green)", "".join(file.read_text() for file in files)) == [colour]
        assert UpdateFiles(self.node(), self.group).read_open_update() is None


@pytest.fixture
def node(tmp_path, release, group, capsys, monkeypatch):
    node = OldNode(tmp_path, unpack("updates", release, tmp_path), group, capsys)
    monkeypatch.setattr(actions, "Node", node.node)
    monkeypatch.setattr(actions, "refuse_second_trial", lambda _name: None)  # it asks this machine's systemd
    return node


@pytest.mark.parametrize(("conclusion", "colour"), [("old", "blue"), ("new", "green")])
@each_record
def test_an_interrupted_update_ends_with_either_version(node, conclusion, colour):
    node.load("interrupted")
    assert node.call("finish", conclusion, f"id={UPDATE_ID}")
    node.check_version(colour)
    if conclusion == "old":  # the new files are in place already, and `upgrade` renews their units
        assert RUNTIME in node.at(f"/etc/systemd/system/container-{node.group}.service").read_text()


@each_record
def test_the_last_update_is_rolled_back_and_so_is_the_rollback(node):
    node.load("updated")
    node.check_version("green")
    last = node.call("previous", *GROUPS[node.group])
    assert (last["id"], sorted(last["changed"]), last["uses_data"]) == (UPDATE_ID, GROUPS[node.group], True)
    assert last["images"] == {service: compute_image_id(service, "blue") for service in GROUPS[node.group]}
    for step, colour in enumerate(("blue", "green"), 1):
        node.call("stage-rollback", f"2027010{step}-000000", str(1_800_000_000 + step))
        assert node.call("finish", "new")
        node.check_version(colour)
        for service in GROUPS[node.group]:
            unit = node.at(f"/etc/systemd/system/container-{service}.service").read_text()
            assert all(RUNTIME in line for line in unit.splitlines() if line.startswith("Exec")), "it calls no old step"
            assert colour not in unit, "every user can read it"


@pytest.mark.parametrize(("release", "group"), [("0.8.0", "notes")])
def test_a_unit_that_cannot_be_rendered_is_not_brought_back(node):
    node.load("updated")
    shutil.rmtree(node.at(STORE))
    with pytest.raises(ProvisionError, match="no longer has the earlier image or settings of notes"):
        actions.build_rollback_update(UpdateFiles(node.node(), node.group), "20270101-000000", "1", with_data=False)


@each_record
def test_the_record_has_the_settings_of_both_versions(node, release):
    node.load("updated")
    record = UpdateFiles(node.node(), node.group).find_previous_update()
    assert record.saved_name == f"before-{UPDATE_ID}", "the name of the data that a rollback brings back"
    assert [volume.name for volume in record.volumes] == [node.group.removesuffix("-back")]
    for text, version, colour in (
        (record.inventory_before, record.version_before, "blue"),
        (record.inventory, record.version, "green"),
    ):
        services = list_update_services(record, text)
        assert [service.name for service in services] == GROUPS[node.group]
        assert [port.inside for port in services[-1].ports] == [80]
        if StoredInventory.read(text).is_typed:  # the values are in a file of their own, which the test of rollbacks reads
            assert (dict(services[-1].container.environment)["COLOUR"], bool(version.parts)) == (HIDDEN, True)
            continue
        assert dict(services[-1].container.environment)["COLOUR"] == colour
        if release != "0.3.0":  # it recorded no versions
            assert version.parts
            assert all(has_settings_of(service, version) for service in services)
    assert {*GROUPS[node.group]} <= {service.name for service in load_installed(node.at(INVENTORY).read_text()).services}


@pytest.mark.parametrize("release", list_releases("updates")[1:])
def test_the_owners_unchanged_folder_is_the_installed_version(tmp_path, release):
    """Images are left out, since the model nodes make up their own."""
    stored = unpack("updates", release, tmp_path)
    Home(stored / "desk", {}, {})
    plans, _ = Edition(stored / "desk/home.toml").survey(make_cards())
    stamps = {step.name: step.value for step in plans[0].steps if isinstance(step, WriteStamp)}
    for group in GROUPS:
        installed = installed_version(group, stored / "updated" / STAMPS.lstrip("/"))
        differing = {*installed.parts} ^ {*Version.from_stamp_text(stamps[stamp_name(group)]).parts}
        assert {part.kind for part in differing} == {PartKind.IMAGE}, group


def test_todays_sections_compare_equal_to_those_that_0_9_0_has_stored(tmp_path):
    stored = unpack("updates", "0.9.0", tmp_path)
    inventory, content = read_for_nodes(stored / "desk/home.toml")
    converted = StoredInventory.read(convert_to_format_1(content).decode())
    installed = StoredInventory.read((stored / "updated" / INVENTORY.lstrip("/")).read_text())
    assert reveal_inventory(converted, collect_all_values(inventory.services)) == installed
