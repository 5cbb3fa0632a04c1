"""How the run tells a start by its timer from one by hand."""

import time

import pytest

from picluster.core.portable.processes import ProgramResult
from picluster.nightly.system import timer


@pytest.mark.parametrize(("ago_s", "code", "elapsed"), [(5, 0, True), (9_000, 0, False), (None, 0, False), (None, 1, True)])
def test_only_a_recent_elapse_counts(monkeypatch, ago_s, code, elapsed):
    shown = time.strftime("%a %Y-%m-%d %H:%M:%S %Z\n", time.localtime(time.time() - ago_s)) if ago_s else "\n"
    monkeypatch.setattr(timer, "try_program", lambda *_words: ProgramResult(code, shown, ""))
    assert timer.has_timer_just_elapsed() is elapsed
