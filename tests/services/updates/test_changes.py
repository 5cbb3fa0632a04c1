"""Which changes of a plan wait for an update's trial."""

import hashlib
import json
import re
import tempfile
from dataclasses import replace
from functools import cache
from pathlib import Path

import pytest

from picluster.agent.install.agent import INVENTORY as INSTALLED
from picluster.controller.plan.commands.plan_consent import list_older_images_on_data
from picluster.controller.plan.node_planner import build_node_plan
from picluster.controller.plan.survey import Survey
from picluster.inventory import load
from picluster.inventory.groups import group_services_by_data
from picluster.provision.facts import FileFact, UnitFact
from picluster.provision.node_context import NodeImage, SourceFile
from picluster.provision.plan import Plan
from picluster.provision.remote.steps.files import Restore, Write
from picluster.provision.remote.steps.images import LoadImage
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.remote.steps.units import RefreshUnit
from picluster.provision.steps import Blob
from picluster.provision.versions import PartKind, Version
from picluster.services.commands.rollback import describe_unrestored_data
from picluster.services.containers.install import image_marker_path
from picluster.services.system.reported_version import read_reported_version
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.versions import compute_part_digest, has_settings_of
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, NOW_S
from tests.services.updates.earlier_release import INSTALLED_BY_0_3

pytestmark = pytest.mark.slow

NOTES = """
[volumes.notes]
nodes = ["pi1"]
[services.notes]
image = "notes:1"
address = "web"
volumes = ["notes:/data"]
files = { "/etc/notes.conf" = "conf" }
"""
DATABASE = '[services.database]\nimage = "notes:1"\naddress = "web"\nvolumes = ["notes:/data"]\n'
UNIT, CONF = "/etc/systemd/system/container-notes.service", "/var/lib/picluster/mounts/notes/etc/notes.conf"


def planned(text, facts, version="1", conf=b"blue\n"):
    cluster = load(INVENTORY + text, "home.toml")
    image = NodeImage("docker.io/library/notes:1", version * 64, b"{}", version * 64, (Blob(b"layer"),))
    material = replace(MATERIAL, images={image.reference: image}, service_files={"conf": SourceFile(conf, 0o644)})
    material = replace(material, inventory_text=(INVENTORY + text).encode())
    plan = build_node_plan(cluster, cluster.node("pi1"), material, facts, now_s=NOW_S)
    return cluster, Plan((plan,)).limit_to_parts(["services"])


def groups(text):
    return group_services_by_data(load(INVENTORY + text, "home.toml").services)


@cache
def plan_first_steps(text, version):
    return planned(text, BOOKWORM, version)[1].nodes[0].steps


def installed(text, before=BOOKWORM, version="1"):
    """The facts after an `up`."""
    steps = plan_first_steps(text, version) if before is BOOKWORM else planned(text, before, version)[1].nodes[0].steps
    return record_steps(steps, before, version)


def record_steps(steps, before=BOOKWORM, version="1"):
    files = {
        step.path: FileFact(hashlib.sha256(step.content).hexdigest(), step.mode, step.owner, step.content)
        for step in steps
        if isinstance(step, Write)
    }
    files |= {
        image_marker_path(one.service): FileFact(version * 64, 0o600, "root:root")
        for one in steps
        if isinstance(one, LoadImage)
    }
    stamps = {step.name: step.value for step in steps if isinstance(step, WriteStamp)}
    units = {step.name: UnitFact("loaded", "static", "active") for step in steps if isinstance(step, RefreshUnit)}
    return replace(before, files=before.files | files, stamps=before.stamps | stamps, units=before.units | units)


def of_release_3(text):
    """It has recorded no versions."""
    facts = installed(text)
    stamps = {name: value for name, value in facts.stamps.items() if not name.startswith("version-")}
    inventory = FileFact("", 0o644, "root:root", (INVENTORY + text).encode())
    return replace(facts, stamps=stamps, files={**facts.files, INSTALLED: inventory})


both_releases = pytest.mark.parametrize("installed", [installed, of_release_3])


