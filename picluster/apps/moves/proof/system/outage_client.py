"""A client that keeps asking the old and the new place during a move, and so measures the outage."""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping
from dataclasses import replace

from picluster.apps.moves.proof.comparison import is_same_answer
from picluster.apps.moves.proof.observation import SILENCE, Answer, Endpoint, Entrance, Observation
from picluster.apps.moves.proof.system.visitor import visit
from picluster.apps.moves.proof.verdict import find_longest_gap_s

EVERY_S = 0.5
CONNECT_S = 1.0
"""The kernel repeats a lost SYN ever more rarely, which would lengthen the outage."""
MOST_GREETINGS = 30
"""A port without HTTP is left alone after so many answers. MySQL blocks a client that has hung up 100 times."""


class OutageClient:
    """It asks from its creation until `stop`. Only the answer from before the move counts, and no proxy's error page."""

    def __init__(self, expected: Mapping[Entrance, Answer]) -> None:
        self._expected = expected
        self._answered_s = {
            (entrance, place): list[float]() for entrance in expected for place in (entrance.old, entrance.new)
        }
        self._began_s = time.monotonic()
        self._stopped = threading.Event()
        for entrance, place in self._answered_s:
            threading.Thread(target=self._keep_asking, args=(entrance, place), daemon=True).start()

    def stop(self) -> None:
        self._stopped.set()

    def measure_outages_s(self, last: Observation) -> dict[str, float]:
        """Return each app's longest outage, of the entrances that answer as before in the last observation."""
        outages_s: dict[str, float] = {}
        for entrance, expected in self._expected.items():
            answer = last.answers.get(entrance)
            if isinstance(answer, Answer) and is_same_answer(expected, answer):
                answered_s = self._answered_s[entrance, entrance.old] + self._answered_s[entrance, entrance.new]
                if not self._has_enough(entrance, entrance.new):
                    answered_s.append(time.monotonic())
                gap_s = find_longest_gap_s([self._began_s, *answered_s])
                outages_s[entrance.app] = max(gap_s, outages_s.get(entrance.app, 0.0))
        return outages_s

    def _has_enough(self, entrance: Entrance, place: Endpoint) -> bool:
        is_greeting = place != entrance.old and not self._expected[entrance].status
        return is_greeting and len(self._answered_s[entrance, place]) >= MOST_GREETINGS

    def _keep_asking(self, entrance: Entrance, place: Endpoint) -> None:
        expected = self._expected[entrance]
        question = entrance if expected.status else replace(entrance, scheme="")
        while not self._stopped.is_set() and not self._has_enough(entrance, place):
            answer = visit(question, place, CONNECT_S)
            if isinstance(answer, Answer) and is_same_answer(expected, answer):
                self._answered_s[entrance, place].append(time.monotonic())
            elif answer == SILENCE and not expected.status and place != entrance.old:
                # While Podman starts a container, it accepts connections itself. Those were no answers.
                self._answered_s[entrance, place].clear()
            self._stopped.wait(EVERY_S)
