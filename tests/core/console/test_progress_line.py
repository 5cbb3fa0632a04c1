"""What is left of progress on a real terminal, and in a log."""

import subprocess
import sys

from picluster.core.console.progress_line import RepetitionFilter
from picluster.lab.processes import build_lab_environment
from tests.machines.support.terminal import typed

SENTENCE = "✓ wiki has moved in, and all of its mounts are as before"
PROGRAM = f"""
from picluster.core.console.dialogue import *
for size in range(100):
    show_progress(f"copied {{size}} MB")
show_activity("pi1: the repository was not checked")
show_activity("pi1: stopping wiki …")
show_lines({SENTENCE!r})
show_lines({SENTENCE!r}, verbatim=True)
"""
COMMAND = [sys.executable, "-c", PROGRAM]


def test_a_terminal_keeps_only_messages_and_results(tmp_path):
    said = typed(COMMAND, directory=tmp_path, environment=build_lab_environment(), columns=40)
    assert "copied 99 MB" in said.text
    assert said.screen.splitlines() == [
        "pi1: the repository was not checked",
        *("✓ wiki has moved in, and all of its", "  mounts are as before"),
        SENTENCE,
    ]


def test_a_log_gets_each_step_once_and_whole_lines():
    done = subprocess.run(COMMAND, env=build_lab_environment(), capture_output=True, encoding="utf-8", check=True)
    assert done.stderr.splitlines() == ["copied 0 MB …", "pi1: the repository was not checked", "pi1: stopping wiki …"]
    assert done.stdout.splitlines() == [SENTENCE, SENTENCE]


def test_a_long_step_shows_now_and_then_that_it_goes_on():
    now_s = 0
    repetitions = RepetitionFilter(lambda: now_s)
    admitted = []
    for now_s in range(70):
        admitted += filter(repetitions.admit, (f"app1: {now_s} of 70 MB", "app2: 0 of 70 MB"))
    assert admitted == ["app1: 0 of 70 MB", "app2: 0 of 70 MB", "app1: 30 of 70 MB", "app1: 60 of 70 MB"]
