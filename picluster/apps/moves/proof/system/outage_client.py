"""A client that keeps asking the old and the new place during a move, and so measures the outage."""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping
from dataclasses import replace

from picluster.apps.moves.proof.comparison import is_same_answer
from picluster.apps.moves.proof.observation import Endpoint, Entrance, Observation
from picluster.apps.moves.proof.system.visitor import probe_entrance
from picluster.apps.moves.proof.verdict import find_longest_gap_s
from picluster.services.health.answers import SILENCE, Answer

PROBE_INTERVAL_S = 0.5
CONNECT_S = 1.0
"""The kernel repeats a lost SYN ever more rarely, which would lengthen the outage."""
MOST_GREETINGS = 30
"""A port without HTTP is left alone after so many answers. MySQL blocks a client that has hung up 100 times."""


class OutageClient:
    """Probes ports and routes from its creation until `stop`, and records when they answer.

    Only the answer from before the move counts, so a proxy's error page does not.
    """

    def __init__(self, expected: Mapping[Entrance, Answer]) -> None:
        """Start a thread for the old and for the new address of each entrance, which probes it for the expected answer."""
        self._expected = expected
        self._answered_s = {
            (entrance, endpoint): list[float]() for entrance in expected for endpoint in (entrance.old, entrance.new)
        }
        self._began_s = time.monotonic()
        self._stopped = threading.Event()
        for entrance, endpoint in self._answered_s:
            threading.Thread(target=self._probe_until_stopped, args=(entrance, endpoint), daemon=True).start()

    def stop(self) -> None:
        """Tell the probing threads to end, without waiting for them."""
        self._stopped.set()

    def measure_outages_s(self, last: Observation) -> dict[str, float]:
        """Return each app's longest outage, of the entrances that answer as before in the last observation."""
        outages_s: dict[str, float] = {}
        for entrance, expected in self._expected.items():
            answer = last.answers.get(entrance)
            if isinstance(answer, Answer) and is_same_answer(expected, answer):
                answered_s = self._answered_s[entrance, entrance.old] + self._answered_s[entrance, entrance.new]
                if not self._has_reached_greeting_limit(entrance, entrance.new):
                    answered_s.append(time.monotonic())
                gap_s = find_longest_gap_s([self._began_s, *answered_s])
                outages_s[entrance.app] = max(gap_s, outages_s.get(entrance.app, 0.0))
        return outages_s

    def _has_reached_greeting_limit(self, entrance: Entrance, endpoint: Endpoint) -> bool:
        """Return whether a port without HTTP has answered so often at its new address that probing it should end."""
        is_greeting = endpoint != entrance.old and not self._expected[entrance].status
        return is_greeting and len(self._answered_s[entrance, endpoint]) >= MOST_GREETINGS

    def _probe_until_stopped(self, entrance: Entrance, endpoint: Endpoint) -> None:
        """Probe one address of an entrance, and record the time of each expected answer, until `stop` or the limit of
        greetings.

        Silence at the new address of a port without HTTP discards the times that were recorded for it.
        """
        expected = self._expected[entrance]
        question = entrance if expected.status else replace(entrance, scheme="")
        while not self._stopped.is_set() and not self._has_reached_greeting_limit(entrance, endpoint):
            answer = probe_entrance(question, endpoint, CONNECT_S)
            if isinstance(answer, Answer) and is_same_answer(expected, answer):
                self._answered_s[entrance, endpoint].append(time.monotonic())
            elif answer == SILENCE and not expected.status and endpoint != entrance.old:
                # While Podman starts a container, it accepts connections itself. Those were no answers.
                self._answered_s[entrance, endpoint].clear()
            self._stopped.wait(PROBE_INTERVAL_S)
