"""Brings the replicator's events and figures to the agent of its node, and answers the agent's requests to send the data of
an address to its next holder (`picluster.failover.leaving`).
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from picluster.agent.requests import DataKept, HolderPaused, OnlyCopiesKept, VolumeUse
from picluster.core.model.executor_messages import DataSent, SendData
from picluster.core.requests import Request
from picluster.errors import ControlError, VolumeError

SendTo = Callable[[str, str, Callable[[str], None]], None]
"""Sends a volume to a node, and reports the progress. Raises VolumeError."""


class Handovers:
    """Runs each request in a thread. The agent repeats a request until it has the result, and gets the progress each
    time."""

    def __init__(self, send_to: SendTo, answer: Callable[[DataSent], None]) -> None:
        self._send_to = send_to
        self._answer = answer
        self._running: dict[SendData, str] = {}
        """The progress, by request."""

    def handle(self, request: SendData) -> None:
        """Start sending the requested volumes in the background, or answer with the progress if that has begun already."""
        progress = self._running.get(request)
        if progress is not None:
            self._answer(DataSent(request.address, request.number, done=False, text=progress))
            return
        self._running[request] = ""
        threading.Thread(target=self._send_volumes, args=(request,), daemon=True).start()

    def _send_volumes(self, request: SendData) -> None:
        """Send each volume of the request to the next holder, and tell the agent the outcome."""
        problem = ""
        try:
            for volume in request.volumes:
                self._send_to(volume, request.heir, partial(self._report_progress, request, volume))
        except (VolumeError, OSError) as error:
            problem = f"{volume} cannot be copied to {request.heir} ({error})"
        finally:
            del self._running[request]
        self._answer(DataSent(request.address, request.number, done=True, text=problem))

    def _report_progress(self, request: SendData, volume: str, progress: str) -> None:
        """Remember the progress of a request, and send it to the agent."""
        text = f"{volume} {progress}".strip()
        self._running[request] = text
        self._answer(DataSent(request.address, request.number, done=False, text=text))


USAGE_REPORT_S = 5.0
"""How often a volume's use is reported. The agent forgets a report after three times as long."""


class AgentReports:
    """Queues events and usage figures for the agent, which at a boot may start after the first copy has arrived."""

    def __init__(
        self,
        ask_agent: Callable[[Request], object],
        measure_mb_a_day: Callable[[str], int | None],
        now_s: Callable[[], float],
        log: Callable[[str], None],
    ) -> None:
        self._ask_agent = ask_agent
        self._measure_mb_a_day = measure_mb_a_day
        self._now_s = now_s
        self._log = log
        self._pending_events: list[Request] = []
        self._pending_usage: dict[str, VolumeUse] = {}
        """The latest undelivered report of each volume."""
        self._pending_only_copies: dict[str, OnlyCopiesKept] = {}
        self._last_usage: dict[str, tuple[VolumeUse, float]] = {}

    @property
    def has_pending(self) -> bool:
        return bool(self._pending_events or self._pending_usage or self._pending_only_copies)

    def report_kept_data(self, volume: str, place: str, reason: str = "") -> None:
        """Log that data of a volume was set aside at `place`, and queue an event for the agent.

        `reason` is a code for the event, such as `LAST_SECONDS`.
        """
        self._log(f"{volume}: the changes that only this node had are kept in {place}")
        self._pending_events.append(DataKept(volume, place, reason))

    def report_only_copies(self, volume: str, folder: str, kinds: tuple[str, ...]) -> None:
        self._pending_only_copies[volume] = OnlyCopiesKept(volume, folder, kinds)

    def report_event(self, kind: Callable[[str], Request], text: str) -> None:
        """Log the text, and queue it for the agent as an event of this kind."""
        self._log(text)
        self._pending_events.append(kind(text))

    def report_pause(self, holder: str) -> None:
        """Tell the agent that another node has paused its services.

        This is not queued, since the takeover is a second away. An agent that does not run takes nothing over.
        """
        with suppress(ControlError):
            self._ask_agent(HolderPaused(holder))

    def report_usage(self, volume: str, fill_percent: int, copy_age_s: float | None) -> None:
        """Queue a report of a volume's fill level, copy age and write rate for the agent. It is skipped if the copy has only
        grown a little older, which is no news and would wake the agent.

        The report replaces any queued one of the volume. It is never skipped if `fill_percent` has changed, if `copy_age_s`
        is None, which means no known age, or if the last one is `USAGE_REPORT_S` old.
        """
        age_s = None if copy_age_s is None else max(0, round(copy_age_s))
        usage = VolumeUse(volume, fill_percent, age_s, self._measure_mb_a_day(volume))
        last_usage, last_report_s = self._last_usage.get(volume, (VolumeUse(volume), 0.0))
        has_aged = (
            usage.copy_age_s is not None and last_usage.copy_age_s is not None and usage.copy_age_s >= last_usage.copy_age_s
        )
        if not has_aged or usage.fill_percent != last_usage.fill_percent or self._now_s() > last_report_s + USAGE_REPORT_S:
            self._pending_usage[volume] = usage
            self._last_usage[volume] = (usage, self._now_s())

    def deliver(self) -> None:
        """Send the queued reports to the agent. If it does not answer, the events stay queued."""
        with suppress(ControlError):
            while self._pending_events:
                self._ask_agent(self._pending_events[0])
                del self._pending_events[0]
            while self._pending_usage:
                self._ask_agent(self._pending_usage.popitem()[1])
            while self._pending_only_copies:
                self._ask_agent(self._pending_only_copies.popitem()[1])
