"""A disk with content is erased for a volume only after its serial number was given, whatever `--yes` says."""

from dataclasses import replace
from pathlib import Path

import pytest

from picluster.cli.command_line import parse_line
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.volumes.commands import disk_erasure
from picluster.volumes.commands.disk_erasure import DiskErasureConsent
from tests.provision.example_nodes import BOOKWORM
from tests.volumes.install.test_disk_formatting import CLUSTER, EMPTY, PHOTOS, TEXT

FACTS = {"pi1": replace(BOOKWORM, disks=(PHOTOS,))}
TWINS = load(TEXT.replace('pi1 = "S5"', 'pi1 = "S5", pi2 = "S5"'), "home.toml")
BOTH = {"pi1": replace(BOOKWORM, disks=(replace(PHOTOS, content="ext4 “scratch”"),)), "pi2": FACTS["pi1"]}


def erasure(*words, yes=False):
    return DiskErasureConsent(Path("home.toml"), parse_line("up", words)[1].erase, yes=yes)


@pytest.mark.parametrize(("answer", "agreed"), [("S5", {("pi1", "S5")}), ("y", set()), ("", set())])
def test_only_the_serial_number_counts_and_is_asked_for_once(monkeypatch, answer, agreed):
    questions = []
    monkeypatch.setattr(disk_erasure, "ask_at_terminal", lambda question, secret: questions.append(question) or answer)  # noqa: ARG005
    asking = erasure()
    assert asking.ask(CLUSTER, FACTS) == bool(agreed)
    assert asking.list_confirmed_disks(CLUSTER) == agreed
    assert not asking.ask(CLUSTER, FACTS)
    [question] = questions
    assert f"The disk S5 of pi1 (Samsung T7, 1.0 TB) contains {PHOTOS.content}." in question


@pytest.mark.parametrize("yes", [True, False])
def test_yes_is_not_enough_and_without_a_terminal_nothing_is_agreed(yes):
    with pytest.raises(PiclusterError, match=r"To erase it: picluster up home\.toml --erase pi1=S5"):
        erasure(yes=yes).ask(CLUSTER, FACTS)


def test_a_serial_number_on_the_command_line_is():
    named = erasure("--erase", "S5", yes=True)
    assert not named.ask(CLUSTER, FACTS)
    assert named.list_confirmed_disks(CLUSTER) == {("pi1", "S5")}


def test_an_empty_disk_needs_no_more_than_the_usual_question():
    assert not erasure(yes=True).ask(CLUSTER, {"pi1": replace(BOOKWORM, disks=(EMPTY,))})


def test_disks_that_share_a_serial_number_are_asked_for_one_by_one(monkeypatch):
    monkeypatch.setattr(disk_erasure, "ask_at_terminal", lambda question, **_: "S5" if "scratch" in question else "")
    asking = erasure()
    assert asking.ask(TWINS, BOTH)
    assert asking.list_confirmed_disks(TWINS) == {("pi1", "S5")}


def test_a_shared_serial_number_on_the_command_line_needs_its_node():
    with pytest.raises(PiclusterError, match=r"ambiguous.*--erase pi1=S5"):
        erasure("--erase", "S5", yes=True).ask(TWINS, {"pi2": BOTH["pi2"]})
    with pytest.raises(PiclusterError, match=r"photos.*--erase pi2=S5"):
        erasure("--erase", "pi1=S5", yes=True).ask(TWINS, BOTH)
    assert not erasure("--erase", "pi1=S5", "--erase", "pi2=S5", yes=True).ask(TWINS, BOTH)
