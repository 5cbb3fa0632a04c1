"""Progress messages of the nodes, as values."""

from __future__ import annotations

import enum

from picluster.core.frozen import frozen_dataclass


class ProgressKind(enum.Enum):
    STAGE = "stage"
    """A new stage begins: `connecting`, `asking`, `waiting for its agent`."""
    STEP = "step"
    """Step `done + 1` of `of` begins; the text is its purpose."""
    WAIT = "wait"
    """A step waits; the text is the reason, such as the process that holds dpkg's lock."""
    OUTPUT = "output"
    """A line of a command's output."""
    NOTE = "note"
    """Lines that stay on the screen."""
    ENDED = "ended"
    """The node's work is complete."""
    FAILED = "failed"
    """The node's work failed; the text is the reason."""


@frozen_dataclass
class Progress:
    """One message about how the work on a node is going."""

    node: str
    kind: ProgressKind
    text: str
    done: int = 0
    """The number of completed steps."""
    of: int = 0
    """The total number of steps, or 0 if they are not counted."""
    lasts_s: float = 0.0
    """How long the stage takes, if that is known."""
    farewell: str = ""
    """What Ctrl-C says during this stage, if the nodes finish the work by themselves."""
