"""The events of a floating address: each has a sentence for users, and fields for programs."""

from __future__ import annotations

from picluster.core.measures import NS_PER_MS
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import Cause
from picluster.core.model.timing import LAST_WRITER_WAIT_S


def make_takeover_event(floating: FloatingAddress, previous: str, cause: Cause, outage_ns: int) -> Event:
    """Return the event that this node has taken the address. `previous` is the previous holder; empty if there was none.
    `outage_ns` is the time since that holder's last sign."""
    took_ms = outage_ns / NS_PER_MS
    origin = (
        f"from {previous} ({cause.value}), {took_ms:.1f} ms after it was last heard" if previous else "as its first holder"
    )
    text = f"{floating.name} ({floating.address}) taken {origin}"
    return Event(EventKind.TOOK, Severity.INFO, text, floating.name, previous, cause.value, took_ms)


def make_release_event(floating: FloatingAddress, cause: Cause, successor: str) -> Event:
    """Return the event that the address was released on purpose. `successor` is empty if no node is fit to take over."""
    outlook = f"{successor} will take over" if successor else "no node is able to take over"
    text = f"{floating.name} released ({cause.value}), {outlook}"
    return Event(
        EventKind.RELEASED, Severity.INFO if successor else Severity.BAD, text, floating.name, successor, cause.value
    )


def make_leaving_event(floating: FloatingAddress, cause: Cause, successor: str) -> Event:
    """Return the event that the address will be handed over once its services have stopped. `successor` is the node that
    takes over; empty if none is chosen."""
    text = f"{floating.name} is leaving ({cause.value}): stopping its services" + (
        f", then {successor} takes over" if successor else ""
    )
    return Event(EventKind.LEAVING, Severity.INFO, text, floating.name, successor, cause.value)


def make_cancelled_handover_event(floating: FloatingAddress, cause: Cause, successor: str, problem: str) -> Event:
    """Return the event that the address stays here, because a planned handover was cancelled. `successor` is the node that
    was to take over, `cause` why the handover began, and `problem` why it was cancelled."""
    text = f"{floating.name} stays here ({cause.value} cancelled): {problem}"
    return Event(EventKind.STAYED, Severity.WARNING, text, floating.name, successor, problem)


def make_failure_event(floating: FloatingAddress, reason: str, successor: str) -> Event:
    """Return the event that the address was given up because of a failure. `reason` describes the failure. `successor`, the
    node that should take over, is stored in the event but is not in its text."""
    return Event(EventKind.LOST, Severity.BAD, f"{floating.name} given up: {reason}", floating.name, successor, reason)


def make_lost_majority_event(floating: FloatingAddress) -> Event:
    """Return the event that the address was given up because no majority renewed its lease."""
    text = f"{floating.name} given up: no majority of voters renewed the lease"
    return Event(EventKind.LOST, Severity.BAD, text, floating.name, reason=Cause.EXPIRED.value)


def make_late_renewal_event(floating: FloatingAddress, late_ns: int) -> Event:
    """Return the event that the address was given up because this node woke up too late to renew its lease. `late_ns` is the
    delay, which the text gives in milliseconds."""
    text = f"{floating.name} given up: this node was {late_ns // NS_PER_MS} ms late renewing the lease. Is it too busy?"
    return Event(EventKind.LOST, Severity.BAD, text, floating.name, reason=Cause.EXPIRED.value)


def make_holder_wait_event(floating: FloatingAddress, holder: str, cause: str) -> Event:
    """Return the event that the address is left to its last holder for a while. `cause` is a clause that says why the
    holder's silence proves nothing."""
    text = f"{floating.name} is reserved for {holder} for {LAST_WRITER_WAIT_S} s because {cause}"
    return Event(EventKind.LEASE, Severity.INFO, text, floating.name, holder)


def make_term_change_event(floating: FloatingAddress, term_ns: int, lease_ns: int) -> Event:
    """Return the event that the holder now claims leases of `term_ns`. It is a warning if they are longer than the
    configured `lease_ns`."""
    term_ms = term_ns // NS_PER_MS
    lease_ms = lease_ns // NS_PER_MS
    if term_ns > lease_ns:
        explanation = f"instead of {lease_ms} ms because renewals are late. Is a node too busy?"
        return Event(
            EventKind.LEASE, Severity.WARNING, f"leases of {floating.name} last {term_ms} ms {explanation}", floating.name
        )
    return Event(EventKind.LEASE, Severity.INFO, f"leases of {floating.name} last {lease_ms} ms again", floating.name)


def make_address_in_use_event(floating: FloatingAddress, mac: str) -> Event:
    """Return the event that the address was not taken, because a machine outside the cluster answered the probe."""
    text = f"{floating.name} ({floating.address}) is in use by another machine, {mac}, so it was not claimed"
    return Event(EventKind.CONFLICT, Severity.BAD, text, floating.name, reason=mac)


def make_conflict_event(floating: FloatingAddress, mac: str) -> Event:
    """Return the event that a machine outside the cluster claims the address while this node holds it."""
    text = f"another machine, {mac}, claims {floating.name} ({floating.address}); announcing again"
    return Event(EventKind.CONFLICT, Severity.BAD, text, floating.name, reason=mac)


def make_address_restored_event(floating: FloatingAddress) -> Event:
    """Return the event that the address was put back after something had removed it from its interface."""
    text = f"{floating.name} ({floating.address}) was removed from its interface and has been restored"
    return Event(EventKind.RESTORED, Severity.WARNING, text, floating.name)
