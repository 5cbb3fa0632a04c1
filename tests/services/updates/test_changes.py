"""Which changes of a plan wait for an update's trial."""

import hashlib
import re
from dataclasses import replace

from picluster.controller.plan.node_plan import plan_for
from picluster.inventory import load
from picluster.provision.facts import FileFact, UnitFact
from picluster.provision.node_context import NodeImage, Source
from picluster.provision.steps import Blob, LoadImage, RefreshUnit, Restore, Stamp, Write
from picluster.services.commands.rollback import left_out
from picluster.services.containers.install import image_marker
from picluster.services.updates.changes import groups_of, hold_back, notes_of
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, NOW_S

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


def planned(text, facts, version="1"):
    cluster = load(INVENTORY + text, "home.toml")
    image = NodeImage("docker.io/library/notes:1", version * 64, b"{}", version * 64, (Blob(b"layer"),))
    material = replace(MATERIAL, images={image.reference: image}, service_files={"conf": Source(b"blue\n", 0o644)})
    plan = plan_for(cluster, cluster.node("pi1"), material, facts, now_s=NOW_S)
    return groups_of(cluster.services), [change for change in plan.changes if change.part == "services"]


def installed(text):
    """The facts after its first `up`."""
    steps = [step for change in planned(text, BOOKWORM)[1] for step in change.steps]
    files = {
        step.path: FileFact(hashlib.sha256(step.content).hexdigest(), step.mode, step.owner, step.content)
        for step in steps
        if isinstance(step, Write)
    }
    files |= {
        image_marker(one.service): FileFact("1" * 64, 0o600, "root:root") for one in steps if isinstance(one, LoadImage)
    }
    stamps = {step.name: step.value for step in steps if isinstance(step, Stamp)}
    units = {step.name: UnitFact("loaded", "static", "active") for step in steps if isinstance(step, RefreshUnit)}
    return replace(BOOKWORM, files={**BOOKWORM.files, **files}, stamps=stamps, units={**BOOKWORM.units, **units})


def split(text, facts, version="1"):
    direct, held = hold_back(*planned(text, facts, version), facts)
    return [step for change in direct for step in change.steps], held


def test_a_new_service_is_no_update():
    assert split(NOTES, BOOKWORM)[1] == {}


def test_a_new_image_is_brought_at_once_and_nothing_else_touches_the_service():
    direct, held = split(NOTES, installed(NOTES), "2")
    assert [step.service for step in direct if isinstance(step, LoadImage)] == ["notes.next"]
    assert not [step for step in direct if isinstance(step, Write | RefreshUnit)]
    assert [step.path for step in held["notes"].steps if isinstance(step, Write)] == [UNIT]


def test_a_file_that_leaves_the_inventory_stays_until_the_trial():
    direct, held = split(NOTES.partition("files =")[0], installed(NOTES))
    assert Restore(CONF) in held["notes"].steps
    assert Restore(CONF) not in direct


def test_services_that_share_a_volume_are_one_update():
    text = f'{NOTES}after = ["database"]\n{DATABASE}'
    [group] = planned(text, BOOKWORM)[0]
    assert [service.name for service in group.services] == ["database", "notes"]
    assert {name: one.changed for name, one in split(text, installed(text), "2")[1].items()} == {
        "database": ("database", "notes")
    }


COPIED = NOTES.replace('nodes = ["pi1"]', 'nodes = ["pi1", "pi2"]\nkeep = "10 s"')


def test_a_volume_that_is_copied_from_now_on_is_no_update():
    assert split(COPIED, installed(NOTES), "2")[1] == {}


def test_the_drop_in_of_an_earlier_release_does_not_prevent_the_trial():
    facts, path = installed(COPIED), "/etc/systemd/system/container-notes.service.d/picluster.conf"
    earlier = re.sub(rb"\w+=(?=.* open )", b"ExecStartPre= ", facts.files[path].content)
    assert earlier != facts.files[path].content
    files = {**facts.files, path: replace(facts.files[path], digest="earlier", content=earlier)}
    assert list(split(COPIED, replace(facts, files=files), "2")[1]) == ["notes"]


OWN_DATABASE = '[volumes.rows]\nnodes = ["pi1"]\n' + DATABASE.replace("notes:/data", "rows:/data")


def noted(text):
    changed = text.replace('files = { "/etc/notes.conf"', 'files = { "/etc/other.conf"')
    return list(notes_of(*planned(changed, installed(text)), installed(text)))


def test_a_database_at_the_same_address_goes_back_with_its_app():
    text = f'{NOTES}after = ["database"]\n{OWN_DATABASE}'
    [group] = planned(text, BOOKWORM)[0]
    assert ([service.name for service in group.services], group.outside) == (["database", "notes"], ())
    assert noted(text) == ["the update of notes also restarts database, so that all of their data can go back if it fails"]
    assert left_out(group, [service.unit for service in group.services], ()) == []
    assert "the data of database is not put back" in left_out(group, ["container-notes.service"], ())[0]
    assert len(planned(NOTES + OWN_DATABASE, BOOKWORM)[0]) == 2


def test_the_parts_of_an_app_are_one_update():
    assert len(planned(f'{NOTES}app = "a"\n{OWN_DATABASE}app = "a"\n', BOOKWORM)[0]) == 1


def test_a_database_that_does_not_move_with_the_app_is_named_before_the_update():
    text = f'{NOTES}after = ["database"]\n{OWN_DATABASE}run = "everywhere"\n'
    assert ["database, which does not move with it, is not put back" in note for note in noted(text)] == [True]


def test_a_setting_of_an_app_restarts_one_container_and_an_image_all():
    text = f'{NOTES}app = "a"\n{DATABASE}app = "a"\n'
    [group], facts = planned(text, BOOKWORM)[0], installed(text)
    assert group.narrowed(split(text, facts, "2")[1].values()) == group
    part = group.narrowed(split(text.replace("/etc/notes.conf", "/etc/other.conf"), facts)[1].values())
    assert (part.name, [service.name for service in part.services], part.volumes) == ("database", ["notes"], ())
    assert noted(text) == ["if the update of notes fails, the data of database, which keeps running, is not put back"]


def test_what_a_new_release_adds_to_a_unit_is_no_update():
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