def split(text, facts, version="1"):
    cluster, plan = planned(text, facts, version)
    deployment = UpdatePlanner(cluster.services).plan(plan.nodes, {"pi1": facts})
    return deployment.plan_preparation(plan.nodes[0]).steps, {update.group.name: update for update in deployment.updates}


def test_a_new_service_is_no_update():
    assert split(NOTES, BOOKWORM)[1] == {}


@both_releases
def test_a_new_image_is_brought_at_once_and_nothing_else_touches_the_service(installed):
    direct, held = split(NOTES, installed(NOTES), "2")
    assert [step.service for step in direct if isinstance(step, LoadImage)] == ["notes.next"]
    assert not [step for step in direct if isinstance(step, Write | RefreshUnit)]
    assert [step.path for step in held["notes"].list_steps() if isinstance(step, Write)] == [UNIT]


@both_releases
def test_a_file_that_leaves_the_inventory_stays_until_the_trial(installed):
    direct, held = split(NOTES.partition("files =")[0], installed(NOTES))
    assert Restore(CONF) in held["notes"].list_steps()
    assert Restore(CONF) not in direct


BARE = '[services.notes]\nimage = "notes:1"\naddress = "web"\nports = ["8080:8080"]\n'


@pytest.mark.parametrize("ports", ['"8100:8100"', '"8100:8080"', '"8080:8100"', '"8100:8100", "8080:8080"'])
@pytest.mark.parametrize("settings", ["", 'command = ["serve"]\n'])
def test_another_port_gets_a_trial_whatever_else_is_set(settings, ports):
    before = BARE + settings
    assert list(split(before.replace('"8080:8080"', ports), installed(before))[1]) == ["notes"]


def stamp_without_ports(facts):
    stamp = Version.from_stamp_text(facts.stamps["version-notes"])
    parts = (replace(one, digest=compute_part_digest([])) if one.kind is PartKind.SETTINGS else one for one in stamp.parts)
    return replace(stamp, digest="stored", parts=tuple(parts))


@pytest.mark.parametrize(("ports", "updates"), [("8080:8080", []), ("8100:8100", ["notes"])])
def test_the_new_unit_of_an_upgrade_is_no_update_of_a_bare_container(ports, updates):
    facts = installed(BARE)
    files = {UNIT: replace(facts.files[UNIT], digest="earlier"), INSTALLED: of_release_3(BARE).files[INSTALLED]}
    stamps = {"version-notes": stamp_without_ports(facts).to_stamp_text()}
    earlier = replace(facts, files=facts.files | files, stamps=facts.stamps | stamps)
    assert list(split(BARE.replace("8080:8080", ports), earlier)[1]) == updates


def test_a_stamp_without_the_ports_of_a_bare_container_is_renewed_without_a_restart():
    facts = installed(BARE)
    stored = stamp_without_ports(facts)
    direct, held = split(BARE, replace(facts, stamps=facts.stamps | {"version-notes": stored.to_stamp_text()}))
    assert not held
    assert [step for step in direct if not isinstance(step, WriteStamp)] == list(split(BARE, facts)[0])
    [renewed] = [Version.from_stamp_text(step.value) for step in direct if getattr(step, "name", "") == "version-notes"]
    assert "stored" in renewed.replaces
    assert has_settings_of(load(INVENTORY + BARE, "home.toml").services[0], stored)


def test_services_that_share_a_volume_are_one_update():
    text = f'{NOTES}after = ["database"]\n{DATABASE}'
    [group] = groups(text)
    assert [service.name for service in group.services] == ["database", "notes"]
    assert {
        name: tuple(service.name for service in update.changed)
        for name, update in split(text, installed(text), "2")[1].items()
    } == {"database": ("database", "notes")}


COPIED = NOTES.replace('nodes = ["pi1"]', 'nodes = ["pi1", "pi2"]\nkeep = "10 s"')


@both_releases
def test_a_volume_that_is_copied_from_now_on_is_no_update(installed):
    assert split(COPIED, installed(NOTES), "2")[1] == {}


