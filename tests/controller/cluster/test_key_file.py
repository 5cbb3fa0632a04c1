"""The key file while the key is being changed: the file itself says how far it is."""

from __future__ import annotations

import pytest

from picluster.controller.cluster.key_file import (
    COMMENT_BY_STEP,
    STEPS,
    RotationStage,
    apply_rotation_step,
    read_rotation_stage,
)
from picluster.errors import InventoryError, PiclusterError, ProvisionError
from picluster.failover.wire import Keyring

OLD, NEW = "1" * 64, "2" * 64


def test_each_step_leaves_a_file_that_says_how_far_it_is() -> None:
    text = Keyring.fresh()
    [old] = Keyring.parse(text).keys
    stages = [read_rotation_stage(text)]
    for step in STEPS:
        before = Keyring.parse(text)
        text = apply_rotation_step(step, before, "home.key")
        after = Keyring.parse(text)
        # Nodes get it one after the other: whoever has it and whoever has not must believe each other.
        assert before.keys[0] in after.keys
        assert after.keys[0] in before.keys
        stages.append(read_rotation_stage(text))
    assert stages == [RotationStage.ONE, RotationStage.ADDED, RotationStage.SWAPPED, RotationStage.ONE]
    assert old not in Keyring.parse(text).keys


@pytest.mark.parametrize(
    ("step", "keys", "fix"), [("swap", (OLD,), "add"), ("drop", (OLD,), "add"), ("add", (OLD, NEW), "swap")]
)
def test_a_step_out_of_turn_is_refused(step: str, keys: tuple[str, ...], fix: str) -> None:
    ring = Keyring(tuple(map(bytes.fromhex, keys)))
    with pytest.raises(PiclusterError, match=f"^home.key .*--rotate {fix}"):
        apply_rotation_step(step, ring, "home.key")


def test_two_keys_without_a_remark_are_nobody_s_guess() -> None:
    with pytest.raises(ProvisionError, match="no comment says which is new") as caught:
        read_rotation_stage(f"{OLD}\n{NEW}\n", "cluster.key")
    assert all(remark in str(caught.value) for remark in COMMENT_BY_STEP.values())
    assert OLD not in str(caught.value)
    with pytest.raises(InventoryError):
        read_rotation_stage("secret")
