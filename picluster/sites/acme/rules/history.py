"""What a node knows of one domain: its certificate, and the recent attempts of all nodes to get one.

Nodes merge their histories in any order, with the same result. Times are seconds since 1970.
"""

from __future__ import annotations

import enum
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.sites.acme.settings import Domain

KEPT_ATTEMPTS = 12
"""A history keeps this many failed attempts, and as many other attempts."""


class Outcome(enum.IntEnum):
    UNKNOWN = 0
    """The attempt is still running, or its node died during it."""
    FAILED = 1
    ISSUED = 2


@frozen_dataclass
class Attempt:
    """One run of lego on one node."""

    at_s: float
    node: str
    names: tuple[str, ...]
    server: str
    setup: str
    """A digest of the settings and credentials that the attempt used."""
    outcome: Outcome = Outcome.UNKNOWN
    problem: str = ""


@frozen_dataclass
class IssuedCertificate:
    """A certificate from a public authority, with its private key."""

    pem: str = field(repr=False)
    """The private key, the certificate and its chain."""
    names: tuple[str, ...]
    server: str
    begins_s: float
    ends_s: float

    def suits(self, domain: Domain) -> bool:
        """Return whether this certificate is from the domain's ACME server, and covers all names of the domain."""
        return self.server == domain.server and set(domain.names) <= set(self.names)

    def share_left(self, now_s: float) -> float:
        """Return the fraction of the certificate's lifetime that remains; it is negative after the expiry."""
        return (self.ends_s - now_s) / max(1.0, self.ends_s - self.begins_s)


@frozen_dataclass
class CertificateHistory:
    """The current certificate of a domain, and the recent attempts to get one."""

    issued: IssuedCertificate | None = None
    attempts: tuple[Attempt, ...] = ()
    """The recent attempts of all nodes, oldest first."""


def merge_certificate_histories(domain: Domain, first: CertificateHistory, second: CertificateHistory) -> CertificateHistory:
    """Combine two histories into one with the newest suitable certificate and the recent attempts of both.

    The authority's clock decides which certificate is newer, since the clock of a Pi may be wrong.
    """
    certificates = filter(None, (first.issued, second.issued))
    issued = max(
        certificates,
        key=lambda certificate: (certificate.suits(domain), certificate.begins_s, certificate.pem),
        default=None,
    )
    sorted_attempts = sorted(
        (*first.attempts, *second.attempts), key=lambda attempt: (attempt.at_s, attempt.node, attempt.outcome)
    )
    attempts = {(attempt.at_s, attempt.node): attempt for attempt in sorted_attempts}.values()
    failed_attempts = [attempt for attempt in attempts if attempt.outcome is Outcome.FAILED]
    other_attempts = [attempt for attempt in attempts if attempt.outcome is not Outcome.FAILED]
    recent_attempts = {*failed_attempts[-KEPT_ATTEMPTS:], *other_attempts[-KEPT_ATTEMPTS:]}
    return CertificateHistory(issued, tuple(attempt for attempt in attempts if attempt in recent_attempts))