def test_the_drop_in_of_an_earlier_release_does_not_prevent_the_trial():
    facts, units = of_release_3(COPIED), {}
    for path, lines in INSTALLED_BY_0_3["files"].items():
        content = "".join(f"{line}\n" for line in lines).encode()
        units[path] = replace(facts.files[path], digest=hashlib.sha256(content).hexdigest(), content=content)
        assert units[path] != facts.files[path]
    for stamps in (INSTALLED_BY_0_3["stamps"], installed(COPIED).stamps):
        earlier = replace(facts, files=facts.files | units, stamps=stamps)
        assert list(split(COPIED, earlier, "2")[1]) == ["notes"]
        assert split(COPIED, earlier)[1] == {}, "the new units alone are no update"


OWN_DATABASE = '[volumes.rows]\nnodes = ["pi1"]\n' + DATABASE.replace("notes:/data", "rows:/data")


def noted(text):
    changed = text.replace('files = { "/etc/notes.conf"', 'files = { "/etc/other.conf"')
    return [note for update in split(changed, installed(text))[1].values() for note in update.describe()]


def test_a_database_at_the_same_address_goes_back_with_its_app():
    text = f'{NOTES}after = ["database"]\n{OWN_DATABASE}'
    [group] = groups(text)
    assert ([service.name for service in group.services], group.outside) == (["database", "notes"], ())
    assert noted(text) == [
        "the update of notes also restarts database, so that all their data can be rolled back if it fails"
    ]
    assert describe_unrestored_data(group, [service.unit for service in group.services], ()) == []
    assert "the data of database is not rolled back" in describe_unrestored_data(group, ["container-notes.service"], ())[0]
    assert len(groups(NOTES + OWN_DATABASE)) == 2


def test_the_parts_of_an_app_are_one_update():
    assert len(groups(f'{NOTES}app = "a"\n{OWN_DATABASE}app = "a"\n')) == 1


def test_a_database_that_does_not_move_with_the_app_is_named_before_the_update():
    text = f'{NOTES}after = ["database"]\n{OWN_DATABASE}run = "everywhere"\n'
    assert ["database, which does not move with it, is not rolled back" in note for note in noted(text)] == [True]


def test_a_setting_of_an_app_restarts_one_container_and_an_image_all():
    text = f'{NOTES}app = "a"\n{DATABASE}app = "a"\n'
    [group], facts = groups(text), installed(text)
    assert split(text, facts, "2")[1]["database"].restarted_group == group
    part = split(text.replace("/etc/notes.conf", "/etc/other.conf"), facts)[1]["database"]
    assert ([service.name for service in part.restarted_group.services], part.untouched_services[0].volumes) == (
        ["notes"],
        group.volumes,
    )
    assert noted(text) == ["if the update of notes fails, the data of database, which keeps running, is not rolled back"]


CACHE = '[services.cache]\nimage = "notes:1"\naddress = "web"\napp = "a"\n'
LAYER = 'volumes = ["notes/_layers/cache:/.picluster-layer"]\n'


@pytest.mark.parametrize(("others", "restarted"), [("", {"cache", "notes"}), (f'{DATABASE}app = "a"\n', {"notes"})])
def test_a_container_with_only_its_layer_restarts_if_that_lets_the_data_go_back(others, restarted):
    text = f'{NOTES}app = "a"\n{others}{CACHE}{LAYER}'
    [update] = split(text.replace("/etc/notes.conf", "/etc/other.conf"), installed(text))[1].values()
    assert {service.name for service in update.restarted_group.services} == restarted


def test_getting_a_layer_is_no_new_version():
    text = f'{NOTES}app = "a"\n{CACHE}'.replace('nodes = ["pi1"]', 'nodes = ["pi1"]\nkeep = "10 s"')
    plan = planned(text + LAYER, installed(text))[1].nodes[0]
    assert [change for change in plan.changes if change.version] == []
    assert "/etc/systemd/system/container-cache.service" in [step.path for step in plan.steps if isinstance(step, Write)]


