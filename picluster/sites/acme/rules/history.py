"""What a node knows of one domain: its certificate, and the recent attempts of all nodes to get one.

Nodes merge their histories in any order, with the same result. Times are seconds since 1970.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, field

from picluster.sites.acme.settings import Domain

KEPT = 12
"""So many failed attempts are remembered, and as many others."""


class Outcome(enum.IntEnum):
    UNKNOWN = 0
    """It goes on, or its node has died meanwhile."""
    FAILED = 1
    ISSUED = 2


@dataclass(frozen=True, slots=True)
class Attempt:
    at_s: float
    node: str
    names: tuple[str, ...]
    server: str
    setup: str
    """A digest of the settings and credentials that it used."""
    outcome: Outcome = Outcome.UNKNOWN
    problem: str = ""


@dataclass(frozen=True, slots=True)
class Issued:
    pem: str = field(repr=False)
    """The private key, the certificate and its chain."""
    names: tuple[str, ...]
    server: str
    begins_s: float
    ends_s: float

    def suits(self, domain: Domain) -> bool:
        return self.server == domain.server and set(domain.names) <= set(self.names)

    def share_left(self, now_s: float) -> float:
        return (self.ends_s - now_s) / max(1.0, self.ends_s - self.begins_s)


@dataclass(frozen=True, slots=True)
class History:
    issued: Issued | None = None
    attempts: tuple[Attempt, ...] = ()
    """Oldest first."""


def merged(domain: Domain, one: History, other: History) -> History:
    """The authority's clock decides which certificate is newer, since that of a Pi may be wrong."""
    certificates = filter(None, (one.issued, other.issued))
    issued = max(certificates, key=lambda found: (found.suits(domain), found.begins_s, found.pem), default=None)
    ordered = sorted((*one.attempts, *other.attempts), key=lambda attempt: (attempt.at_s, attempt.node, attempt.outcome))
    attempts = {(attempt.at_s, attempt.node): attempt for attempt in ordered}.values()
    failed = [attempt for attempt in attempts if attempt.outcome is Outcome.FAILED]
    others = [attempt for attempt in attempts if attempt.outcome is not Outcome.FAILED]
    kept = {*failed[-KEPT:], *others[-KEPT:]}
    return History(issued, tuple(attempt for attempt in attempts if attempt in kept))
