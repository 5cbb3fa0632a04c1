"""The exchange of a version's files on a node, interrupted at every step."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.core.model.services import RunMode, Service
from picluster.errors import ProvisionError
from picluster.inventory.stored import StoredInventory
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.versions import PartKind, Version, VersionPart
from picluster.services.updates.items import FileItem, StampItem
from picluster.services.updates.node_paths import lasting_hook_path
from picluster.services.updates.record import Conclusion, Side, UpdateRecord
from picluster.services.updates.system.actions import build_rollback_update, finish_update
from picluster.services.updates.system.files import UpdateFiles
from tests.provision.example_nodes import INVENTORY
from tests.provision.remote.stage import OWN, Pretended

HOOK = "/etc/systemd/system/home.service.d/picluster.update.conf"
PATHS = ("/etc/home/changed", "/etc/home/added", "/etc/home/removed", "/var/lib/picluster/stamps/home")
OLD, NEW = ["1", None, "1", None], ["2", "2", None, "2"]
STEPS = (FileItem(PATHS[0], b"2"), FileItem(PATHS[1], b"2", 0o600), FileItem(PATHS[2], None), StampItem("home", "2"))
OFFER = UpdateRecord("home", "first", ("home.service",), ("home",), new=STEPS)


@pytest.fixture
def node(tmp_path):
    node = Pretended(tmp_path)
    node.do(Write(PATHS[0], b"1"), Write(PATHS[2], b"1"))
    systemctl = node.programs / "systemctl"
    systemctl.write_text("#!/bin/sh\n")
    return node


def version(node):
    return [node.at(path).read_text() if node.at(path).exists() else None for path in PATHS]


def cut_after(steps, files, update):
    """The item of that number cannot be written."""
    stored = files.read_open_update().new
    broken = FileItem("/etc/home", b"")
    with pytest.raises(Failure):
        files.switch_version(replace(update, new=(*stored[:steps], broken, *stored[steps:])), Side.NEW)
    files.save_record(replace(files.read_open_update(), new=stored))


@pytest.mark.parametrize(("side", "wanted"), [(Side.OLD, OLD), (Side.NEW, NEW)])
@pytest.mark.parametrize("steps", range(len(STEPS)))
def test_an_interrupted_exchange_ends_as_one_whole_version(node, steps, side, wanted):
    files = UpdateFiles(node.node(), "home")
    update = files.stage(OFFER)
    assert version(node) == OLD
    cut_after(steps, files, update)
    assert files.read_open_update().side is Side.MIXED
    assert "prepare home" in node.at(HOOK).read_text(), "no start comes before it"
    files.conclude(files.read_open_update(), side)
    assert version(node) == wanted
    assert (files.read_open_update(), node.at(HOOK).exists(), files.find_previous_update() is not None) == (
        None,
        False,
        side is Side.NEW,
    )


def test_systemd_keeps_the_order_of_services_during_their_trial(node):
    files = UpdateFiles(node.node(), "home")
    update = files.stage(replace(OFFER, units=("db.service", "home.service")))
    database = Service("db", "db.service", RunMode.ONCE, "web")
    files.add_hooks(update, [database, replace(database, name="home", unit="home.service", after=("db", "elsewhere"))])
    assert node.at(HOOK).read_text().endswith("\n[Unit]\nAfter=db.service\n")
    assert "After=" not in node.at(HOOK.replace("home", "db")).read_text()


@pytest.mark.parametrize(("side", "wanted"), [(Side.OLD, OLD), (Side.NEW, NEW)])
def test_a_plan_made_from_the_files_of_an_interrupted_trial_still_knows_both_versions(node, side, wanted):
    files = UpdateFiles(node.node(), "home")
    files.switch_version(files.stage(OFFER), Side.NEW)
    update = files.stage(replace(OFFER, id="second", new=()))
    assert version(node) == OLD
    files.conclude(update, side)
    assert version(node) == wanted


def test_the_previous_version_outlasts_a_failed_update_but_not_a_direct_change(node):
    files = UpdateFiles(node.node(), "home")
    files.conclude(files.stage(OFFER), Side.NEW)
    third = replace(OFFER, id="second", new=(FileItem(PATHS[0], b"3"),))
    files.conclude(files.switch_version(files.stage(third), Side.NEW), Side.OLD)
    assert files.find_previous_update().id == "first"
    node.do(Write(PATHS[0], b"4"))
    assert files.find_previous_update() is None


def test_the_verdict_of_one_update_does_not_conclude_another(node):
    files = UpdateFiles(node.node(), "home")
    files.stage(replace(OFFER, id="second"))
    with pytest.raises(ProvisionError, match="another controller"):
        finish_update(files, Conclusion.NEW, "first")
    assert version(node) == OLD
    assert finish_update(files, Conclusion.NEW, "second")
    assert version(node) == NEW


def test_an_interrupted_update_is_continued_when_its_group_has_another_name(node):
    before, files = UpdateFiles(node.node(), "home"), UpdateFiles(node.node(), "database")
    before.switch_version(before.stage(OFFER), Side.NEW)
    files.adopt_interrupted_update(OFFER.units)
    files.stage(replace(OFFER, name="database", id="second", new=()))
    assert (version(node), before.read_open_update()) == (OLD, None)


def test_the_previous_version_outlasts_what_a_new_release_adds_to_a_unit(node):
    files, unit = UpdateFiles(node.node(), "home"), "/etc/systemd/system/container-home.service"
    offer = replace(OFFER, new=(FileItem(unit, b"ExecStart=podman run 2\n"),))
    files.conclude(files.stage(offer), Side.NEW)
    node.do(Write(unit, b"ExecStart=podman run --no-healthcheck 2\n"))
    assert files.find_previous_update().id == "first"


def test_a_version_is_offered_until_its_trial_has_ended_and_a_direct_change_ends_the_way_back(node):
    files, version = (
        UpdateFiles(node.node(), "home"),
        Version(7, "new", "first", ("home",), parts=(VersionPart("home", "1", PartKind.IMAGE),)),
    )
    offered = node.at("/var/lib/picluster/stamps/version-home.next")
    for side, digest in ((Side.OLD, ""), (Side.NEW, "new")):
        update = files.stage(replace(OFFER, version=version))
        assert (offered.exists(), files.read_installed_version(update).digest) == (True, "")
        files.conclude(update, side)
        assert (offered.exists(), files.read_installed_version(update).digest) == (False, digest)
    assert UpdateFiles(node.node(), "another-name").find_previous_update(["home"]).id == "first"
    node.do(WriteStamp("version-home", replace(version, digest="direct").to_stamp_text()))
    assert files.find_previous_update() is None


def test_an_update_of_release_3_is_concluded_and_rolled_back(node):
    files, record = UpdateFiles(node.node(), "home"), Path(__file__).with_name("update-0.3.0.json").read_text()
    node.put("/var/lib/picluster/updates/home/open.json", record.replace("0:0", OWN))
    node.do(Write(PATHS[0], b"2"))
    assert (files.read_open_update().matches_mark("first"), files.read_open_update().matches_mark("another")) == (
        True,
        False,
    )
    files.conclude(files.read_open_update(), Side.NEW)
    back = build_rollback_update(files, "second", "9", with_data=True)
    assert (back.data_from, back.version.volumes) == ("before-first", ("home",))
    assert Version.from_mark(back.mark).number == 9, "so it is later than what the upgrade has recorded"
    files.conclude(files.stage(back), Side.NEW)
    assert version(node)[0] == "1"


def test_a_record_is_written_as_earlier_releases_read_it():
    stored = json.loads(Path(__file__).with_name("update-0.3.0.json").read_text())
    stamp = {"number": 7, "digest": "d", "update": "first", "services": ["home"], "volumes": [], "replaces": ["c"]}
    stored["version"] = stamp | {"parts": ["home 1 image", "home 2 /etc/my image"], "earlier": ["home 3 settings"]}
    stored["leftovers"] = [
        '{"do": "image_link", "service": "db", "target": "/store/1"}',
        '{"do": "restore", "path": "/etc/a"}',
        '{"do": "stamp", "name": "a", "value": null}',
    ]
    record = UpdateRecord.read(json.dumps(stored))
    assert record.version.images == ("1",)
    assert json.loads(record.serialize()).items() >= stored.items()


@pytest.mark.parametrize("damage", [{"new": ["{}"]}, {"old": 7}, {"version": {"parts": ["home"]}}, {"version": 7}])
def test_a_damaged_record_is_an_error_with_a_reason(damage):
    with pytest.raises(ProvisionError, match="cannot be read"):
        UpdateRecord.read(json.dumps(json.loads(OFFER.serialize()) | damage))


def test_the_container_of_an_app_needs_one_reload_for_its_update(node, tmp_path):
    (node.programs / "systemctl").write_text(f"#!/bin/sh\necho $1 >>'{tmp_path}/calls'\n")
    node.put(lasting_hook_path("home.service"), "")
    files = UpdateFiles(node.node(), "home")
    marker = node.at("/var/lib/picluster/updates/home.service.open")
    update = files.stage(replace(OFFER, new=(FileItem("/etc/systemd/system/home.service", b"2"),)))
    assert marker.read_text() == "home\n"
    files.conclude(files.switch_version(update, Side.NEW), Side.NEW)
    assert not marker.exists()
    assert (tmp_path / "calls").read_text() == "daemon-reload\n"


def test_no_start_is_delayed_by_an_interrupted_update_that_a_later_one_has_replaced(node):
    for unit in ("db.service", "home.service", "wiki.service"):
        node.put(lasting_hook_path(unit), "")
    files = UpdateFiles(node.node(), "home")
    UpdateFiles(node.node(), "wiki").stage(replace(OFFER, name="wiki", units=("wiki.service",)))
    files.stage(replace(OFFER, units=("db.service",)))
    files.conclude(files.stage(OFFER), Side.NEW)
    assert [file.name for file in node.at("/var/lib/picluster/updates").glob("*.open")] == ["wiki.service.open"]


def test_the_agent_reads_other_containers_also_if_the_replicator_fails(node, tmp_path):
    (node.programs / "systemctl").write_text(f"#!/bin/sh\necho $* >>'{tmp_path}/calls'\ntest $1 = reload\n")
    node.put("/etc/systemd/system/picluster-volumes.service", "")
    node.put("/etc/picluster/cluster.toml", INVENTORY)
    source = StoredInventory({"services": {"web": {"image": "notes:1", "address": "web", "app": "shop"}}})
    with pytest.raises(Failure):
        UpdateFiles(node.node(), "web").set_containers("shop", source)
    assert (tmp_path / "calls").read_text().endswith("reload picluster.service\n")
