"""Events that outlive the power of their node: which are kept, how seldom the card is written, and what a reboot leaves."""

from __future__ import annotations

import json
import random
from pathlib import Path
from typing import Any

import pytest

from picluster.agent.companion.event_history import MOST_A_DAY, EventHistory, compute_write_delay_s
from picluster.agent.system.history_file import HistoryFile
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.serialization import to_plain
from picluster.core.model.vitals import Vitals
from picluster.errors import PiclusterError
from picluster.monitoring.history.events import parse_event_record

NOW_S = 1_766_000_000.0
DAY_S = 86_400.0
TOOK = Event(EventKind.TOOK, Severity.INFO, "web taken from pi1", "web", "pi1", "silence", 148.2)


class Board:
    """A node with a disk, a clock, and a companion that may be restarted."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.now_s, self.uptime_s, self.boots = NOW_S, 1_000.0, 1
        self.clock_is_set = True
        self.begin()

    def begin(self) -> None:
        """Another companion."""
        boot = f"0000-{self.boots}"
        file = HistoryFile(self.directory)
        self.history = EventHistory(file, boot, lambda: self.clock_is_set, lambda: self.now_s, lambda: self.uptime_s)

    def reboot(self) -> None:
        self.boots += 1
        self.uptime_s = 0.0
        self.begin()

    def wait(self, time_s: float) -> None:
        self.now_s += time_s
        self.uptime_s += time_s
        self.history.write_due_events()

    def said(self, event: Event = TOOK) -> dict[str, Any]:
        return {"clock": "12:00:00.0", "uptime_us": round(self.uptime_s * 1e6), "event": to_plain(event)}

    def hear(self, event: Event = TOOK) -> dict[str, Any]:
        said = self.said(event)
        self.history.receive_message(said)
        return said

    def lines(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in HistoryFile(self.directory).read_lines()]

    def writes(self) -> int:
        return len({line["written"] for line in self.lines()})


@pytest.fixture
def board(tmp_path: Path) -> Board:
    return Board(tmp_path)


def test_what_was_kept_is_told_after_a_reboot_as_the_journal_would(board: Board) -> None:
    board.hear()
    board.wait(1)
    assert board.lines() == [], "more may follow at once"
    board.wait(10)
    board.reboot()
    [line] = HistoryFile(board.directory).read_lines()
    told = parse_event_record("pi1", line.decode())
    assert told is not None
    assert (told.event, told.at_us, told.boot) == (TOOK, NOW_S * 1e6, "00001")
    assert json.loads(line)["v"] == 1


def test_events_of_some_seconds_are_one_write_and_only_those_that_count_are_kept(board: Board) -> None:
    for kind in EventKind:
        board.hear(Event(kind, Severity.INFO, kind.value))
        board.wait(0.1)
    board.wait(10)
    kinds = {line["MESSAGE"].split()[1].rstrip(":") for line in board.lines()}
    assert {"took", "held", "started", "stopped", "lost", "vacant"} <= kinds
    assert kinds.isdisjoint({"identifying", "peer-moved", "not-covered"})
    assert board.writes() == 1


@pytest.mark.scenario
def test_the_card_is_written_so_often_a_day_at_most_whatever_happens(board: Board) -> None:
    chance = random.Random(1)
    times: list[float] = []
    for _ in range(3_000):
        board.hear()
        before = board.writes()
        board.wait(chance.uniform(20, 120))
        times += [board.now_s] * (board.writes() - before)
        if chance.random() < 0.1:
            board.reboot()
    assert len(times) > MOST_A_DAY
    busiest = max(sum(at_s <= other < at_s + DAY_S for other in times) for at_s in times)
    assert busiest <= MOST_A_DAY


def test_events_that_are_too_many_to_be_kept_are_counted(board: Board) -> None:
    for _ in range(250):
        board.hear()
        board.uptime_s += 0.001
    board.wait(20)
    lines = board.lines()
    assert (len(lines), lines[0]["missed"]) == (200, 50)


def test_a_companion_that_is_restarted_asks_for_the_past_and_keeps_nothing_twice(board: Board) -> None:
    past = [board.hear()]
    board.wait(20)
    past.append(board.said())
    board.begin()
    board.history.receive_message({"past": past})
    board.history.receive_message({"past": past})
    board.wait(20)
    assert len(board.lines()) == 2


def test_after_a_boot_it_is_waited_for_the_clock(board: Board) -> None:
    board.reboot()
    board.clock_is_set = False
    board.hear(Event(EventKind.STARTED, Severity.INFO, "started"))
    board.wait(30)
    assert board.lines() == []
    board.now_s += 40 * DAY_S  # it was off for so long
    board.clock_is_set = True
    board.wait(1)
    [line] = board.lines()
    assert int(line["__REALTIME_TIMESTAMP"]) == round((board.now_s - 31) * 1e6)


def test_what_the_power_did_is_kept_too(board: Board) -> None:
    readings = iter((0, 0x50005, 0x50000, 0x50005, 0x50000, 0x50005))
    look = board.history.wrap_sensors(lambda: Vitals(throttled=next(readings)))
    for _ in range(5):
        look()
        board.uptime_s += 5
    board.uptime_s += 3_600
    look()
    board.wait(20)
    assert [line["MESSAGE"].split(":")[0] for line in board.lines()] == ["bad power"] * 2


@pytest.mark.parametrize(("last", "told"), [(EventKind.STOPPED, 0), (EventKind.TOOK, 1)])
def test_a_boot_without_a_shutdown_before_it_is_noted(board: Board, last: EventKind, told: int) -> None:
    board.hear(Event(last, Severity.INFO, "last"))
    board.wait(20)
    board.begin()
    board.reboot()
    board.wait(400)
    assert sum("without a clean shutdown" in line["MESSAGE"] for line in board.lines()) == told


def test_writes_by_a_clock_that_was_ahead_count_as_those_of_today() -> None:
    assert compute_write_delay_s([NOW_S + 400 * DAY_S] * 10, NOW_S) == 0
    assert 0 < compute_write_delay_s([NOW_S + 400 * DAY_S] * MOST_A_DAY, NOW_S) <= DAY_S


def test_what_cannot_be_written_waits_for_a_disk_that_can(board: Board) -> None:
    board.hear()
    board.directory.rmdir()
    with pytest.raises(PiclusterError, match="cannot write events to disk"):
        board.wait(20)
    board.directory.mkdir()
    board.wait(20)
    assert len(board.lines()) == 1


def test_two_small_files_are_all_there_ever_is_and_half_a_line_costs_no_other(tmp_path: Path) -> None:
    file = HistoryFile(tmp_path, largest=100)
    for number in range(50):
        file.append(b"%030d\n" % number)
    assert [int(line) for line in file.read_lines()] == list(range(45, 50))
    assert sum(path.stat().st_size for path in tmp_path.iterdir()) <= 200
    (tmp_path / "history.jsonl").write_bytes(b'{"v": 1, "wri')
    file.append(b"whole\n")
    assert file.read_lines()[-2:] == [b'{"v": 1, "wri', b"whole"]
