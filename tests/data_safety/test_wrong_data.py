"""The faults of 0.4.0 as stories, and a few seeds. `make data-safety` plays many, on both releases."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.data_safety import todays_verbs
from tests.data_safety.search import FAULTS_OF_0_4, fault_of, play, released_tree, search
from tests.support.tables import cases

pytestmark = pytest.mark.slow
END = ("follow_advice",)
COPIED = ("copied",)
STORIES = {
    "the holder's card is full": ("untrue ✓", COPIED, [("fill_card", 0), ("update", 0), ("die", 0)]),
    "a new card, and a night": ("empty data", ("plain",), [("back_up",), ("replace_node", 0), ("back_up",), ("recover",)]),
    "two apps with one image": ("foreign data", COPIED, [("swap", 0), ("up",)]),
    "the survivor had been off": (
        "more lost than promised",
        COPIED,
        [("switch", 1), ("back_up",), ("surge", 1), ("recover",)],
    ),
    "the owner has deleted files": (
        "a backup is passed over",
        COPIED,
        [("back_up",), ("delete_files", 0), ("back_up",), ("surge", 2), ("recover",)],
    ),
    "an older inventory": ("later data", COPIED, [("update", 0), ("older_inventory", 0), ("new_card", 2), ("recover",)]),
    "a disk outlives its card": ("a disk is passed over", ("disk",), [("back_up",), ("new_card", 0), ("recover",)]),
    "a folder goes to an SSD and back": ("empty folder", COPIED, [("move_files", 0), ("up",)] * 3),
    "a Pi dies during an edit": ("no way on", COPIED, [("rename_volume", 0), ("up_while_a_pi_dies", 4)]),
}
"""With the fault that 0.4.0 has in each."""


@cases("kinds, steps", {name: story[1:] for name, story in STORIES.items()})
def test_a_story_ends_with_its_app_running_on_the_right_data(kinds, steps):
    owner = play(kinds, [*steps, END], print)
    assert any(pi.running for pi in owner.home.pis.values())


def test_a_folder_goes_to_another_volume_and_back_without_a_refusal():
    owner = play(COPIED, [("move_files", 0), ("up",)] * 2)
    assert len(owner.history) == 4, owner.printed


def test_the_oracle_finds_each_fault_of_0_4_0_in_its_story(tmp_path):
    program = "import json, sys; from tests.data_safety.search import fault_of; "
    program += "print(json.dumps([getattr(fault_of(*story), 'kind', None) for story in json.load(sys.stdin)]))"
    stories = json.dumps([(kinds, [*steps, END]) for _, kinds, steps in STORIES.values()])
    done = subprocess.run(
        [sys.executable, "-B", "-c", program],
        cwd=released_tree(Path(tmp_path)),
        input=stories,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == [fault for fault, *_ in STORIES.values()]
    assert {fault for fault, *_ in STORIES.values()} >= FAULTS_OF_0_4


@cases(
    "kinds, steps",
    {
        "the owner's disk is not mounted at a rename": (("mounted",), [("mount_disk",), ("rename", 0), ("up",)]),
        "the survivor's disk has missed a write that its card has": (
            COPIED,
            [("move_files", 0), ("up",), ("plug_disk",), ("surge", 0), ("plug_disk",), ("recover",)],
        ),
        "the old disk returns after a restore": (
            ("mounted",),
            [("back_up",), ("restore", 0), ("replace_node", 0), ("recover",), ("mount_disk",)],
        ),
        "all cards are new, and the owner types up": (
            COPIED,
            [("back_up",), *(("new_card", pi) for pi in range(3)), ("up",)],
        ),
        "a Pi dies while an edit is undone": (COPIED, [("move_files", 0), ("up_while_a_pi_dies", 2)]),
        "a failed update is not installed": (COPIED, [("back_up",), ("update", 0), ("update", 0), ("surge", 2)]),
        "an edit of a service whose update has failed": (
            COPIED,
            [("update", 0), ("update", 0), ("rename_volume", 0), ("up_while_a_pi_dies", 5)],
        ),
        "a removed app returns to a new card": (
            ("plain",),
            [("back_up",), ("swap", 0), ("up",), ("new_card", 0), ("up",), ("older_inventory", 2), ("up",)],
        ),
        "the only card that knew the earlier image": (
            ("disk",),
            [("update", 0), ("new_card", 0), ("recover",), ("older_inventory", 0), ("up",)],
        ),
        "the cards are replaced one by one, while the app is down": (
            COPIED,
            [("back_up",), ("die", 1), ("switch", 2), ("new_card", 0), ("up",), ("new_card", 1), ("new_card", 2), ("up",)],
        ),
        "a removed app returns with a new image": (COPIED, [("swap", 0), ("up",), ("older_inventory", 0), ("update", 0)]),
        "too few voters have the record": (("disk",), [("new_card", 0), ("up_while_a_pi_dies", 0)]),
        "the majority dies between an edit and its first start": (
            COPIED,
            [("back_up",), ("rename_volume", 0), ("up_while_a_pi_dies", 7), ("die", 1), ("recover",)],
        ),
        "a rename brings a failed image": (COPIED, [("update", 0), ("update", 0), ("rename_service", 0), ("up",)]),
        "an old line about a rename": (
            COPIED,
            [("swap", 0), ("up",), ("rename_volume", 0), ("up",), ("older_inventory", 0), ("up",)],
        ),
        "an earlier image under a new name": (
            COPIED,
            [("update", 0), ("rename", 0), ("update", 0), ("newest_inventory",), ("rename", 0), ("up",)],
        ),
        "a run for one node forgets no failed update": (
            ("plain",),
            [("back_up",), ("update", 0), ("update", 0), ("up_on", 1), ("replace_node", 0), ("recover",)],
        ),
        "a service that awaits its data is renamed": (
            COPIED,
            [
                ("update", 0),
                ("older_inventory", 1),
                ("back_up",),
                ("surge", 2),
                ("new_card", 2),
                ("recover",),
                ("rename_service", 0),
                ("up",),
            ],
        ),
        "the backup has a volume that the inventory lacks": (
            COPIED * 2,
            [("move_files", 0), ("next_tag", 1), ("next_tag", 1), ("up",), ("back_up",), ("surge", 2), ("surge", 0)],
        ),
        "only one node has got a removal": (COPIED, [("swap", 0), ("up_on", 0), ("older_inventory", 1), ("up",)]),
        "a restore has failed on a volume that was begun for it": (
            COPIED,
            [("surge", 1), ("recover",), ("update", 1), ("back_up",), ("older_inventory", 1), ("new_card", 1), ("recover",)],
        ),
        "the disk has a volume that the inventory lacks": (
            ("disk",),
            [("move_files", 0), ("up",), ("surge", 0), ("move_files", 0), ("new_card", 0), ("up",)],
        ),
        "two new cards are set up, and the last voter with the record dies": (
            COPIED,
            [("new_card", 0), ("new_card", 1), ("up_while_a_pi_dies", 1), ("recover",)],
        ),
        "a new card is full": (COPIED, [("new_card", 0), ("fill_card", 0), ("new_card", 1), ("recover",)]),
        "a disk is mounted over the restored folder": (
            ("mounted",),
            [("back_up",), ("rename_volume", 1), ("replace_node", 0), ("recover",), ("update", 1)],
        ),
        "only a lost card had the version that wrote the data": (
            COPIED,
            [("update", 1), ("update", 1), ("rename_service", 0), ("up_on", 0), ("replace_node", 0)],
        ),
        "the only voter's record is lost, and one replica is left": (
            COPIED * 2,
            [("surge", 2), ("recover", 2), ("new_card", 1), ("up",), ("new_card", 2)],
        ),
        "a backup after a rollback": (COPIED, [("update", 0), ("rollback", 0), ("back_up",), ("surge", 1), ("die", 1)]),
    },
)
def test_a_story_that_the_search_has_found(kinds, steps):
    assert fault_of(kinds, [*steps, END]) is None


@cases(
    "steps",
    {
        "it is still off": [("new_card", 1), ("new_card", 2), ("up",), ("switch", 0)],
        "it is on again": [("new_card", 1), ("new_card", 2), ("switch", 0), ("up",)],
        "one run for each card": [("new_card", 1), ("new_card", 2), ("switch", 0), ("up_on", 1), ("up_on", 2)],
        "one card after the other": [("switch", 2), ("new_card", 1), ("switch", 0), ("up",), ("new_card", 2), ("up",)],
    },
)
def test_a_pi_that_was_off_does_not_pass_over_a_backup_when_the_others_get_new_cards(steps):
    owner = play(COPIED, [("switch", 0), ("back_up",), *steps, END], print)
    assert any(pi.running for pi in owner.home.pis.values())


@pytest.mark.parametrize("cut", range(8))
@pytest.mark.parametrize("kind", ["plain", "mounted"])
@pytest.mark.parametrize("after", [[("new_card", 0), ("recover",)], [("new_card", 0), ("up",)], [("replace_node", 0)]])
def test_an_app_whose_first_up_was_interrupted_does_not_start_empty_on_a_new_card(after, kind, cut):
    play((kind,), [("swap", 0), ("cut_up", cut), ("back_up",), *after, END], print)


@pytest.mark.parametrize("moment", [3, 5, 7])
@pytest.mark.parametrize("after", [[("replace_node", 2)], [("new_card", 2), ("up_on", 2)], [("new_card", 2), ("up",)]])
def test_an_app_does_not_start_empty_when_the_last_pi_that_knew_its_data_is_replaced(after, moment):
    new_cards = [("new_card", 1), ("new_card", 0), ("up_while_a_pi_dies", moment)]
    play(("mounted", "copied"), [("back_up",), *new_cards, *after, END], print)


@cases(
    "kinds, steps",
    {
        "a failed update": (COPIED, [("update", 0), ("update", 0)]),
        "a failed update without replicas": (("plain",), [("update", 0), ("update", 0)]),
        "a rollback": (COPIED, [("update", 0), ("rollback", 0)]),
        "a rename after a rollback": (COPIED, [("update", 0), ("rollback", 0), ("next_tag", 0), ("rename", 0), ("up",)]),
        "a removed app": (("plain",), [("swap", 0), ("up",)]),
        "the other replica is off": (COPIED, [("switch", 1)]),
    },
)
def test_only_the_lines_about_a_pis_own_data_name_its_only_copy(kinds, steps, monkeypatch):
    assert fault_of(kinds, [*steps, ("replace_node", 0), END]) is None
    monkeypatch.setattr(todays_verbs, "describe_other_losses", lambda *_: [])
    assert fault_of(kinds, [*steps, ("replace_node", 0)]).kind == "unnamed only copy"


@pytest.mark.parametrize("first", [0, 12])
def test_random_stories_have_no_fault(first):
    assert [
        f"seed {seed}: {fault}, {kinds}, {steps}" for seed, fault, kinds, steps in search(range(first, first + 12))
    ] == []


@pytest.mark.parametrize("cut", [2, 4, 6])
@pytest.mark.parametrize("loss", [("die", 1), ("replace_node", 1), ("surge", 0)])
@pytest.mark.parametrize(("kind", "new_card"), [("copied", 2), ("plain", 2), ("disk", 0), ("disk", 2)])
def test_recover_ends_an_edit_that_was_interrupted_on_a_new_card(kind, new_card, loss, cut):
    play((kind,), [("back_up",), ("new_card", new_card), ("move_files", 0), ("cut_up", cut), loss, END], print)
