"""The lease terms that this node may grant as a voter: each is recorded first, for a restart within this boot."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from picluster.core.interfaces import BootRecord
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import Configuration
from picluster.failover.voter import RememberedTerm, quarantine_ns


class GrantedTerms:
    """The recorded lease terms. An address with its own timing has its own term; all others share that of the empty
    name."""

    def __init__(self, boot: BootRecord, emit: Callable[[Event], None]) -> None:
        self._boot = boot
        self._emit = emit
        self._unwritten_us = 0
        """The longest term that could not be recorded."""

    def restore_terms(self, configuration: Configuration, now_ns: int) -> Mapping[str, RememberedTerm]:
        """Return, by address, the lease term that a voter which starts now may grant, and from when on it may vote. The
        empty name stands for the term that all addresses share.

        The terms are the longer ones of the configuration and of earlier runs, and are recorded.
        """
        earlier_us = self._boot.terms_us()
        uptime_ns = self._boot.uptime_ns()
        configured_us = {"": configuration.timing.lease_ns // 1_000}
        configured_us |= {
            address.name: address.timing.lease_ns // 1_000
            for address in configuration.addresses
            if address.timing is not None
        }
        terms_by_address = {}
        for name in {**configured_us, **earlier_us}:
            before_us = max(earlier_us.get(name, 0), earlier_us.get("", 0)) if earlier_us else None
            term_us = self.record_term(max(configured_us.get(name, 0), before_us or 0), name)
            terms_by_address[name] = RememberedTerm(term_us, now_ns + quarantine_ns(before_us, uptime_ns))
        return terms_by_address

    def record_configured_terms(self, configuration: Configuration) -> Mapping[str, int]:
        """Record the lease terms of a newer configuration, so that the first claim for a longer lease is not refused.

        Returns the recorded term in microseconds for each address with its own timing.
        """
        terms_us = {
            address.name: address.timing.lease_ns // 1_000
            for address in configuration.addresses
            if address.timing is not None
        }
        return {name: self.record_term(term_us, name) for name, term_us in terms_us.items()}

    def record_term(self, term_us: int, address: str = "") -> int:
        """Record a lease term for a restart, and return the longest term on record for the address.

        An empty `address` means the term that all addresses share. A failure to write is reported as an event, and the
        earlier record counts. Returns 0 if there is none; then this node grants nothing. `term_us` is the length of a lease.
        Further failures are reported only for longer terms.
        """
        try:
            self._boot.remember_term(term_us, address)
        except OSError as error:
            if term_us > self._unwritten_us:
                self._unwritten_us = term_us
                text = f"this voter refuses leases of {term_us // 1_000} ms because it cannot save them: {error}"
                self._emit(Event(EventKind.NOT_COVERED, Severity.BAD, text, reason=str(error)))
        terms_us = self._boot.terms_us()
        return max(terms_us.get(address, 0), terms_us.get("", 0))
