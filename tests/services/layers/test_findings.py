"""Which files in a layer are data, when a start is over, and what everybody may read of it."""

import pytest

from picluster.core.conditions.notes import encode_reasons, parse_reasons
from picluster.core.conditions.reasons import Code
from picluster.core.model.service_notes import NOTE_BYTES
from picluster.services.layers.file_kinds import is_disposable
from picluster.services.layers.findings import Start, build_reason, estimate_start, is_data
from tests.support.tables import cases

START = Start(1_000, 1_100)


@cases(
    "path, modified_s, changed_s, expected",
    {
        "an upload": ("/app/uploads/a.jpg", 2_000, 2_000, True),
        "a file that was copied in with its old time": ("/app/theme.css", 5, 2_000, True),
        "what the start has written": ("/etc/nginx.conf", 1_050, 1_050, False),
        "what it has written before the clock was set": ("/etc/nginx.conf", 5, 5, False),
        "a database of the start": ("/app/notes.db", 1_050, 1_050, True),
        "a database of the image that got another owner": ("/app/geo.db", 5, 1_050, False),
        "a log": ("/app/debug.log", 2_000, 2_000, False),
        "a cache": ("/root/.cache/a", 2_000, 2_000, False),
        "a cache with a capital letter": ("/config/Cache/a", 2_000, 2_000, False),
        "a temporary file": ("/app/tmp/a", 2_000, 2_000, False),
        "a database among temporary files": ("/app/tmp/a.sqlite", 2_000, 2_000, True),
    },
)
def test_data_is_what_a_new_start_would_not_write_again(path, modified_s, changed_s, expected):
    assert is_data(path, modified_s, changed_s, START) is expected


@cases(
    "age_s, answering_s, ended_s",
    {
        "it answers at once": (100, 99, 961),
        "a slow Pi": (300, 20, 1_040),
        "it does not answer yet": (300, None, None),
        "it never answers": (700, None, 900),
        "its agent has restarted": (900, 5, 700),
        "its agent has not seen the restart": (100, 500, 960),
    },
)
def test_a_start_ends_a_minute_after_the_first_answer_and_within_ten_minutes(age_s, answering_s, ended_s):
    assert estimate_start(1_000, age_s, answering_s) == (ended_s and Start(1_000 - age_s, ended_s))


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [("/app/thumbs", True), ("/app/thumbs/a.jpg", True), ("/app/*.jpg", True), ("/", True), ("/app/thumb", False)],
)
def test_a_disposable_path_stands_for_all_below_it(pattern, expected):
    assert is_disposable("/app/thumbs/a.jpg", [pattern]) is expected


def test_the_report_has_the_size_and_the_largest_folders_but_no_file():
    sizes = {"/a/b/c/secret": 3_000_000, "/a/b/c/d/other": 5, "/top": 9, "/e/f": 1, "/g/h": 1}
    assert build_reason(Code.DATA_OUTSIDE, sizes).values == ("3.0 MB", "/a/b/c, /, 2 more")
    assert build_reason(Code.DATA_OUTSIDE, {}) is None


def test_no_name_that_a_container_chooses_spoils_the_note():
    sizes = {f"/{number}\x1b[2J\udcff{'𝄞' * 200}/{'long/' * 99}file": 1 for number in range(50)}
    reasons = tuple(build_reason(code, sizes) for code in (Code.DATA_OUTSIDE, Code.LAYER_SET_ASIDE))
    assert len(note := encode_reasons(*reasons)) < NOTE_BYTES
    assert parse_reasons(note) == reasons
    assert str(reasons[0]).isprintable()
