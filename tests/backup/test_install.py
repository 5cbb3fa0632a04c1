"""What nodes get for backups: the ones that have data, and the one that keeps the backups."""

from dataclasses import replace

from picluster.controller.plan.node_planner import build_node_plan
from picluster.inventory import load
from picluster.provision.node_context import BackupMaterial
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.remote.steps.files import MakeDirectory, Remove, Write
from picluster.provision.remote.steps.system import Run
from picluster.provision.remote.steps.units import ChangeUnit
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, NOW_S, a_file

DATA = """
[volumes.diary]
nodes = ["pi1"]
[services.diary]
unit = "diary.service"
address = "web"
volumes = ["diary"]
"""
TO_PI2 = load(f'{INVENTORY}{DATA}[backup]\nto = "pi2"\nat = "04:15"\n', "home.toml")
MADE = BackupMaterial(
    b"word\n", b"private", "ssh-ed25519 AAAA backups", b"", b"x" * 70_000, lambda node: f"{node} ssh-ed25519 BBBB\n"
)


def steps(node, kind, cluster=TO_PI2, facts=BOOKWORM):
    plan = build_node_plan(cluster, cluster.node(node), replace(MATERIAL, backup=MADE), facts, now_s=NOW_S)
    assert not plan.problem
    return [step for step in plan.steps if isinstance(step, kind)]


def written(node, cluster=TO_PI2):
    return {step.path: step for step in steps(node, Write, cluster)}


def test_the_backups_of_the_last_app_can_be_listed_after_its_removal():
    password = "/etc/picluster/backup/password"
    facts = replace(BOOKWORM, files={**BOOKWORM.files, password: a_file("word")})
    for backup, is_removed in (('[backup]\nto = "pi2"', False), ('[backup]\nto = ""', True)):
        removed = [step.path for step in steps("pi1", Remove, load(INVENTORY + backup, "home.toml"), facts)]
        assert (password in removed) is is_removed


def test_a_node_with_data_gets_restic_and_a_timer():
    files = written("pi1")
    assert "OnCalendar=*-*-* 04:15:00\n" in files["/etc/systemd/system/picluster-backup.timer"].content.decode()
    assert "/etc/systemd/system/picluster-backup.service" in files
    assert files["/etc/picluster/backup/known_hosts"].content == b"pi2 ssh-ed25519 BBBB\n"
    for name in ("password", "key", "environment", "cluster.enc", "cluster.enc.1"):
        file = files[f"/etc/picluster/backup/{name}"]
        assert (file.mode, file.secret) == (0o600, True)
    assert any("restic" in step.names for step in steps("pi1", InstallPackages))
    assert any(step.name == "picluster-backup.timer" and step.enabled for step in steps("pi1", ChangeUnit))
    assert "/var/lib/picluster-backup/.ssh/authorized_keys" not in files


def test_the_other_node_gets_an_account_that_can_only_store_files():
    files = written("pi2")
    keys = files["/var/lib/picluster-backup/.ssh/authorized_keys"]
    assert keys.content == b'restrict,command="internal-sftp" ssh-ed25519 AAAA backups\n'
    assert (keys.owner, keys.mode) == ("root:root", 0o644)
    owners = {step.path: (step.owner, step.mode) for step in steps("pi2", MakeDirectory)}
    assert owners["/var/lib/picluster-backup"] == ("root:root", 0o755)
    assert owners["/var/lib/picluster-backup/repository"] == ("picluster-backup:picluster-backup", 0o700)
    assert any("/etc/sysusers.d/picluster-backup.conf" in step.words for step in steps("pi2", Run))
    assert "/etc/picluster/backup/password" not in files
    assert not any("restic" in step.names for step in steps("pi2", InstallPackages))


def test_without_a_place_for_backups_there_is_nothing():
    plain = load(INVENTORY + DATA, "home.toml")
    assert not [path for path in written("pi1", plain) if "backup" in path]


def test_when_backups_end_the_key_and_the_timer_are_removed_and_the_data_stays():
    plain = load(INVENTORY + DATA, "home.toml")
    paths = ("/var/lib/picluster-backup/.ssh/authorized_keys", "/etc/systemd/system/picluster-backup.timer")
    there = replace(BOOKWORM, files={**BOOKWORM.files, **dict.fromkeys(paths, a_file(""))})
    assert [step.path for step in steps("pi1", Remove, plain, there) if "backup" in step.path] == list(paths)
