"""Tables, wrapped sentences and next steps."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rich.cells import cell_len

from picluster.core.texts.layout import format_next_steps, format_table, pad_command, put_problems_last, wrap_text


def test_columns_line_up_as_rich_measures_them():
    lines = format_table([(name, "", "|") for name in ("wiki", "写真", "cafe\u0301", "✓ pi1")])
    assert set(map(cell_len, lines)) == {len("✓ pi1  |")}


def test_a_short_row_widens_no_column():
    rows = [("pi1", "9 s", "done"), ("pi2", "10 s", ""), ("pi10", "no route to it")]
    assert format_table(rows, right=[1]) == ["pi1    9 s  done", "pi2   10 s", "pi10  no route to it"]
    assert format_table([]) == []


@settings(derandomize=True, max_examples=100)
@given(st.lists(st.sampled_from(["✗", "a", "volume", "3 s", "写真", "pi1:", "", "\n", "done.", "`x y`"]), max_size=60))
def test_wrapping_loses_no_word_and_leaves_no_long_line(words):
    text = " ".join(["start", *words])
    wrapped = wrap_text(text, 40)
    assert wrapped.split() == text.split()
    assert all(cell_len(line.rstrip()) <= 40 for line in wrapped.splitlines())


@pytest.mark.parametrize(
    "sentence", ["✗ It has failed. To go on: {}", "Then run {}. That is all", "  {}", "Use `{}` for it"]
)
@pytest.mark.parametrize("command", ["picluster services export wiki photos --to pi1", "sudo tar -cz . | picluster ssh pi1"])
def test_a_command_can_be_copied_at_any_width(sentence, command):
    assert all(command in wrap_text(sentence.format(command), columns) for columns in range(10, 80))


@pytest.mark.parametrize("beginning", ["picluster up: pi1", "sudo on pi1", "note: picluster waits"])
def test_a_sentence_about_a_program_is_wrapped(beginning):
    assert max(map(len, wrap_text(beginning + " and so on" * 9, 40).splitlines())) <= 40


def test_further_lines_are_indented_and_a_log_is_left_alone():
    text = "✗ wiki has not started in 30 s\n    | its log has a long line\nIs that all right? [y/N] "
    assert wrap_text(text, 20).split("\n") == [
        *("✗ wiki has not", "  started in 30 s"),
        "    | its log has a long line",
        *("Is that all right?", "  [y/N] "),
    ]


def test_problems_come_last_with_their_details():
    assert put_problems_last(["✗ a", "  why", "! b", "✓ c", "  how"]) == ["✓ c", "  how", "! b", "✗ a", "  why"]


def test_only_several_steps_are_numbered():
    assert format_next_steps([""]) == []
    assert format_next_steps(["up", "up"]) == ["Next: up"]
    assert format_next_steps(["names:\na", "up"]) == ["Next:", "  1. names:", "     a", "  2. up"]


def test_a_terminal_breaks_a_long_command_between_its_words():
    command = "  picluster services export notes caddy bookmarks calendar dns documents feeds mqtt music --to pi1"
    for columns in range(10, 100):
        line = pad_command(command, columns)
        rows = [line[start : start + columns] for start in range(0, len(line), columns)]
        assert " ".join(rows).split() == line.split() == command.split()
        assert "\n" not in line


@pytest.mark.parametrize("command", ["ls 'my cluster'", 'ls "my cluster"', r"ls my\ cluster"])
def test_blanks_inside_an_argument_are_left_alone(command):
    assert pad_command(command, 10) == command
