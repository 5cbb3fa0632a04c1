"""A file that the card has lost is told from one that `up` has removed, and the right services hear of it."""

import pytest

from picluster.controller.plan.desired_state import SSH_DROP_IN
from picluster.core.conditions.reasons import parse_reasons
from picluster.core.model.service_notes import DAMAGE_NOTE, NOTE_BYTES, note_path
from picluster.provision.facts import FactsQuery
from picluster.provision.remote.apply import execute_steps
from picluster.provision.remote.facts import collect_facts
from picluster.provision.remote.steps.files import Remove, Restore, Write
from picluster.services.card.remote.repair import DiscardDamage
from picluster.services.card.system.verification import verify_files
from tests.machines.cards.damage import DAMAGES, fill_with_zeros, lose
from tests.provision.remote.stage import OWN, Pretended

UNIT = "/etc/systemd/system/container-wiki.service"
KEY = "/etc/picluster/cluster.key"


@pytest.fixture
def node(tmp_path):
    return Pretended(tmp_path)


def apply(node, *steps):
    execute_steps(node.work(), steps)


def write(path, content=b"text"):
    return Write(path, content, 0o644, OWN)


def verify(node, pause=str):
    verify_files(node.node(), pause)
    return sorted(collect_facts(node.node(), FactsQuery()).damaged)


def read_note(node):
    return [reason.values for reason in parse_reasons(node.node().read_text(note_path(DAMAGE_NOTE))[:NOTE_BYTES])]


@pytest.mark.slow
@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_files_are_reported_until_they_are_written_again(node, damage):
    apply(node, write(UNIT), write(KEY), write("/etc/picluster/empty", b""))
    node.at("/var/lib/picluster/images").mkdir()
    node.at("/var/lib/picluster/images/wiki").symlink_to(node.root)
    assert verify(node) == []
    for path in (UNIT, KEY):
        damage(node.at(path))
    assert verify(node) == [KEY, UNIT]
    assert read_note(node) == [(KEY,), (UNIT, "wiki")]
    apply(node, DiscardDamage(), write(KEY))
    assert (verify(node), read_note(node)) == ([], []), "a file that is no longer wanted is forgotten"
    damage(node.at(KEY))
    assert verify(node) == [KEY]


@pytest.mark.parametrize("step", [Remove(KEY), Restore(KEY), write(KEY, b"")])
def test_what_up_has_removed_or_emptied_is_no_damage(node, step):
    apply(node, write(KEY))
    apply(node, step)
    assert verify(node) == []


def test_files_that_the_owner_or_other_programs_may_change_are_left_out(node):
    node.put("/etc/systemd/system/own.service", "before")
    apply(node, write("/etc/systemd/system/own.service"), write("/etc/mosquitto/conf.d/home.conf"), write(KEY))
    lose(node.at("/etc/systemd/system/own.service"))
    lose(node.at("/etc/mosquitto/conf.d/home.conf"))
    node.at(KEY).write_text("edited")
    assert verify(node) == []


@pytest.mark.slow
@pytest.mark.parametrize("path", [SSH_DROP_IN, "/etc/sysctl.d/90-picluster-card.conf", "/etc/sudoers.d/020_picluster"])
@pytest.mark.parametrize("change", [*DAMAGES, lambda file: file.unlink() or file.symlink_to("/dev/null")])
def test_a_setting_that_the_owner_has_switched_off_is_drift(node, path, change):
    apply(node, write(path))
    change(node.at(path))
    assert verify(node) == ([path] if change is fill_with_zeros else [])


def test_a_file_that_is_being_replaced_is_no_damage(node):
    apply(node, write(KEY))
    lose(node.at(KEY))
    assert verify(node, lambda _seconds: node.put(KEY, "new")) == []


def test_the_note_on_many_files_can_be_read(node):
    paths = [f"/etc/picluster/file-{number}" for number in range(100)]
    apply(node, *map(write, paths))
    for path in paths:
        lose(node.at(path))
    assert len(verify(node)) == len(paths)
    assert read_note(node) == [("more than one file",)]
