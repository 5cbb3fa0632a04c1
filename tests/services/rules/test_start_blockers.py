"""A start that picluster refuses or delays is no failure, and its cause is shown (docs/reference/service-rules.md)."""

import pytest

from picluster.core.conditions.reasons import Code, Reason, encode_reasons, make_reason
from picluster.core.model.volume_notes import format_opening_note
from picluster.services.rules.start_blockers import Obstacles

NOW_NS = 1_000 * 10**9
FULL, REFUSED = Reason(Code.CARD_FULL), make_reason(Code.VOLUME_REFUSED, "no majority")
ELSEWHERE = make_reason(Code.DATA_ELSEWHERE, "pi2")


def ago(time_s):
    return NOW_NS - round(time_s * 1e9)


def refusal(ago_s, cause="no majority"):
    return format_opening_note(ago(ago_s), cause, refused=True)


@pytest.mark.parametrize(
    ("lack", "note", "start_note", "options", "cause"),
    [
        (None, "", "", {}, None),
        (None, "torn", "torn", {}, None),
        (None, format_opening_note(ago(5), "no majority"), "", {}, None),
        (None, refusal(44.9), "", {}, REFUSED),
        (None, refusal(45), "", {}, None),
        (None, refusal(900), "", {"is_retried": False}, REFUSED),
        (FULL, refusal(1), "", {}, FULL),
        (None, "", refusal(44.9, "restore-unfinished\n"), {}, Reason(Code.RESTORE_UNFINISHED)),
        (None, "", refusal(45, "restore-unfinished\n"), {}, None),
    ],
)
def test_why_it_cannot_run(lack, note, start_note, options, cause):
    obstacles = Obstacles()
    obstacles.update(NOW_NS, lack, [note], start_note, **options)
    assert obstacles.cause == cause


@pytest.mark.parametrize(("refused_ago_s", "cause"), [(11, None), (10, None), (9, REFUSED)])
def test_a_refusal_ends_with_the_lack_that_explains_it(refused_ago_s, cause):
    obstacles = Obstacles()
    obstacles.update(ago(10), FULL, [])
    obstacles.update(NOW_NS, None, [refusal(refused_ago_s)])
    assert obstacles.cause == cause


@pytest.mark.parametrize(
    ("notes", "delay", "is_waiting"),
    [
        ([], None, False),
        ([format_opening_note(ago(0.9))], None, False),
        ([format_opening_note(ago(1))], None, True),
        ([format_opening_note(ago(0)), format_opening_note(ago(5), encode_reasons(ELSEWHERE))], ELSEWHERE, True),
        ([refusal(5)], None, True),
    ],
)
def test_what_a_start_waits_for(notes, delay, is_waiting):
    obstacles = Obstacles()
    obstacles.update(NOW_NS, None, notes)
    assert (obstacles.delay, obstacles.is_waiting) == (delay, is_waiting)
