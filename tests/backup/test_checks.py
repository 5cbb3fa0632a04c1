"""What `picluster doctor` says about backups."""

import json
from dataclasses import replace

import pytest

from picluster.backup.checks import check_backups
from picluster.backup.versions import Record
from picluster.core.model.backup import BACKUP_RECORDS_PATH
from picluster.core.model.serialization import to_plain
from picluster.core.vitals import Rating
from picluster.inventory import load
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from tests.provision.example_nodes import BOOKWORM, INVENTORY, a_file

DATA = """
[volumes.home]
nodes = ["pi1"]
[services.home]
unit = "home.service"
address = "web"
volumes = ["home"]
"""
NOW_S, DAY_S = 2e9, 86_400.0


def told(record=None, backup='[backup]\nto = "pi2"\nalso = "/mnt/usb"\n'):
    """The findings, with what two nodes noted: the second one nothing."""
    files = {} if record is None else {BACKUP_RECORDS_PATH: a_file(json.dumps({"home": to_plain(record)}))}
    facts = replace(BOOKWORM, clock_s=NOW_S, files=files)
    nodes = [ExaminedNode("pi1", facts), ExaminedNode("pi2", replace(facts, files={}))]
    found = check_backups(Evidence(nodes, load(INVENTORY + DATA + backup, "home.toml")))
    return [(one.verdict, f"{one.seen}. {one.fix}", one.command) for one in found]


@pytest.mark.parametrize(
    ("record", "verdict", "says", "command"),
    [
        (None, Rating.WARNING, "no backup yet", "picluster backup home"),
        (Record(NOW_S - 5 * DAY_S), Rating.WARNING, "is 5 d old", "picluster backup home"),
        (Record(NOW_S - 9 * DAY_S, NOW_S, "pi2 is full"), Rating.WARNING, "failed: pi2 is full", "picluster backup home"),
        (Record(NOW_S - 7_200), Rating.GOOD, "2 h ago, rehearsed never", "picluster rehearse home"),
        (Record(NOW_S - 7_200, rehearsed_s=NOW_S - 12 * DAY_S, rehearsed_well=True), Rating.GOOD, "rehearsed 12 d ago", ""),
        (Record(NOW_S, rehearsed_s=NOW_S, rehearsal="it ended"), Rating.WARNING, "it ended", "picluster rehearse home"),
    ],
)
def test_each_state_of_a_backup(record, verdict, says, command):
    [(found, words, fix)] = told(record)
    assert (found, fix) == (verdict, command)
    assert says in words


def test_without_a_section_there_is_a_hint():
    [(verdict, words, _)] = told(backup="")
    assert verdict is Rating.GOOD
    assert "the data of home is not backed up" in words


def test_a_backup_beside_the_data_is_none():
    assert any("If that card fails" in words for _, words, _ in told(backup='[backup]\nto = "pi1"\n'))


def test_damage_and_marks_are_told():
    noted = {"home": to_plain(Record(NOW_S, doubts=("incomplete",))), "@pi2": {"damage": "pi2 is damaged. Repair it"}}
    facts = replace(BOOKWORM, clock_s=NOW_S, files={BACKUP_RECORDS_PATH: a_file(json.dumps(noted))})
    found = check_backups(
        Evidence([ExaminedNode("pi1", facts)], load(f'{INVENTORY}{DATA}[backup]\nto = "pi2"\n', "home.toml"))
    )
    warnings = [finding.seen for finding in found if finding.verdict is Rating.WARNING]
    assert warnings == ["the backups at pi2 failed their check", "the last backup of home is marked: incomplete"]


def test_it_says_when_every_copy_is_in_the_same_pis():
    assert "every backup is on these Pis" in told(backup='[backup]\nto = "pi2"\n')[0][1]
