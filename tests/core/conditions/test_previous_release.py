"""The notes of 0.9.0. `tests/agent/cases/test_previous_release.py` has its agents read and write them."""

import pytest

from picluster.core.conditions.previous_release import format_node_note, parse_node_note
from picluster.core.conditions.reasons import Code, make_reason

LOSSY = make_reason(Code.LINK_LOSSY, 20)
UNFOUND = make_reason(Code.NO_BROADCASTS, "a", "b")
ON_WIFI = make_reason(Code.ON_WIFI, "wlan0", "eth0")


@pytest.mark.parametrize("length", [1, 30, 99, 300])
def test_no_free_text_pushes_a_code_out_of_the_note(length):
    note = format_node_note((make_reason(Code.CANNOT_HOLD, "web, dns", "ä" * length), LOSSY, UNFOUND, ON_WIFI), 100)
    unable, *others = parse_node_note(note)
    assert len(note.encode()) <= 100
    assert (unable.code, unable.value(), others) == (Code.CANNOT_HOLD, "web, dns", [LOSSY, UNFOUND])


def test_what_fits_is_sent_whole():
    reasons = (make_reason(Code.OTHER, "eth0 has no link"), ON_WIFI)
    assert parse_node_note(format_node_note(reasons, 100)) == reasons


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
