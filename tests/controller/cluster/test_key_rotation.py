"""Another key for all, and at no moment two agents that do not believe each other."""

from __future__ import annotations

import pytest

from picluster.controller.cluster.commands.cluster_key import KeyFile, KeyRotation
from picluster.controller.cluster.config_push import ConfigPusher
from picluster.controller.cluster.key_file import COMMENT_BY_STEP, RotationStage, read_rotation_stage
from picluster.errors import ProvisionError
from picluster.inventory import load
from tests.controller.agents import KEY, KEY_FILE, Agents, written

TEXT = written("pi1", "pi2", "pi3")
OLD, NEW = "1" * 64, "2" * 64
FILES = {"add": [OLD, NEW], "swap": [NEW, OLD], "drop": [NEW]}


def file_after(step: str) -> bytes:
    return "\n".join([COMMENT_BY_STEP.get(step, ""), *FILES[step], ""]).encode()


class Prompts:
    """The controller's key file, and agents of which each has to believe what any other seals with."""

    def __init__(self, *away: str) -> None:
        self.key = KEY
        self.agents = Agents(TEXT, away=away)
        self.agents.after = self.look
        self.told: list[str] = []
        self.cut: dict[str, str] = {}
        """At which step, before which action, the connection to pi2 is lost; once."""

    def look(self) -> None:
        rings = [one.keyring for one in self.agents.machines.values() if one.inventory is not None]
        for speaker in rings:
            for listener in rings:
                assert speaker is not None
                assert listener is not None
                assert speaker.keys[0] in listener.keys, "a gap"

    def take(self, step: str) -> None:
        self.key = file_after(step)
        self.agents.machines["pi2"].cut_before = self.cut.pop(step, "")

    def run(self) -> bool:
        with self.agents.pool() as pool:
            dispatch = ConfigPusher(pool, "me@here", self.agents.pause, patience_s=0.0)
            inventory = load(TEXT, "home.toml")
            return KeyRotation(inventory, TEXT.encode(), KeyFile(lambda: self.key, self.take), dispatch).run(
                self.told.append
            )

    def keys(self) -> set[tuple[bytes, ...]]:
        return {one.keyring.keys for one in self.agents.machines.values() if one.keyring is not None}


def test_all_three_steps_reach_everybody_before_the_next() -> None:
    prompts = Prompts()
    assert prompts.run()
    assert prompts.keys() == {(bytes.fromhex(NEW),)}
    assert prompts.told == [
        "all nodes accept the new key",
        "all nodes use the new key",
        "no node accepts the old key any more",
    ]
    assert all(one.files[KEY_FILE] == prompts.key for one in prompts.agents.machines.values())
    assert all("ChangeUnit restarted" not in one.done for one in prompts.agents.machines.values())


def test_where_one_is_not_reached_nothing_is_begun() -> None:
    prompts = Prompts("pi2")
    with pytest.raises(ProvisionError, match="pi2: no answer on port 22"):
        prompts.run()
    assert prompts.key == KEY
    assert prompts.told == []


@pytest.mark.slow
@pytest.mark.parametrize("cut_before", ["WriteStamp", "Write", "ChangeUnit"])
@pytest.mark.parametrize("at", ["add", "swap", "drop"])
def test_a_change_that_was_cut_goes_on_where_it_was(at: str, cut_before: str) -> None:
    prompts = Prompts()
    prompts.cut = {at: cut_before}
    with pytest.raises(ProvisionError, match="pi2: the connection was lost"):
        prompts.run()
    assert len(prompts.keys()) == 2
    begun_again = prompts.run()
    assert prompts.keys() == {(bytes.fromhex(NEW),)}
    assert begun_again == (at != "drop"), "the last step is completed, and no other key is begun"


def test_an_agent_that_does_not_take_the_key_stops_the_others_from_using_it() -> None:
    prompts = Prompts()
    prompts.agents.machines["pi3"].deaf = True
    with pytest.raises(ProvisionError, match="pi3: its agent is running with different files"):
        prompts.run()
    assert prompts.keys() == {(bytes.fromhex(OLD),), (bytes.fromhex(OLD), bytes.fromhex(NEW))}
    assert read_rotation_stage(prompts.key.decode()) is RotationStage.ADDED


def test_a_node_that_was_never_set_up_would_be_left_out() -> None:
    prompts = Prompts()
    prompts.agents.fresh("pi1")
    with pytest.raises(ProvisionError, match="pi1: no agent is installed"):
        prompts.run()
