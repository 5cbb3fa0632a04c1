"""The message about a container that has got a fresh layer."""

import pytest

from picluster.core.conditions.reasons import Code, encode_reasons, make_reason
from tests.notifications.rules.house import House

pytestmark = pytest.mark.slow


def test_each_layer_is_told_once_with_the_command_that_restores_it():
    house = House()
    for layer_id in ("0a0a0a0a", "", "0a0a0a0a", "1b1b1b1b", ""):
        reason = make_reason(Code.FRESH_LAYER, "it kept exiting with them", layer_id)
        house.pis["pi2"].note = encode_reasons(reason if layer_id else None)
        house.run(60)
    assert [message.text.rpartition(": ")[2].rstrip(".") for _, _, message in house.received] == [
        "picluster services kept --restore 0a0a0a0a",
        "picluster services kept --restore 1b1b1b1b",
    ]
