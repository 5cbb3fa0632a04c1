"""The keys that change something: what is asked, and which command comes of which answer."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import pytest

from picluster.core.model.snapshot import ClusterSnapshot
from picluster.dashboard.actions import ClusterActions, CommandArguments
from picluster.dashboard.navigation import row_key
from tests.dashboard.example import HEALTHY, HOUSE, SERVICES, STANDBY


class Work:
    """A command that the test lets speak and end."""

    def __init__(self, words: CommandArguments) -> None:
        self.words = words
        self.lines: list[str] = []
        self.code: int | None = None
        self.question = ""
        self.is_secret = True
        self.answers: list[str] = []

    def answer(self, text: str) -> None:
        self.answers.append(text)
        self.question = ""

    def output_lines(self) -> Sequence[str]:
        return self.lines


class Scene:
    def __init__(self, snapshot: ClusterSnapshot = HEALTHY) -> None:
        self.snapshot, self.now_s = snapshot, 0.0
        self.begun: list[Work] = []
        self._actions = ClusterActions(self.begin, lambda: self.now_s)

    @property
    def actions(self):
        """As they are after the turn that the dashboard gives them before each drawing."""
        self._actions.turn()
        return self._actions

    def begin(self, words: CommandArguments) -> Work:
        self.begun.append(Work(words))
        return self.begun[-1]

    def press(self, chosen: str, *keys: str) -> str:
        for key in keys:
            self.actions.press(key, self.snapshot, chosen)
        return self.actions.prompt


@pytest.mark.parametrize(
    ("snapshot", "chosen", "keys", "words"),
    [
        (HEALTHY, "pi3", "sy", "standby pi3"),
        (STANDBY, "pi1", "sy", "active pi1"),
        (HEALTHY, "pi1", "my", "move web --to pi1"),
        (HEALTHY, "pi2", "my", "move web --to pi2"),
        (HEALTHY, "nas", "iy", "identify nas"),
    ],
)
def test_each_key_is_a_command_that_has_to_be_agreed_to(
    snapshot: ClusterSnapshot, chosen: str, keys: str, words: str
) -> None:
    scene = Scene(snapshot)
    question = scene.press(chosen, keys[0])
    assert question.startswith(("move", chosen))
    assert question.strip().endswith("y/n")
    assert scene.actions.asking
    assert not scene.begun
    assert scene.press(chosen, keys[1]) == f"picluster {words} …"
    assert [" ".join(work.words) for work in scene.begun] == [words]


def test_the_log_is_shown_without_a_question() -> None:
    scene = Scene()
    assert scene.press("pi2", "l") == "picluster logs pi2 …"
    assert scene.begun[0].words == ("logs", "pi2")


@pytest.mark.parametrize(
    ("snapshot", "row", "keys", "words"),
    [
        (HOUSE, "photos", "l", "services logs photos"),
        (HOUSE, "photos", "ry", "services restart photos"),
        (SERVICES, "photos", "ry", "services start photos"),
        (HOUSE, "pihole", "m2", "move dns --to pi2"),
        (SERVICES, "home", "my", "move web --to pi1"),
        (HEALTHY, "dns", "my", "move dns --to pi4"),
    ],
)
def test_keys_of_a_service(snapshot: ClusterSnapshot, row: str, keys: str, words: str) -> None:
    scene = Scene(snapshot)
    scene.press(row_key(row), *keys)
    assert [" ".join(work.words) for work in scene.begun] == [words]


def test_a_move_names_all_that_moves_and_says_why_it_cannot() -> None:
    assert "move photos and home to pi1?" in Scene(SERVICES).press(row_key("home"), "m")
    assert "pi4 cannot run names: no answer" in Scene(SERVICES).press(row_key("names"), "m")
    assert "which service?" in Scene(SERVICES).press("pi1", "r")
    assert "which node?" in Scene(SERVICES).press(row_key("home"), "s")


def test_any_other_answer_does_nothing() -> None:
    for key in ("n", "escape", "enter", "s", "q"):
        scene = Scene()
        assert scene.press("pi3", "s", key) == "nothing was done"
        assert not scene.begun
        assert not scene.actions.asking


def test_of_several_addresses_one_is_chosen() -> None:
    dns = replace(HEALTHY.addresses[1], candidates=("pi1", "pi2"))
    scene = Scene(replace(HEALTHY, addresses=(HEALTHY.addresses[0], dns)))
    assert "1 web  2 dns" in scene.press("pi1", "m")
    scene.press("pi1", "2")
    assert scene.begun[0].words == ("move", "dns", "--to", "pi1")


def test_a_drill_needs_the_name_typed() -> None:
    scene = Scene()
    assert "Type its name" in scene.press("pi3", "d")
    assert scene.press("pi3", *"pi4", "backspace").endswith("to start: pi")
    scene.press("pi3", "3", "enter")
    assert scene.begun[0].words == ("drill", "--address", "web", "--yes")
    for keys in (("enter",), (*"pi2", "enter"), (*"pi3", "escape")):
        scene = Scene()
        assert scene.press("pi3", "d", *keys) == "nothing was done"
        assert not scene.begun


def test_what_makes_no_sense_is_said_at_once() -> None:
    scene = Scene()
    assert "Select one with the arrow keys" in scene.press("", "s")
    assert "pi1 has no address: choose pi2 or pi3" in scene.press("pi1", "d")
    assert "no address can move to nas" in scene.press("nas", "m")
    assert not scene.actions.asking
    scene.now_s = 60.0
    assert scene.actions.prompt == ""


def test_a_short_answer_is_a_remark_and_a_long_one_a_report() -> None:
    scene = Scene()
    scene.press("pi3", "s", "y")
    assert "is still running" not in scene.actions.prompt
    assert scene.press("pi3", "i").endswith("…"), "one after the other"
    scene.begun[0].lines, scene.begun[0].code = ["on standby"], 0
    assert scene.actions.prompt == "on standby"
    assert scene.actions.report == ()
    scene.press("pi3", "d", *"pi3", "enter")
    scene.begun[1].lines = ["web is held by pi3", "0.0 s  pi3 is told to reboot"]
    assert len(scene.actions.report) == 2
    scene.begun[1].code = 0
    assert len(scene.actions.report) == 2
    scene.press("pi3", "escape")
    assert scene.actions.report == ()


def test_what_a_command_asks_is_asked_here_and_a_password_only_once() -> None:
    scene = Scene()
    scene.press("pi3", "s", "y")
    first = scene.begun[0]
    first.question = "Password of pi on pi3: "
    assert scene.actions.asking
    assert scene.press("pi3", *"rasp", "space", "x", "backspace") == "Password of pi on pi3: *****"
    scene.press("pi3", *"pi", "enter")
    assert first.answers == ["rasp pi"]
    assert not scene.actions.asking
    first.question, first.is_secret = "Is it pi3? [y/N] ", False
    assert scene.press("pi3", "y") == "Is it pi3? [y/N] y"
    scene.press("pi3", "enter")
    assert first.answers == ["rasp pi", "y"]
    first.code = 0
    scene.press("pi2", "i", "y")
    second = scene.begun[1]
    second.question = "Password of pi on pi2: "
    assert scene.actions.prompt == "picluster identify pi2 …"
    assert second.answers == ["rasp pi"]
    second.question = "That was refused. Password of pi on pi2: "
    assert scene.actions.prompt == second.question
    scene.press("pi2", "escape")
    assert second.answers == ["rasp pi", ""]
