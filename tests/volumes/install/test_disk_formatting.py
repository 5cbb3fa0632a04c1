"""What `up` would do with the disks of volumes, and what it leaves to users."""

from dataclasses import replace

import pytest

from picluster.controller.plan.node_planner import build_node_plan
from picluster.inventory import load
from picluster.provision.facts import DiskFact
from picluster.provision.node_context import list_planned_services
from picluster.provision.remote.steps.disks import FormatDisk
from picluster.provision.remote.steps.files import MakeDirectory
from picluster.volumes.install.disk_formatting import list_unconfirmed_disks
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, NOW_S

TEXT = f"""{INVENTORY}
[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "10 s"
disks = {{ pi1 = "S5" }}
[services.diary]
unit = "diary.service"
address = "web"
volumes = ["diary"]
"""
CLUSTER = load(TEXT, "home.toml")
EMPTY = DiskFact("S5", "Samsung T7, 1.0 TB")
PHOTOS = replace(EMPTY, content="ext4 “photos”, 1.0 TB, 320 GB used")
OTHER = DiskFact("X1", "SanDisk, 64 GB")


def planned(*disks, node="pi1", erasable=()):
    material = replace(MATERIAL, volume_key=b"private", erasable=frozenset(erasable))
    return build_node_plan(CLUSTER, CLUSTER.node(node), material, replace(BOOKWORM, disks=disks), now_s=NOW_S)


def formatted(plan):
    return [step for step in plan.steps if isinstance(step, FormatDisk)]


def asked(*disks, erasable=()):
    services = list_planned_services(CLUSTER, CLUSTER.node("pi1"))
    return list_unconfirmed_disks(services, "pi1", replace(BOOKWORM, disks=disks), frozenset(erasable))


def test_an_empty_disk_is_formatted_after_the_usual_question():
    plan = planned(OTHER, EMPTY)
    assert formatted(plan) == [FormatDisk("S5", "")]
    [change] = [change for change in plan.changes if change.what == "disk S5"]
    assert "Samsung T7, 1.0 TB, with nothing on it" in change.reason
    assert asked(EMPTY) == ()


def test_a_disk_with_content_waits_until_its_serial_number_is_typed():
    plan = planned(PHOTOS)
    assert not formatted(plan)
    assert not [step for step in plan.steps if isinstance(step, MakeDirectory) and step.path == "/srv/diary"]
    [note] = [note for note in plan.notes if "diary" in note]
    assert PHOTOS.content in note
    assert "picluster up --erase pi1=S5" in note
    assert asked(PHOTOS) == (PHOTOS,)
    assert asked(PHOTOS, erasable=[("pi1", "S5")]) == ()

    agreed = planned(PHOTOS, erasable=[("pi1", "S5")])
    assert formatted(agreed) == [FormatDisk("S5", PHOTOS.content)]
    [change] = [change for change in agreed.changes if change.what == "disk S5"]
    assert change.meaning == f"everything on it will be erased: {PHOTOS.content}"


@pytest.mark.parametrize(
    ("disks", "says"),
    [
        ([OTHER], "no disk with the serial number S5. Its disks: X1 (SanDisk, 64 GB)"),
        ([], "Its disks: none"),
        ([EMPTY, EMPTY], "2 of its disks have the serial number S5"),
        ([replace(PHOTOS, refusal="it is mounted at /mnt")], "will not be formatted: it is mounted at /mnt"),
    ],
)
def test_a_disk_that_cannot_be_formatted_is_named(disks, says):
    plan = planned(*disks, erasable=[("pi1", "S5")])
    assert not formatted(plan)
    assert says in " ".join(plan.notes)
    assert asked(*disks) == ()


def test_a_disk_that_is_ready_stays_as_it_is():
    mounted = replace(PHOTOS, ready=True, refusal="it is mounted at /var/lib/picluster-volumes/diary")
    assert not formatted(planned(mounted))
    assert not planned(mounted).notes
    assert asked(mounted) == ()


def test_the_other_node_has_its_copy_on_the_card():
    assert not formatted(planned(node="pi2"))
    [note] = planned(node="pi2").notes
    assert note.startswith("volumes reserve 300 MB (diary) on its card")


def test_consent_for_one_node_does_not_erase_the_disk_of_another():
    assert not formatted(planned(PHOTOS, erasable=[("pi2", "S5")]))
    assert asked(PHOTOS, erasable=[("pi2", "S5")]) == (PHOTOS,)
