"""A node's own status besides failover: sensor readings, the delay of its loop, and whether its LEDs identify the board.

Failover does not depend on it. `picluster.agent.companion`, a separate process, reads the sensors: some are slow, and the
agent must not wait.
"""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.vitals import Vitals

KEPT_NS = 30_000_000_000
"""How long sensor readings count; older ones are out of date."""
WINDOW_NS = 30_000_000_000
LONGEST_IDENTIFYING_S = 3_600


class LocalStatus:
    """The sensor readings, the loop's delay and the state of the LEDs that this node's heartbeats carry."""

    def __init__(self) -> None:
        self._vitals: Vitals | None = None
        self._vitals_end_ns = 0
        self._identifying_end_ns = 0
        self._window_end_ns = 0
        self._worst_ns = 0
        self._worst_before_ns = 0

    def note_turn(self, now_ns: int, due_ns: int) -> None:
        """Record how late a turn of the loop begins, to track the longest delay. A datagram may make it begin early.

        `due_ns` is when the turn should have begun. Only the longest delays of the present and the previous window of
        `WINDOW_NS` are kept.
        """
        if now_ns >= self._window_end_ns:
            self._worst_before_ns = self._worst_ns
            self._worst_ns = 0
            self._window_end_ns = now_ns + WINDOW_NS
        self._worst_ns = max(self._worst_ns, now_ns - due_ns)

    @property
    def lateness_ms(self) -> float:
        """The longest delay of a wake-up in the last half minute to minute. A holder has to wake up in time to renew its
        lease: this value shows delays long before they cost a lease."""
        return round(max(self._worst_ns, self._worst_before_ns) / 1e6, 1)

    def receive_vitals(self, now_ns: int, vitals: Vitals) -> None:
        """Store new sensor readings, together with the longest recent delay of the loop.

        They replace the previous readings, and expire after `KEPT_NS`.
        """
        self._vitals = replace(vitals, lateness_ms=self.lateness_ms)
        self._vitals_end_ns = now_ns + KEPT_NS

    def get_vitals(self, now_ns: int) -> Vitals | None:
        """Return the latest sensor readings; None if there are none, or they are out of date."""
        return self._vitals if now_ns < self._vitals_end_ns else None

    def identify(self, now_ns: int, seconds: float) -> None:
        """Note that this board's LEDs should blink for so long; 0 ends it. Raises ValueError if the time is out of range.

        The `seconds` count from now, and replace any earlier request.
        """
        if not 0 <= seconds <= LONGEST_IDENTIFYING_S:
            raise ValueError(f"the duration must be 0 to {LONGEST_IDENTIFYING_S} seconds, not {seconds:g}")
        self._identifying_end_ns = now_ns + int(seconds * 1e9)

    def is_identifying(self, now_ns: int) -> bool:
        """Return whether this board's LEDs should blink now, so that a user can find it."""
        return now_ns < self._identifying_end_ns
