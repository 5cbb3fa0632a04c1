"""What keeps a service from running on this node through no fault of its program.

While there is an obstacle, the node is no successor and shows the cause, and the service's endings count as no crashes. All
of this ends with the cause. Times are CLOCK_BOOTTIME in nanoseconds.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from picluster.core.conditions.reasons import Code, Reason, make_reason, parse_reasons
from picluster.core.measures import NS_PER_S
from picluster.core.model.volume_notes import parse_opening_note

REFUSAL_NS = 45 * NS_PER_S
"""How long a refusal counts. That is longer than the pause between two attempts of the node that holds the address."""
OPENING_NS = NS_PER_S
"""A start that has waited longer for its volume began before any restart that is noticed now."""


@dataclass(slots=True)
class Obstacles:
    """What prevents or delays the start of one service on this node."""

    cause: Reason | None = None
    """Why the service cannot run, or None if it can."""
    delay: Reason | None = None
    """What its start waits for, if that is known."""
    is_waiting: bool = False
    """Whether its start has not got as far as its program, for some time."""
    _dismissed_ns: int = 0
    """The time before which refusals do not count."""

    def update(
        self,
        now_ns: int,
        lack: Reason | None,
        opening_notes: Iterable[str],
        start_note: str = "",
        *,
        is_retried: bool = True,
    ) -> None:
        """Work out anew what blocks or delays the service, from `lack` and the notes of its volumes and start conditions.

        `lack` is what the node is known to lack for the service. It explains any refusal in that time, which therefore ends
        with it. A refusal expires only if the service `is_retried`, since nothing else would renew it. `opening_notes` has
        each volume's note on its opening, and `start_note` that of a failed start condition. The result replaces `cause`
        (what blocks), `delay` (what delays) and `is_waiting` (an opening has lasted `OPENING_NS`).
        """
        if lack:
            self.dismiss_refusal(now_ns)
        openings = [opening for opening in map(parse_opening_note, opening_notes) if opening is not None]
        oldest_ns = max(self._dismissed_ns, now_ns - REFUSAL_NS) if is_retried else self._dismissed_ns
        refusals = [
            make_reason(Code.VOLUME_REFUSED, cause)
            for since_ns, cause, refused in openings
            if refused and since_ns > oldest_ns
        ]
        if (check := parse_opening_note(start_note.strip())) and check[0] > oldest_ns:
            refusals.append(Reason(Code(check[1])))
        self.cause = lack or next(iter(refusals), None)
        self.delay = next((parse_reasons(cause)[0] for _, cause, refused in openings if cause and not refused), None)
        self.is_waiting = any(now_ns >= since_ns + OPENING_NS for since_ns, _, _ in openings)

    def dismiss_refusal(self, now_ns: int) -> None:
        """Ignore all starts that were refused up to now."""
        self._dismissed_ns = now_ns
