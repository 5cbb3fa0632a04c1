"""What makes a node unfit to hold floating addresses.

    problems     of the whole node, such as no link, or clients that do not reach it     it holds nothing
    obstacles    of single addresses: none of its interfaces could carry them            it holds the others
    unable       of single addresses: their services do not run there, or not well       others are preferred

`picluster.agent` finds the first two, `picluster.agent.hosting.services` the last.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.conditions.notes import unable_note


class Fitness:
    """Of one node. Each entry has its reason."""

    def __init__(self) -> None:
        self.problems: dict[str, str] = {}
        """By kind."""
        self.obstacles: dict[str, str] = {}
        self.unable: dict[str, str] = {}
        self._addresses: Collection[str] = ()

    @property
    def fit(self) -> bool:
        return not self.problems and not self._unable_everywhere

    @property
    def note(self) -> str:
        """Why it is unfit, or for which addresses; empty where it can hold all."""
        if self.problems or not self.obstacles or self._unable_everywhere:
            return "; ".join(dict.fromkeys((*self.problems.values(), *self.obstacles.values())))
        return unable_note(self.obstacles)

    def set_addresses(self, addresses: Collection[str]) -> None:
        """For which the node is a candidate."""
        self._addresses = addresses
        self.set_obstacles(self.obstacles)

    def set_problem(self, kind: str, problem: str) -> None:
        """An empty text ends it."""
        if problem:
            self.problems[kind] = problem
        else:
            self.problems.pop(kind, None)

    def set_obstacles(self, reasons: Mapping[str, str]) -> None:
        """By address."""
        self.obstacles = {address: reason for address, reason in reasons.items() if address in self._addresses}

    @property
    def _unable_everywhere(self) -> bool:
        return bool(self.obstacles) and len(self.obstacles) == len(self._addresses)
