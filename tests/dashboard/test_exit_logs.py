"""The last lines before an exit are fetched by a real process, while the dashboard goes on."""

import sys
from contextlib import closing
from dataclasses import replace

from picluster.cli.command_line import parse_line
from picluster.core.model.services import Exit
from picluster.core.portable.children import ChildCommand
from picluster.dashboard.actions import NEEDS_AN_ANSWER, WAITING, ExitLogs
from tests.patience import until

CRASH = Exit(3, at_s=10.0, service="wiki-web", node="pi1")


def open_logs(*programs):
    started = []

    def begin(arguments):
        parse_line(arguments[0], arguments[1:])
        started.append(ChildCommand(arguments, (sys.executable, "-c", programs[len(started)])))
        return started[-1]

    return closing(ExitLogs(begin)), started


def wait_for(logs, ending, lines):
    until(lambda: logs.read_lines(ending) == lines, lambda: f"{lines}, not {logs.read_lines(ending)}")


def test_each_exit_is_read_once_and_only_while_it_is_shown():
    opened, started = open_logs(
        "import sys; print(sys.argv[3])", "print('wiki-web exited with code 3 on pi1, 1 s ago'); print('second')", ""
    )
    with opened as logs:
        assert (logs.read_lines(None), started) == ((), [])
        assert logs.read_lines(CRASH) == WAITING
        wait_for(logs, CRASH, ("wiki-web",))
        assert logs.read_lines(replace(CRASH, ago_s=5)) == ("wiki-web",)
        assert len(started) == 1
        wait_for(logs, replace(CRASH, at_s=20.0), ("second",))
        other = replace(CRASH, service="photos")
        assert logs.read_lines(other) == WAITING
        wait_for(logs, other, ("it wrote nothing",))


def test_a_failure_is_shown_and_tried_again_when_the_page_is_opened_anew():
    opened, _ = open_logs("raise SystemExit('pi1 does not answer')", "print('back')")
    with opened as logs:
        wait_for(logs, CRASH, ("pi1 does not answer",))
        logs.read_lines(None)
        wait_for(logs, CRASH, ("back",))


def test_a_question_is_not_answered_and_no_command_is_left_behind():
    opened, started = open_logs("input('password: ')", "import time; print('begun'); time.sleep(600)")
    with opened as logs:
        wait_for(logs, CRASH, NEEDS_AN_ANSWER)
        logs.read_lines(replace(CRASH, at_s=20.0))
        until(started[1].output_lines, "the second command has begun")
    until(lambda: started[1].code is not None, "the second command has ended")