@both_releases
def test_what_a_new_release_adds_to_a_unit_is_no_update(installed):
    text = NOTES.replace("notes:/data", "notes/inner:/data") + 'options = ["--ip=10.88.128.1"]\n'
    facts = installed(text)
    lines = facts.files[UNIT].content.decode().splitlines(keepends=True)
    earlier = "".join(line for line in lines if "nft" not in line).replace("/./", "/")
    earlier = re.sub(r" --no-healthcheck| --mac-address=\S+", "", earlier)
    unit = replace(facts.files[UNIT], digest="earlier", content=earlier.encode())
    facts = replace(facts, files={**facts.files, UNIT: unit})
    direct, held = split(text, facts)
    assert (held, [step.path for step in direct if isinstance(step, Write)]) == ({}, [UNIT])
    assert list(split(text, facts, "2")[1]) == list(split(text.replace("128.1", "128.2"), facts)[1]) == ["notes"]


def test_a_version_is_recorded_once():
    assert not any(change.version for change in planned(COPIED, installed(COPIED))[1].nodes[0].changes)
    direct, held = split(COPIED, of_release_3(COPIED))
    assert (held, [step.name for step in direct if isinstance(step, WriteStamp)]) == ({}, ["version-notes"])


def version_for(facts, image="1", conf=b"blue\n"):
    [node] = planned(COPIED, facts, image, conf)[1].nodes
    return next(change.version.new.stamp for change in node.changes if change.version)


def test_a_new_node_has_the_version_of_one_that_was_updated_and_one_that_was_off_has_not():
    first, second = version_for(BOOKWORM), version_for(installed(COPIED), conf=b"a new password\n")
    assert version_for(BOOKWORM, conf=b"a new password\n").digest == second.digest
    assert (first.number < second.number, first.digest in second.replaces, first.replaces) == (True, True, ())


@pytest.mark.parametrize(
    ("text", "older"), [(NOTES, ["notes (image)"]), (NOTES.replace('volumes = ["notes:/data"]', ""), [])]
)
def test_only_an_earlier_image_on_data_needs_more_than_yes(text, older):
    plan = planned(text, installed(text, installed(text), "2"), "1")[1]
    assert (plan.reverted_services, list_older_images_on_data(Survey({}, plan))) == (["notes (image)"], older)


def test_an_earlier_setting_needs_only_yes():
    edited = NOTES + 'environment = { COLOUR = "green" }\n'
    plan = planned(NOTES, installed(edited, installed(NOTES)))[1]
    assert (len(plan.reverted_services), list_older_images_on_data(Survey({}, plan))) == (1, [])


def read_version(facts):
    return Version.from_stamp_text(facts.stamps["version-notes"])


def rolled_back(facts, before):
    present = read_version(facts)
    version = replace(read_version(before), number=present.number + 1, earlier=(*present.parts, *present.earlier))
    return replace(before, stamps={**before.stamps, "version-notes": version.record_predecessors(present).to_stamp_text()})


def list_older_images(facts, image, other_node=BOOKWORM):
    plan = planned(NOTES, facts, image)[1]
    assert plan.reverted_services == ["notes (image)"]
    return list_older_images_on_data(Survey({"pi1": facts, "pi2": other_node}, plan))


def test_yes_is_enough_to_repeat_an_update_after_its_rollback():
    first = installed(NOTES)
    second = installed(NOTES, first, "2")
    back = rolled_back(second, first)
    assert list_older_images(back, "2") == []
    assert list_older_images(rolled_back(back, second), "1") == ["notes (image)"]


def test_yes_is_enough_for_a_node_that_has_missed_a_rollback():
    first = installed(NOTES)
    second = installed(NOTES, first, "2")
    assert list_older_images(second, "1", other_node=rolled_back(second, first)) == []
    assert list_older_images(second, "1", other_node=first) == ["notes (image)"], "the other one has missed the update"


def test_a_computer_with_an_earlier_image_is_told_so_also_if_it_brings_a_new_file():
    updated = installed(COPIED, installed(COPIED), "2")
    plan = planned(COPIED, updated, "1", b"green\n")[1]
    assert plan.reverted_services == ["notes (image)"]
    assert any("notes (image) reverts" in change.meaning for change in plan.nodes[0].changes)
    assert planned(COPIED, updated, "3", b"green\n")[1].reverted_services == []


