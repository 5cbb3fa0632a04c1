"""What becomes of a port or a link, with the sentence that the plan has for it."""

from __future__ import annotations

import enum

from picluster.core.frozen import frozen_dataclass


class LinkOutcome(enum.Enum):
    """The ways in which a move affects a port or a link."""

    MOVES = "moves"
    """A port gets a new address, or a link works between apps on the Pis."""
    STAYS = "stays"
    """A port stays as it is, or a link leads to a container that stays with Docker."""
    OPENS = "opens"
    """A port of the loopback becomes open to the house."""
    BREAKS = "breaks"


@frozen_dataclass
class LinkDecision:
    """The effect of a move on one port or link."""

    apps: tuple[str, ...]
    """The apps that it concerns."""
    old: str
    """The host and the port under Docker."""
    new: str
    """The host and the port after the move; empty if there are none."""
    outcome: LinkOutcome
    text: str
    doubt: str = ""
    """What will not work as before; empty if everything does."""

    @property
    def needs_attention(self) -> bool:
        return self.outcome in (LinkOutcome.OPENS, LinkOutcome.BREAKS) or bool(self.doubt)

    def describe(self) -> str:
        """Return the line for the plan, marked with `!` if the port or link breaks, or becomes open to the house."""
        return f"{'!' if self.outcome in (LinkOutcome.OPENS, LinkOutcome.BREAKS) else ' '} {self.text}"

    def as_json(self) -> dict[str, str]:
        return {"old": self.old, "new": self.new, "fate": self.outcome.value, "text": self.text}
