"""The table stays within 80 columns, and both forms say what failed."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.cli.command_line import parse_line
from picluster.lab.client_log import ANSWERED, Outage, pack_record
from picluster.lab.cluster_files import Stack
from picluster.lab.demo import report as demo_report
from picluster.lab.demo.script import SCENES, SceneResult, judge_scene
from picluster.lab.sample_service import Runs
from tests.lab.test_client_log import MS, PI1, PI2, PI3, ledger_of

CUT, RETURN = SCENES[:2]
HEADINGS = tuple(title for _, title in demo_report.COLUMNS)
TOOK_OVER = Outage("pi10", "pi9", 143.2, 141, 1_000, over=True)


def test_a_result_is_a_row_of_at_most_80_columns_below_its_heading() -> None:
    result = judge_scene(CUT, "partition: pi10 is cut off", "pi10", TOOK_OVER, 0.0)
    row = demo_report.format_row(result)
    assert row == "partition: pi10 is cut off  pi10   pi9       143 ms   141            0 ms"
    assert row.index("143") == demo_report.HEADING.index("outage")
    assert len(demo_report.HEADING) <= 80


def test_every_column_holds_the_longest_that_a_stack_of_ten_can_say() -> None:
    slow = Outage("pi10", "", 9_999.0, 9_999, 9_999, over=False)
    for scene in SCENES:
        title = scene.title.format(holder="pi10", other="pi10", runner="pi10")
        row = demo_report.format_row(judge_scene(scene, title, "pi10", slow, 0.0)).splitlines()[0]
        for cell, heading in zip((title, "pi10", "nobody", "9,999 ms", "9,999"), HEADINGS, strict=True):
            begin = demo_report.HEADING.index(heading)
            assert row[begin:].startswith(f"{cell} ")
            assert begin == 0 or row[begin - 1] == " "


def test_a_foreign_machine_does_not_stick_to_the_next_cell() -> None:
    ghost = Outage("pi1", "a foreign machine", 3.0, 2, 1_000, over=True)
    assert "pi1    a foreign machine 3 ms" in demo_report.format_row(judge_scene(CUT, "cut", "pi1", ghost, 0.0))


def test_a_remark_stands_below_its_row_within_80_columns() -> None:
    again = Outage("pi1", "pi1", 1_123.0, 1_122, 1_140, over=True)
    result = replace(judge_scene(RETURN, "freeze", "pi1", again, 0.0), remark="it is so, " * 12 + "and therefore differs")
    row, *remark = demo_report.format_row(result).splitlines()
    assert "itself" in row
    assert remark[0].startswith("  it is so,")
    assert remark[-1].endswith("and therefore differs")
    assert all(len(line) <= 80 for line in remark)


def test_two_answering_nodes_are_a_failure_in_every_scene() -> None:
    result = judge_scene(RETURN, "return", "pi9", Outage("pi9", "pi9", 0.0, 0, 1_000, over=True), 3.0)
    assert result.failure == "two nodes answered for 3 ms"
    assert demo_report.format_row(result).endswith("FAILED: two nodes answered for 3 ms")
    assert demo_report.summarize_results([result]).startswith("FAILED")


def test_nobody_taking_over_is_a_failure_only_where_somebody_has_to() -> None:
    stayed = Outage("pi1", "pi1", 0.0, 0, 1_000, over=True)
    assert judge_scene(CUT, "cut", "pi1", stayed, 0.0).failure == "nobody took over"
    assert judge_scene(RETURN, "return", "pi1", stayed, 0.0).failure == ""
    silence = Outage("pi1", "", 6_000.0, 6_000, 6_000, over=False)
    assert judge_scene(CUT, "cut", "pi1", silence, 0.0).failure == "nobody took over"
    assert judge_scene(RETURN, "return", "pi1", silence, 0.0).failure == "nobody answers"


def test_programs_get_every_figure_and_the_reasons() -> None:
    results = [judge_scene(CUT, "cut", "pi10", TOOK_OVER, 0.0), SceneResult("freeze", "freeze", skipped="no kernel")]
    read = json.loads(demo_report.format_json("loopback", "as requested", Stack(3), 1.234, results))
    assert (read["ok"], read["failures"], read["started_s"]) == (True, [], 1.23)
    cut, freeze = read["scenes"]
    assert (cut["held"], cut["took_over"], cut["outage_ms"], cut["lost"]) == ("pi10", "pi9", 143.2, 141)
    assert (freeze["skipped"], freeze["held"]) == ("no kernel", None)
    failed = json.loads(
        demo_report.format_json("loopback", "as requested", Stack(3), 0.0, [], "they did not find each other")
    )
    assert (failed["ok"], failed["failures"]) == (False, ["they did not find each other"])


def test_the_summary_has_each_outage_of_the_session_once_and_whole() -> None:
    client = ledger_of((PI2, 50), (PI1, 950), (None, 141), (PI2, 900), (None, 70_000), (PI3, 500), (None, 3), (PI3, 500))
    runs = Runs()
    for node, at_ms in (("pi2", 2_000), ("pi3", 72_000)):
        runs.record_line(node, 1, at_ms * MS)
    assert demo_report.summarize_session(client, runs, 500 * MS, 73_044 * MS).splitlines()[1:] == [
        "  pi1 → pi2: no answer for 142 ms, 141 requests lost",
        "  pi2 → pi3: no answer for 70 s, 70,000 requests lost",
        "✓ No two Pis ever answered at once.",
        "✓ diary restarted on another Pi, and never ran twice.",
    ]


def test_the_summary_hides_neither_a_double_answer_nor_an_outage_that_lasts() -> None:
    client = ledger_of((PI1, 100), (None, 900))
    client.add_records(pack_record(ANSWERED, PI2, 50, 51 * MS))
    summary = demo_report.summarize_session(client, Runs(), 0, 1_000 * MS)
    assert summary.splitlines()[1:] == ["  no Pi answered at the end", "✗ Two Pis answered at once for 1 ms."]


@pytest.mark.parametrize("line", demo_report.NEXT_STEPS.splitlines()[1:])
def test_each_next_step_is_a_valid_command(line: str) -> None:
    _, verb, *words = line.strip().partition("  ")[0].split()
    parse_line(verb, words)


def test_last_words_are_the_ends_of_the_logs_that_say_something(tmp_path: Path) -> None:
    loud, mute = tmp_path / "pi1.log", tmp_path / "pi2.log"
    loud.write_text("".join(f"line {number}\n" for number in range(50)), encoding="utf-8")
    mute.touch()
    words = demo_report.read_log_tails([loud, mute, tmp_path / "missing.log"]).splitlines()
    assert words[0] == "── pi1.log"
    assert (words[1], words[-1]) == ("line 38", "line 49")
