"""A landing fits into its 25 minutes whatever has changed, and every story gets its turn."""

import re
from random import Random

import pytest

from tests.tiers import ROOT, budget
from tests.tiers.landing import left_out_lines
from tests.tiers.records import STAGE, read_durations
from tests.tiers.stories import COVERED, FIXED, MACHINES, ON_MACHINES, file_of, folders_of
from tests.zoo.apps import APPS

DURATIONS = read_durations()
STORIES = [name for name in DURATIONS if name not in budget.STAGES and not name.startswith(STAGE)]
BACKUP, SITES, JOBS, SERVICES = (
    f"{MACHINES}services/test_{name}.py::test" for name in ("backup", "sites", "spread", "services")
)
CARDS = "tests/cards/test_writing.py"


def test_the_fixed_part_leaves_room_for_a_new_story():
    fixed = [story for story in STORIES if story.startswith(FIXED)]
    assert budget.cost_s([*fixed, f"{MACHINES}test_new.py::test"], DURATIONS) <= budget.room_s(DURATIONS)


@pytest.mark.parametrize("seed", range(5))
def test_the_recorded_sum_is_within_25_minutes(seed):
    changes = {file_of(story): 1 for story in Random(seed).sample(STORIES, 20 * seed)}
    chosen = budget.choose(budget.queue(STORIES, changes, seed), DURATIONS, budget.room_s(DURATIONS))
    assert 20 * 60 < sum(DURATIONS[stage] for stage in budget.STAGES) + budget.cost_s(chosen, DURATIONS) < 23 * 60


def test_every_recorded_story_exists_and_every_fixed_one_is_recorded():
    for story in STORIES:
        file, _, name = story.partition("::")
        text = (ROOT / file).read_text(encoding="utf-8") if (ROOT / file).exists() else ""
        is_generated = file.endswith("test_zoo.py") and name.removeprefix("test_").replace("_", "-") in APPS
        assert is_generated or (f"def {name}(" if name else "def test") in text, f"rename or remove {story} in .ci/durations"
    assert [start for start in FIXED if not any(story.startswith(start) for story in STORIES)] == []


def test_every_file_of_machine_tests_says_what_it_covers():
    files = [file for file in (ROOT / MACHINES).glob("*/test_*.py") if file.parent.name != "support"]
    assert set(COVERED) == {f"{file.parent.name}/{file.stem}" for file in files}
    chosen = [*(f"{MACHINES}{name}.py" for name in COVERED), *(story for story in STORIES if not story.startswith(FIXED))]
    folders = {folder for story in chosen for folder in folders_of(story)}
    assert [folder for folder in folders if not (ROOT / folder).is_dir()] == []


def test_no_machine_test_lies_where_neither_tier_looks_for_it():
    files = [
        file.relative_to(ROOT).as_posix() for top in ("tests", "benchmarks") for file in ROOT.glob(f"{top}/**/test_*.py")
    ]
    marks = re.compile(r"mark\.(machine|rare|emulated)\b|^@(machines|fresh|founded|services)\(", re.MULTILINE)
    elsewhere = [file for file in files if not file.startswith((*ON_MACHINES, "tests/tiers/"))]
    assert [file for file in elsewhere if marks.search((ROOT / file).read_text(encoding="utf-8"))] == []


def test_every_package_has_a_story():
    covered = {folder.split("/")[1] for story in STORIES for folder in folders_of(story)}
    assert {init.parent.name for init in ROOT.glob("picluster/*/__init__.py")} <= covered


@pytest.mark.parametrize(
    ("changes", "first"),
    [
        ({"picluster/sites/worker.py": 1}, [SITES]),
        ({"picluster/cards/system/downloads.py": 1}, [CARDS]),
        ({"picluster/sites/worker.py": 5, "picluster/jobs/a.py": 3, "picluster/jobs/b.py": 3}, [JOBS, SITES]),
        ({"picluster/sites/worker.py": 900, file_of(BACKUP): 1}, [BACKUP, SITES]),
    ],
)
def test_what_a_change_touches_comes_first(changes, first):
    for seed in range(10):
        assert budget.queue([BACKUP, SITES, JOBS, CARDS], changes, seed)[: len(first)] == first


def test_the_seed_alone_says_whose_turn_it_is():
    stories = [BACKUP, SITES, JOBS, CARDS]
    assert {budget.queue(stories, {}, seed)[0] for seed in range(30)} == set(stories)
    assert budget.queue(stories, {}, 1) == budget.queue(stories[::-1], {"README.md": 3}, 1)


@pytest.mark.parametrize(
    ("room_s", "chosen"),
    [(-5, []), (59, []), (60, [CARDS]), (80, [SITES, CARDS]), (150, [BACKUP]), (300, [BACKUP, JOBS, SITES, CARDS])],
)
def test_fixed_stories_always_run_and_others_if_they_fit(room_s, chosen):
    durations = {SERVICES: 100, BACKUP: 200, SITES: 40, CARDS: 30}
    assert budget.choose([BACKUP, JOBS, SITES, CARDS, SERVICES], durations, room_s) == [SERVICES, *chosen]


def test_a_slow_machine_ends_at_the_same_time():
    assert 900 + 1.5 * budget.room_left_s(900, planned_s=600) == 600 + budget.room_left_s(600, planned_s=600) < 25 * 60


def test_a_new_machine_ends_at_the_same_time():
    assert 900 + budget.room_left_s(900, planned_s=600, filling_s=300) == 600 + budget.room_left_s(600, planned_s=600)


def test_all_that_is_left_out_is_named():
    stories = ["a.py::one", "a.py::two", "b.py::one", "b.py::two", "c.py", "d.py"]
    assert left_out_lines(stories, ["a.py::one", "d.py"]) == ["  a.py::two", "  b.py (2)", "  c.py"]
