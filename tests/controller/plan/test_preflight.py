"""What cannot be done, and what to do about it; and what is no obstacle."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from picluster.provision.facts import AgentFact, Facts, FileFact
from tests.provision.example_nodes import BOOKWORM, CLUSTER, NOW_S, TRIXIE, a_file, apply_steps, plan

KEY = "/etc/picluster/cluster.key"
SERIAL = replace(CLUSTER, nodes=tuple(replace(one, serial="10000000abcdef01") for one in CLUSTER.nodes))


@pytest.mark.parametrize(
    ("different", "told"),
    [
        ({"system": "fedora"}, "it runs fedora. Install Raspberry Pi OS, Debian or Ubuntu"),
        ({"system": ""}, "an unknown system"),
        ({"read_only": True}, "its root file system is read-only. Check dmesg"),
        ({"free_bytes": 3_000_000}, "its disk is too full: 3 MB are free, but up to 72 MB are needed"),
        ({"agent": AgentFact("1", "pi1", "office", 3, "")}, "it belongs to the cluster office"),
        ({"agent": AgentFact("1", "pi2", "home", 3, "")}, "it runs as pi2, not as pi1"),
        ({"agent": AgentFact("1", "pi1", "home", 4, "")}, "its inventory is at epoch 4, but this one is at epoch 3"),
    ],
)
def test_an_obstacle_says_what_to_do(different: dict[str, Any], told: str) -> None:
    found = plan("pi1", replace(BOOKWORM, **different))
    assert told in found.problem
    assert ". " in found.problem or ": " in found.problem
    assert found.changes == ()


def test_the_card_of_another_board() -> None:
    assert plan("pi1", BOOKWORM, inventory=SERIAL).problem == ""
    assert plan("pi1", replace(BOOKWORM, serial="0010000000ABCDEF01"), inventory=SERIAL).problem == ""
    other = plan("pi1", replace(BOOKWORM, serial="10000000deadbeef"), inventory=SERIAL)
    assert "has the serial number 10000000deadbeef, but the inventory lists 10000000abcdef01" in other.problem
    assert plan("pi1", replace(BOOKWORM, serial=""), inventory=SERIAL).problem == "", (
        "a PC may have none; the agent does not mind"
    )


def test_a_file_that_cannot_be_edited_is_an_obstacle() -> None:
    facts = replace(TRIXIE, files={**TRIXIE.files, "/home/pi/.ssh/authorized_keys": FileFact("ab", 0o600, "pi:pi")})
    assert "/home/pi/.ssh/authorized_keys is not a text file" in plan("pi1", facts).problem


def test_a_full_disk_is_none_where_nothing_is_to_be_done() -> None:
    rebooted = {"/sys/fs/cgroup/cgroup.controllers": a_file("memory\n")}
    after = apply_steps(TRIXIE, plan("pi1", TRIXIE).steps)
    found = plan("pi1", replace(after, files={**after.files, **rebooted}, free_bytes=0))
    assert (found.problem, found.changes) == ("", ())


def test_what_can_be_repaired_or_waited_for_is_no_obstacle() -> None:
    found = plan("pi1", replace(TRIXIE, packages_broken=True, package_lock="unattended-upgrades (1234)"))
    assert found.problem == ""
    assert any("unattended-upgrades (1234) is installing" in note for note in found.notes)
    assert plan("pi1", replace(TRIXIE, clock_s=0.0, synchronised=False)).problem == ""


@pytest.mark.parametrize(
    ("different", "told"),
    [
        ({"clock_s": NOW_S + 7_200}, "but this machine's clock is 2 hours behind; correct it"),
        ({"cloud_init": "running"}, "cloud-init is still running"),
        ({"cloud_init": "error"}, "cloud-init failed and will not retry"),
        ({"reboot_required": True}, "needs a reboot"),
    ],
)
def test_notes(different: dict[str, Any], told: str) -> None:
    facts: Facts = replace(TRIXIE, **different)
    assert [note for note in plan("pi1", facts).notes if told in note]
    assert plan("pi1", TRIXIE).notes == ()


def test_a_key_that_is_not_ours_is_told_before_it_is_replaced() -> None:
    """Whoever has an old copy of the secrets would bring the old key back."""
    after = replace(apply_steps(TRIXIE, plan("pi1", TRIXIE).steps), agent=AgentFact("1", "pi1", "home", 3, ""))
    assert not [note for note in plan("pi1", after).notes if "key" in note]
    newer = replace(after, files={**after.files, KEY: replace(after.files[KEY], digest="other")})
    [note] = [note for note in plan("pi1", newer).notes if "key" in note]
    assert "Check for a newer copy of the secrets" in note
    assert plan("pi1", replace(newer, agent=None)).notes == (), "where nobody lives by it there is nothing to say"
