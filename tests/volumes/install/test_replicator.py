"""What nodes get for volumes that are copied."""

from dataclasses import replace

import pytest

from picluster.controller.plan.desired_state import build_fact_question
from picluster.controller.plan.node_planner import build_node_plan
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.units import ChangeUnit
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, NOW_S, a_file

COPIED = """
[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "10 s"
[services.diary]
unit = "diary.service"
address = "web"
volumes = ["diary"]
"""
CLUSTER = load(INVENTORY + COPIED, "home.toml")


def planned(node, cluster=CLUSTER, facts=BOOKWORM):
    plan = build_node_plan(cluster, cluster.node(node), replace(MATERIAL, volume_key=b"private"), facts, now_s=NOW_S)
    assert not plan.problem
    return plan


def steps(node, kind, cluster=CLUSTER):
    return [step for step in planned(node, cluster).steps if isinstance(step, kind)]


def test_the_service_opens_its_data_before_it_starts_and_closes_it_after():
    [drop_in] = [step for step in steps("pi1", Write) if step.path.endswith("diary.service.d/picluster.conf")]
    text = drop_in.content.decode()
    assert "ExecStartPre" not in text, "it would run after those of the unit"
    assert "ExecCondition=+/usr/local/libexec/picluster-runtime admit diary volume=diary " in text
    assert "ExecStopPost=+/usr/local/libexec/picluster-runtime release diary diary\n" in text
    assert any("btrfs-progs" in step.names for step in steps("pi1", InstallPackages))


def test_the_key_is_a_secret_and_every_voter_keeps_the_record():
    for node in ("pi1", "pi2", "nas"):
        [key] = [step for step in steps(node, Write) if step.path == "/etc/picluster/volumes.pem"]
        assert (key.mode, key.secret, key.content) == (0o600, True, b"private")
        assert any(step.name == "picluster-volumes.service" for step in steps(node, ChangeUnit))


def test_without_copied_volumes_there_is_no_replicator():
    plain = load(INVENTORY, "home.toml")
    assert not any("volumes" in step.path for step in steps("pi1", Write, plain))


def test_a_node_whose_kernel_cannot_mirror_gets_no_service_that_needs_it():
    mirrored = load(INVENTORY + COPIED.replace('"10 s"', '"every write"'), "home.toml")
    assert build_fact_question(mirrored, mirrored.node("pi1"), MATERIAL).modules == ("loop", "drbd")
    [space] = planned("pi1", mirrored).notes
    assert space.startswith("volumes reserve")
    [_, note] = planned("pi1", mirrored, replace(BOOKWORM, missing_modules=("drbd",))).notes
    assert note.startswith("cannot run diary: its kernel has no module drbd")


def with_size(megabytes):
    files = {**BOOKWORM.files, "/run/picluster-volumes/diary.size.note": a_file(str(megabytes))}
    sizes = {f"/var/lib/picluster-volumes/diary.{kind}": megabytes * 1_000_000 for kind in ("btrfs", "drbd")}
    return replace(BOOKWORM, files=files, sizes=sizes)


def test_a_volume_grows_to_the_size_in_the_inventory():
    larger = load(INVENTORY + COPIED.replace('keep = "10 s"', 'keep = "10 s"\nsize = "20 GB"'), "home.toml")
    assert "/run/picluster-volumes/diary.size.note" in build_fact_question(larger, larger.node("pi1"), MATERIAL).files
    [change] = [change for change in planned("pi1", larger, with_size(4_000)).changes if change.what == "volume diary"]
    assert change.reason == "grows from 4.0 GB to 20.0 GB"
    assert not any(change.what == "volume diary" for change in planned("pi1", larger, with_size(20_000)).changes)


@pytest.mark.parametrize("size", ['size = "20"', 'size = "1 MB"', 'size = "2 GB"\nsize_mb = 300'])
def test_a_wrong_size_is_refused(size):
    with pytest.raises(PiclusterError, match=r"not a volume size|given twice"):
        load(INVENTORY + COPIED.replace('keep = "10 s"', f'keep = "10 s"\n{size}'), "home.toml")


def test_a_size_too_small_to_grow_to_is_not_tried():
    small = load(INVENTORY + COPIED.replace('keep = "10 s"', 'keep = "10 s"\nsize_mb = 200'), "home.toml")
    plan = planned("pi1", small, with_size(150))
    assert not any(change.what == "volume diary" for change in plan.changes)
