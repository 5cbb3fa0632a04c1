"""What a real terminal shows while a command prints nothing."""

import sys

import pytest

from picluster.core.console.silence import NOTICE
from picluster.lab.processes import build_lab_environment
from tests.machines.support.terminal import typed

pytestmark = pytest.mark.slow

PROGRAM = """
import sys, time
from picluster.cli import main
from picluster.core.console import silence
from picluster.core.console.dialogue import *
silence.SILENT_S = 0.02
def run_command(*_):
{}
main.run_command = run_command
main.dispatch(sys.argv[1:])
"""


def run(tmp_path, statements, answers, *words):
    program = PROGRAM.format("\n".join(f"    {statement}" for statement in statements))
    command = [sys.executable, "-c", program, *words]
    return typed(command, answers, directory=tmp_path, environment=build_lab_environment())


def test_each_silence_of_a_verb_gets_a_notice_that_leaves_no_trace(tmp_path):
    """The command goes on only when the notice has been seen. The terminal's echo is off."""
    statements = (
        "import termios; mode = termios.tcgetattr(0); mode[3] &= ~termios.ECHO; termios.tcsetattr(0, 0, mode)",
        "print('one'); sys.stdin.readline(); print('two', file=sys.stderr); sys.stdin.readline()",
    )
    said = run(tmp_path, statements, [(f"one\n{NOTICE}", ""), (f"two\n{NOTICE}", "")], "volumes")
    assert said.screen.split() == ["one", "two"]


@pytest.mark.parametrize(
    ("statement", "words"),
    [
        ("print('Go on? ', end='', flush=True)", ["up"]),
        ("show_progress('copying')", ["up"]),
        ("silence.SILENCE_NOTICE.suspend()", ["edit"]),
        ("sys.stdout.buffer.write(b'raw')", ["edit"]),
        ("print('a line')", ["logs", "-f"]),
        ("pass", ["agent"]),
    ],
)
def test_no_notice_disturbs_questions_progress_other_programs_and_streams(tmp_path, statement, words):
    check = "time.sleep(0.2); sys.exit(3 + silence.SILENCE_NOTICE._is_shown)"
    assert run(tmp_path, (statement, check), (), *words).code == 3
