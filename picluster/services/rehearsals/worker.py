"""The part of the companion that tells the agent how takeovers were rehearsed here, and starts the next rehearsal."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.requests import Rehearsed, Rehearsing
from picluster.core.model.services import RehearsalOutcome
from picluster.core.portable.atomic import write_atomically
from picluster.errors import ControlError
from picluster.services.rehearsals.records import PAUSE_S, REQUEST, MachineState, RehearsalRecords
from picluster.services.rehearsals.schedule import (
    choose_next_rehearsal,
    group_rehearsed_services,
    has_pending_verdict,
    list_apps_left_to_others,
    list_missing_devices,
)

POLL_S = 0.1
BUSY_S = 1.0
IDLE_S = 15.0
REPORT_S = 60.0


class RehearsalWorker:
    """Reports this node's rehearsals to its agent, and requests the next one by writing the file `request`."""

    def __init__(
        self,
        node: str,
        watch: AgentClient,
        read_records: Callable[[], RehearsalRecords],
        machine: Callable[[], MachineState],
        request: Path = Path(REQUEST),
    ) -> None:
        self._node = node
        self._agent = watch
        self._read_records = read_records
        self._read_machine = machine
        self._request = request
        self._records = RehearsalRecords()
        self._lacks: dict[str, str] = {}
        self._reported_s = -math.inf
        self._next_request_s = 0.0
        """The earliest time for the next request."""
        self._fruitless_requests = 0
        """The number of requests in a row that have left no record, as on a card that cannot be written."""

    def work(self) -> None:
        """Report results and request due rehearsals in a loop, until the companion stops."""
        while not self._agent.ended:
            pause_s = IDLE_S
            with suppress(ControlError):
                pause_s = self.turn(time.monotonic(), time.time())
            self._rest()
            self._agent.wait(pause_s - BUSY_S)
            self._agent.await_start_queue(IDLE_S)  # no rehearsal begins while a service starts

    def _rest(self) -> None:
        """Sleep for `BUSY_S`, or until the running rehearsal has ended, since `up` may wait for its result."""
        if not self._request.exists():
            self._agent.rest(BUSY_S)
        end_s = time.monotonic() + BUSY_S
        while self._request.exists() and time.monotonic() < end_s and not self._agent.ended:
            self._agent.rest(POLL_S)

    def turn(self, now_s: float, wall_s: float) -> float:
        """Report new results to the agent, request a rehearsal if one is due, and return the seconds until the next turn.

        A request is a file with the app's name. Each one that brings no new result doubles the wait for the next, up to
        `PAUSE_S`. `now_s` times these waits, and `wall_s` is the Unix time with which records are compared.
        """
        try:
            current_app = self._request.read_text(encoding="utf-8")
        except FileNotFoundError:
            current_app = ""
        snapshot = self._agent.get_snapshot()
        uptime_s = next((node.uptime_s or 0.0 for node in snapshot.nodes if node.name == self._node), 0.0)
        records = self._records if current_app else self._read_records()
        lacks = list_missing_devices(snapshot, lambda path: Path(path).exists())
        if (records, lacks) != (self._records, self._lacks) or now_s - self._reported_s > min(REPORT_S, uptime_s):
            self._lacks = lacks
            self._report_records(records, now_s, wall_s)
            snapshot = self._agent.get_snapshot()
        resting = [record for record in records.records if record.is_paused(wall_s)]
        paused = [record.rehearsal.subject for record in resting if record.hitch_s]
        interrupted = [record.rehearsal.subject for record in resting if not record.hitch_s]
        if (
            not current_app
            and now_s >= self._next_request_s
            and (current_app := choose_next_rehearsal(snapshot, self._node, paused, interrupted))
        ):
            self._next_request_s = now_s + min(PAUSE_S, 2 ** min(self._fruitless_requests, 10))
            self._fruitless_requests += 1
            write_atomically(self._request, current_app.encode())
        self._agent.ask(Rehearsing(current_app, tuple(list_apps_left_to_others(snapshot, self._node))))
        return (
            BUSY_S if current_app or any(map(has_pending_verdict, group_rehearsed_services(snapshot).values())) else IDLE_S
        )

    def _report_records(self, records: RehearsalRecords, now_s: float, wall_s: float) -> None:
        """Send each recorded rehearsal to the agent. If the records have changed, allow the next request at once.

        A change also clears the count of fruitless requests. The records are remembered as reported at `now_s`. `wall_s` is
        the Unix time for which the reports are built.
        """
        machine = self._read_machine()
        for record in records.records:
            report = record.build_report(wall_s, machine)
            if report.outcome is RehearsalOutcome.PASSED and report.subject in self._lacks:
                report = replace(report, outcome=RehearsalOutcome.SKIPPED, cause=self._lacks[report.subject])
            self._agent.ask(Rehearsed(report))
        self._agent.forget_snapshot()
        if records != self._records:
            self._fruitless_requests = 0
            self._next_request_s = 0.0
        self._records = records
        self._reported_s = now_s
