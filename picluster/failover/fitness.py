"""What makes a node unfit to hold floating addresses.

    problems     of the whole node, such as no link, or clients that do not reach it     it holds nothing
    obstacles    of single addresses: none of its interfaces could carry them            it holds the others
    unable       of single addresses: their services do not run there, or not well       others are preferred
    doubted      of single addresses: their services may fail there                      it ranks before the unable

`picluster.agent` finds the first two, `picluster.agent.hosting.service_reporter` the others.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.conditions.reasons import ADDRESS_SEPARATOR, Code, Reason, describe_reasons


class Fitness:
    """The reasons why one node cannot, or should not, hold addresses."""

    def __init__(self) -> None:
        self.problems: dict[str, str] = {}
        """The reasons why the whole node is unfit, by kind of problem."""
        self.obstacles: dict[str, str] = {}
        """The reasons why no interface can carry an address, by address."""
        self.unable: dict[str, str] = {}
        """The reasons why the services of an address do not run well here, by address."""
        self.failed: Collection[str] = ()
        """Those of `unable` for which the node lacks nothing."""
        self.doubted: Collection[str] = ()
        self._addresses: Collection[str] = ()

    @property
    def fit(self) -> bool:
        """Whether the node has no problem of its own, and obstacles do not block all of its addresses."""
        return not self.problems and not self._are_all_addresses_blocked

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """Why the node is unfit, or which addresses it cannot hold; empty if it can hold all."""
        causes = "; ".join(dict.fromkeys((*self.problems.values(), *self.obstacles.values())))
        if not causes:
            return ()
        if self.fit:
            return (Reason(Code.CANNOT_HOLD, (ADDRESS_SEPARATOR.join(self.obstacles), causes)),)
        return (Reason(Code.OTHER, (causes,)),)

    @property
    def note(self) -> str:
        return describe_reasons(self.reasons)

    def set_addresses(self, addresses: Collection[str]) -> None:
        """Set the addresses for which the node is a candidate, and drop the obstacles of all others."""
        self._addresses = addresses
        self.set_obstacles(self.obstacles)

    def set_problem(self, kind: str, problem: str) -> None:
        """Record a problem that makes the whole node unfit. An empty text clears the problem of this kind."""
        if problem:
            self.problems[kind] = problem
        else:
            self.problems.pop(kind, None)

    def set_obstacles(self, reasons: Mapping[str, str]) -> None:
        """Replace the reasons, by address, why the node cannot hold an address. Addresses for which it is no candidate are
        ignored."""
        self.obstacles = {address: reason for address, reason in reasons.items() if address in self._addresses}

    @property
    def _are_all_addresses_blocked(self) -> bool:
        return bool(self.obstacles) and len(self.obstacles) == len(self._addresses)
