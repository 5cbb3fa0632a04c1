"""The interface for keys that the dashboard itself does not handle."""

from __future__ import annotations

from typing import Protocol

from picluster.core.model.snapshot import ClusterSnapshot
from picluster.dashboard.panels.footer import Key


class Operator(Protocol):
    def turn(self) -> None:
        """Called before each drawing, for work that needs no key."""
        ...

    @property
    def keys(self) -> tuple[Key, ...]: ...

    @property
    def prompt(self) -> str:
        """A question or a message, shown in place of the keys; empty if there is none."""
        ...

    @property
    def report(self) -> tuple[str, ...]:
        """The output of the last command, if one line is not enough."""
        ...

    @property
    def asking(self) -> bool:
        """Whether a question is open: then all keys are part of the answer."""
        ...

    def press(self, key: str, snapshot: ClusterSnapshot, chosen: str) -> None:
        """`chosen` is the selected node, if any. Must return at once, since it blocks the screen."""
        ...


class Onlooker:
    """Handles no keys: the dashboard is read-only."""

    keys: tuple[Key, ...] = ()
    prompt = ""
    report: tuple[str, ...] = ()
    asking = False

    def turn(self) -> None:
        """Nothing to do."""

    def press(self, key: str, snapshot: ClusterSnapshot, chosen: str) -> None:
        """Ignored."""
