"""How many copies of a volume there are, as its service's state says it."""

import pytest

from picluster.core.conditions import reasons
from picluster.core.conditions.volume_status import build_copy_reasons, describe_sending
from picluster.volumes.rules.progress import STEADY_NS, Progress

BOTH = ("pi1", "pi2")
ALONE = {"open": True, "current": ("pi1",), "copies_s": {}, "sending": {}}
SENDING = {"sent_bytes": 1_200_000_000, "percent": 42.6, "left_s": 130.0}


@pytest.mark.parametrize(
    ("nodes", "state", "told"),
    [
        (BOTH, {"open": False, "copied_s": 3}, ""),
        (BOTH, {**ALONE, "current": BOTH}, ""),
        (("pi1",), ALONE, ""),
        (BOTH, ALONE, "one copy of its data"),
        (
            BOTH,
            {**ALONE, "sending": {"pi2": SENDING}},
            "one copy of its data; pi2 gets one: 43 %, 1.2 GB so far, 2 min left",
        ),
        (BOTH, {"open": True, "current": ("pi2",), "done_percent": 7.4}, "one copy of its data; pi1 gets one: 7 %"),
        (BOTH, {"open": True, "current": ("pi2",), "done_percent": None}, "one copy of its data"),
    ],
)
def test_one_copy_is_told(nodes, state, told):
    assert reasons.describe_reasons(build_copy_reasons(nodes, state)) == told


def test_only_what_is_known_of_a_transfer_is_told():
    difference = Progress(total_bytes=0, began_ns=0, sent_bytes=48_000)
    assert (difference.percent, difference.estimate_remaining_s(STEADY_NS)) == (None, None)
    assert describe_sending({"sent_bytes": 48_000, "percent": None, "left_s": None}) == "48.0 kB so far"
    whole = Progress(total_bytes=4_000, began_ns=0, sent_bytes=1_000)
    assert (whole.percent, whole.estimate_remaining_s(STEADY_NS - 1), whole.estimate_remaining_s(STEADY_NS)) == (
        25.0,
        None,
        15.0,
    )
    assert Progress(1_000, 0, 1_001).percent == 99.0, "it is not confirmed yet"
