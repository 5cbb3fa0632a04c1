"""Commands that use a container's data tell one that keeps exiting from one that has recovered."""

from dataclasses import replace
from itertools import chain, repeat

import pytest

from picluster.core.model.services import Exit, RunMode, ServiceState
from picluster.core.model.snapshot import ServiceNodeView, ServiceView
from picluster.services.commands.running_container import RECOVERY_S, watch_container
from tests.dashboard.example import SCENES

CRASH = Exit(1, ago_s=int(RECOVERY_S) - 1, at_s=100.0)


def seen(last_exit, state=ServiceState.RUNNING):
    view = ServiceView("blog", "blog.service", RunMode.ONCE, "web", (ServiceNodeView("pi1", state),), last_exit=last_exit)
    return replace(SCENES["services"], services=(view,))


@pytest.mark.parametrize(
    ("later", "is_up"),
    [(seen(CRASH), True), (seen(Exit(1, at_s=105.0)), False), (seen(CRASH, ServiceState.FAILED), False)],
    ids=["recovers", "runs again after another crash", "is given up"],
)
def test_a_container_that_runs_just_after_a_crash_is_watched(later, is_up):
    assert watch_container(chain([seen(CRASH)], repeat(later)).__next__, "blog") == (later, is_up)


@pytest.mark.parametrize("last_exit", [None, replace(CRASH, ago_s=60), Exit(0, is_crash=False)])
def test_any_other_container_takes_one_look(last_exit):
    assert watch_container(iter([seen(last_exit)]).__next__, "blog")[1]