def test_a_node_whose_device_is_unplugged_gets_the_update_too():
    text = f'{COPIED}devices = ["/dev/ttyUSB0"]\n'
    facts = installed(text, replace(BOOKWORM, devices=frozenset({"/dev/ttyUSB0"})))
    assert list(split(text, replace(facts, devices=frozenset()), "2")[1]) == ["notes"]


def test_no_label_decides_what_belongs_to_an_update():
    facts = installed(NOTES)
    cluster, plan = planned(NOTES.partition("files =")[0], facts, "2")
    [node] = plan.nodes
    unlabelled = replace(node, changes=tuple(replace(change, what="", reason="") for change in node.changes))
    [usual], [other] = (
        UpdatePlanner(cluster.services).plan([given], {"pi1": facts}).updates for given in (node, unlabelled)
    )
    assert Restore(CONF) in other.list_steps()
    assert other.list_steps() == usual.list_steps()


LONE = '[services.{}]\nimage = "notes:1"\naddress = "web"\n'
SUCCESSORS = {
    "nothing": "",
    "the same": NOTES,
    "another service": LONE.format("wiki"),
    "another app": LONE.format("wiki") + 'app = "wiki"\n',
    "both": NOTES + LONE.format("wiki"),
    "no container": '[services.plain]\nunit = "plain"\naddress = "web"\n',
}


@pytest.mark.parametrize("second", SUCCESSORS)
@pytest.mark.parametrize("first", SUCCESSORS)
def test_one_run_is_enough_whatever_replaces_an_updated_service(first, second):
    facts = installed(NOTES, installed(NOTES), "2")
    for text in (SUCCESSORS[first], SUCCESSORS[second]):
        facts = installed(text, facts, "3")
        steps = planned(text, facts, "3")[1].nodes[0].steps
        assert [step for step in steps if isinstance(step, WriteStamp | Write | Restore | LoadImage)] == []


def test_unchanged_services_have_the_digest_that_release_5_gave_them():
    text = f'{COPIED}ports = ["80"]\nenvironment = {{ A = "1" }}\noptions = ["--memory=1g"]\n{DATABASE}'
    assert '"digest": "0cf84c4179aa1ae6"' in installed(text).stamps["version-notes"]


def with_ports(*ports):
    return f"{NOTES}ports = {json.dumps(ports)}\n"


def report_ports(facts, tmp_path):
    """Return the ports that a node with these facts tells its peers."""
    folder = Path(tempfile.mkdtemp(dir=tmp_path))
    (folder / "key").touch()
    (folder / "version-notes").write_text(facts.stamps["version-notes"])
    return read_reported_version("notes", str(folder), folder / "key")[2]


@pytest.mark.parametrize(("before", "ports"), [(["8080:80", "53:53/udp"], (8080,)), ([], ())])
def test_a_node_reports_the_old_ports_until_the_trial_has_installed_the_new_ones(tmp_path, before, ports):
    facts = installed(with_ports(*before))
    direct, held = split(with_ports("9090:80"), facts)
    assert not [step for step in direct if isinstance(step, WriteStamp) and step.name == "version-notes"]
    assert report_ports(facts, tmp_path) == ports
    stamps = {"version-notes": held["notes"].make_version_stamp("pi1", "1").to_stamp_text()}
    assert report_ports(replace(facts, stamps=stamps), tmp_path) == (9090,)


def test_a_stamp_of_0_8_0_gets_its_ports_and_stays_the_same_version(tmp_path):
    facts = installed(text := with_ports("8080:80"))
    stamp = json.loads(facts.stamps["version-notes"])
    earlier = {name: value for name, value in stamp.items() if name != "ports"}
    old_facts = replace(facts, stamps=facts.stamps | {"version-notes": json.dumps(earlier)})
    assert report_ports(old_facts, tmp_path) is None
    direct, held = split(text, old_facts)
    assert not held
    assert [step for step in direct if step not in split(text, facts)[0]] == [WriteStamp("version-notes", json.dumps(stamp))]
    assert WriteStamp("version-notes", json.dumps(stamp)) not in split(text, facts)[0]
