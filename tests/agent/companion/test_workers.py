"""Parts that work, fail and end."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping
from typing import Any

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.part_states import PartStates
from picluster.agent.companion.workers import CompanionPart, start_parts, stop_parts, supervise_part
from picluster.core.model.vitals import PartFailure
from picluster.errors import ControlError, PinError
from tests.patience import PATIENCE_S


def nobody(_request: Mapping[str, str]) -> Mapping[str, Any]:
    raise ControlError("no agent answers")


def silence(_request: Mapping[str, str]) -> Iterator[Mapping[str, Any]]:
    raise ControlError("no agent answers")


def test_all_put_things_in_order_when_it_ends() -> None:
    watch = AgentClient(nobody, silence)
    there, tidy = threading.Barrier(3), []

    def work() -> None:
        there.wait(PATIENCE_S)
        watch.wait(PATIENCE_S)
        watch.rest(PATIENCE_S)
        tidy.append(watch.ended)

    threads = start_parts([CompanionPart("one", work), CompanionPart("other", work)], watch)
    there.wait(PATIENCE_S)
    stop_parts(threads, watch)
    assert tidy == [True, True]


def test_one_that_fails_is_begun_again_and_told_of_once(capsys: pytest.CaptureFixture[str]) -> None:
    watch = AgentClient(nobody, silence)
    failures = iter([ControlError("no such chip"), ControlError("no such chip"), ZeroDivisionError("a bug")])

    def work() -> None:
        for failure in failures:
            raise failure
        watch.end()

    supervise_part(CompanionPart("lamps", work), watch, rest_s=0)
    told = capsys.readouterr().err
    assert told.count("lamps: no such chip") == 1
    assert "Traceback" in told
    assert "a bug" in told


@pytest.mark.parametrize(
    ("error", "causes"),
    [
        (PinError("GPIO 17 is in use"), ["GPIO 17 is in use"]),
        (ZeroDivisionError("a\x1b[2Jbug"), ["ZeroDivisionError: a [2Jbug"]),
        (ControlError("no agent answers"), []),
    ],
)
def test_a_failure_is_reported_while_the_fallback_runs(error, causes) -> None:
    watch = AgentClient(nobody, silence)
    reported = []

    def work() -> None:
        raise error

    def fall_back(_time_s) -> None:
        reported.extend(failure.cause for failure in watch.parts.build_status("").failures)
        watch.end()

    supervise_part(CompanionPart("LEDs", work, fall_back), watch)
    assert reported == causes


def test_a_failure_ends_when_the_part_confirms_that_it_works_or_has_run_for_a_while() -> None:
    now_s = 0.0
    states = PartStates(lambda: None, lambda: now_s)
    for part in ("LEDs", "pages"):
        states.record_failure(part, "in use")
    now_s = 30.0
    for part in ("LEDs", "pages"):
        states.record_restart(part)
    assert len(states.build_status("").failures) == 2
    states.record_working("LEDs")
    assert states.build_status("").failures == (PartFailure("pages", "in use"),)
    now_s = 41.0
    assert states.build_status("").failures == ()


def test_without_an_agent_there_is_no_view_and_no_picture() -> None:
    watch = AgentClient(nobody, silence)
    assert watch.get_node_view() is None
    with pytest.raises(ControlError, match="no agent answers"):
        watch.get_snapshot()
