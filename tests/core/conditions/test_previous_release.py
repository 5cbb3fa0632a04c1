"""The notes of 0.10.0. `tests/agent/cases/test_previous_release.py` has its agents write them."""

import pytest

from picluster.core.conditions.previous_release import parse_node_note
from picluster.core.conditions.reasons import Code, make_reason

LOSSY = make_reason(Code.LINK_LOSSY, 20)
UNFOUND = make_reason(Code.NO_BROADCASTS, "a", "b")
ON_WIFI = make_reason(Code.ON_WIFI, "wlan0", "eth0")


def test_each_sentence_of_a_note_is_a_reason():
    note = "no link; its link loses about 20 % of its packets; a at b does not answer broadcasts; "
    note += "is on Wi-Fi (wlan0) instead of Ethernet (eth0)"
    assert parse_node_note(note) == (make_reason(Code.OTHER, "no link"), LOSSY, UNFOUND, ON_WIFI)


@pytest.mark.parametrize(
    ("note", "reason"),
    [
        ("cannot hold web, dns", make_reason(Code.CANNOT_HOLD, "web, dns", "?")),
        ("cannot hold web: pihole: failed", make_reason(Code.CANNOT_HOLD, "web", "pihole: failed")),
        ("its link loses ab", make_reason(Code.LINK_LOSSY, "?")),
        ("is on Wi-Fi", make_reason(Code.ON_WIFI, "?", "?")),
        ("is on Wi-Fi (wlan0) instead", make_reason(Code.ON_WIFI, "wlan0", "?")),
    ],
)
def test_a_note_that_was_cut_off_keeps_its_code(note, reason):
    assert parse_node_note(note) == (reason,)
