"""An independent checker: it records every grant and gate, and reports each violation of a safety rule.

The oracle does not ask a `Voter` what it has granted. It records each grant from the datagrams and their true times, by the
documented rule: from the receipt of the claim, for its term and the margin, on the voter's clock. So it finds a voter with
wrong records. A crash of the voter does not end its grant. The rules are checked at every true time at which one could be
broken.

    two holders     two machines answer for one address at the same true time
    unbacked        a gate is open, and the grants of a majority of the holder's voters do not last until it closes
    spoke too soon  a release was sent while the gate was open
    still there     a node on standby answers for an address
    two copies      a service that may not run twice runs on two machines at the same true time
    outdated        a paused service goes on, although another node has held its address meanwhile
    stays on        a node that a recovery gave up answers or runs a service, one lease after it has met a survivor

The first matters to users. The second is a step of the proof that the first cannot happen; a broken rule violates it much
earlier and more often.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass

from picluster.core.frozen import frozen_dataclass


class Breach(enum.Enum):
    """The violations that the oracle and the recovery check report."""

    TWO_HOLDERS = "two holders"
    UNBACKED = "unbacked"
    SPOKE_TOO_SOON = "spoke too soon"
    STILL_THERE = "still there"
    TWO_COPIES = "two copies"
    OUTDATED = "outdated"
    STAYS_ON = "stays on"
    DATA_LOST = "data lost"
    """An address was handed over on purpose to a node that lacked some of its data."""
    DARK = "dark"
    """An address was not held within the promised time after the faults."""
    RESTLESS = "restless"
    """An address moved without a reason after the faults."""
    UNEVEN = "uneven"
    """Among equal nodes one holds at least two addresses more than another."""
    MOVE_LOST = "move lost"
    """An address did not move as requested after the faults."""


@frozen_dataclass
class Violation:
    """One breach of a rule, with its true time and its description."""

    sin: Breach
    """The kind of the violation."""
    true_ns: int
    text: str

    def __str__(self) -> str:
        return f"{self.sin.value} at {self.true_ns / 1e6:.3f} ms: {self.text}"


@dataclass(slots=True)
class Promise:
    """A voter's grant to a node, valid until `until_ns`."""

    node: str
    incarnation: int
    number: int
    until_ns: int


@frozen_dataclass
class Opening:
    """A gate that is open until `until_ns` (true time), by the votes of `voters`."""

    node: str
    incarnation: int
    until_ns: int
    voters: tuple[str, ...]
    tie_breaker: bool = False
    """Whether the gateway may have replaced one vote. It gives no grant, so there is none to check."""


class Oracle:
    """The safety checker, which records grants, gates and services, and collects violations. All times are true times."""

    def __init__(self) -> None:
        self.violations: list[Violation] = []
        self.taken_ns: dict[str, int] = {}
        """When the present or latest holder of each address began to answer."""
        self.apart: set[str] = set()
        """Nodes that a recovery gave up, and that cannot know it yet. Each side has to be safe only by itself."""
        self._promises: dict[tuple[str, str], Promise] = {}
        self._openings: dict[str, dict[str, Opening]] = {}
        self.beginnings: list[tuple[str, str, str]] = []
        """Each time that a service began to run: its name, its node, and `started` or `resumed`."""
        self._undisturbed: dict[str, set[str]] = {}
        """The nodes, by service, that have started the service after any rival last held its address."""
        self._running: dict[str, set[str]] = {}
        self._complete_copies: dict[tuple[str, str], set[str]] = {}
        """The nodes that have all data that a service wrote on one node, by the service and that node."""

    # ── promises ────────────────────────────────────────────────────────────────────────────────────────────────────

    def record_grant(self, now_ns: int, voter: str, address: str, promise: Promise) -> None:
        """Record that a voter granted a claim (not only an `ask`). If that replaces another grant, check that node's
        majority. A further grant to the same incarnation of a node only updates the stored claim number and extends the
        end."""
        key = (voter, address)
        previous = self._promises.get(key)
        if previous is not None and (previous.node, previous.incarnation) == (promise.node, promise.incarnation):
            previous.number = promise.number
            previous.until_ns = max(previous.until_ns, promise.until_ns)
            return
        self._promises[key] = promise
        if previous is not None:
            self._check_majority(now_ns, address, previous.node)

    def record_release(self, now_ns: int, voter: str, address: str, node: str, incarnation: int, number: int) -> None:
        """Delete a voter's grant after a node's release of its claims up to `number`, and check that node's majority.
        Nothing happens unless the grant is for such a claim, and for this `incarnation` (run of the agent) of the node."""
        promise = self._promises.get((voter, address))
        if promise is None or (promise.node, promise.incarnation) != (node, incarnation) or promise.number > number:
            return
        del self._promises[voter, address]
        self._check_majority(now_ns, address, node)

    # ── gates ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def record_gate_opened(self, now_ns: int, address: str, opening: Opening) -> None:
        """Record that a kernel opened or extended a gate. Report a violation for a second holder or a missing majority.
        Rivals may no longer resume its paused service."""
        openings = self._openings.setdefault(address, {})
        for other in openings.values():
            if self._are_rivals(other.node, opening.node) and now_ns < other.until_ns:
                text = f"{address} is answered by {other.node} and by {opening.node}"
                self.violations.append(Violation(Breach.TWO_HOLDERS, now_ns, text))
        if not self.is_open(now_ns, address, opening.node):
            self.taken_ns[address] = now_ns
        openings[opening.node] = opening
        if undisturbed := self._undisturbed.get(address):
            undisturbed -= {node for node in undisturbed if self._are_rivals(node, opening.node)}
        self._check_majority(now_ns, address, opening.node)

    def record_gate_closed(self, address: str, node: str) -> None:
        """Record that a node's gate for the address was closed before its lease expired."""
        self._openings.get(address, {}).pop(node, None)

    def is_open(self, now_ns: int, address: str, node: str) -> bool:
        opening = self._openings.get(address, {}).get(node)
        return opening is not None and now_ns < opening.until_ns

    def holder_of(self, now_ns: int, address: str) -> str:
        """Return the node that answers for the address, or an empty string if none does."""
        for opening in self._openings.get(address, {}).values():
            if now_ns < opening.until_ns:
                return opening.node
        return ""

    # ── services ────────────────────────────────────────────────────────────────────────────────────────────────────

    def record_service_resumed(self, now_ns: int, service: str, node: str) -> None:
        """Record that a paused service goes on. Report a violation if another node has held its address meanwhile, or runs
        it."""
        self.beginnings.append((service, node, "resumed"))
        if node not in self._undisturbed.get(service, ()):
            text = f"{service} continues after a pause on {node}, though another node has held it"
            self.violations.append(Violation(Breach.OUTDATED, now_ns, text))
        self._record_service_running(now_ns, service, node)

    def record_service_started(self, now_ns: int, service: str, node: str) -> None:
        """Record that a service has started on the node, and report a violation if it runs elsewhere too."""
        self.beginnings.append((service, node, "started"))
        self._undisturbed.setdefault(service, set()).add(node)
        self._record_service_running(now_ns, service, node)

    def _record_service_running(self, now_ns: int, service: str, node: str) -> None:
        """Record that the service runs on the node and outdates its copies. Report a violation if a rival runs it too."""
        running = self._running.setdefault(service, set())
        running.add(node)
        self._complete_copies[service, node] = set()
        if any(self._are_rivals(other, node) for other in running):
            text = f"{service} runs on {' and on '.join(sorted(running))}"
            self.violations.append(Violation(Breach.TWO_COPIES, now_ns, text))

    def record_data_copied(self, service: str, node: str, successor: str) -> None:
        """Record that the successor has all of the node's data, unless the service still runs there and so writes more."""
        if node not in self._running.get(service, ()):
            self._complete_copies.setdefault((service, node), set()).add(successor)

    def check_handover(self, now_ns: int, service: str, node: str, successor: str) -> None:
        """Report a violation if the service is handed to a successor that lacks data written on the node."""
        if successor not in self._complete_copies.get((service, node), {successor}):
            self.violations.append(
                Violation(Breach.DATA_LOST, now_ns, f"{service} moves to {successor} without data of {node}")
            )

    def record_service_ended(self, service: str, node: str) -> None:
        self._running.get(service, set()).discard(node)

    # ── recoveries ──────────────────────────────────────────────────────────────────────────────────────────────────

    def list_activities(self, now_ns: int, node: str) -> list[str]:
        """Return the addresses for which the node answers, and the services that it runs."""
        addresses = [address for address in self._openings if self.is_open(now_ns, address, node)]
        return addresses + [f"service {service}" for service, nodes in self._running.items() if node in nodes]

    def _are_rivals(self, node: str, other: str) -> bool:
        """Return whether these are two different nodes on the same side of a recovery, which must never serve at once."""
        return node != other and (node in self.apart) == (other in self.apart)

    # ── messages ────────────────────────────────────────────────────────────────────────────────────────────────────

    def check_release_sent(self, now_ns: int, address: str, node: str) -> None:
        """Report a violation if the node sends a release while it still answers for the address."""
        if self.is_open(now_ns, address, node):
            text = f"{node} sent a release of {address}, and still answers for it"
            self.violations.append(Violation(Breach.SPOKE_TOO_SOON, now_ns, text))

    def check_standby(self, now_ns: int, node: str, open_addresses: tuple[str, ...]) -> None:
        """Report a violation if a node on standby still answers for any address."""
        if open_addresses:
            text = f"{node} is on standby, and answers for {', '.join(open_addresses)}"
            self.violations.append(Violation(Breach.STILL_THERE, now_ns, text))

    def _check_majority(self, now_ns: int, address: str, node: str) -> None:
        """Report a violation if the node's gate is open, and the grants of a majority do not last until it closes."""
        opening = self._openings.get(address, {}).get(node)
        if opening is None or now_ns >= opening.until_ns:
            return
        lasting_grants = 0
        for voter in opening.voters:
            promise = self._promises.get((voter, address))
            if promise is not None and promise.node == node and promise.incarnation == opening.incarnation:
                lasting_grants += promise.until_ns >= opening.until_ns
        if 2 * (lasting_grants + opening.tie_breaker) <= len(opening.voters) + opening.tie_breaker:
            time_left = f"{(opening.until_ns - now_ns) / 1e6:.3f} ms"
            voter_count = len(opening.voters)
            backing = f"only {lasting_grants} of {voter_count} grants last as long"
            text = f"{node} answers for {address} for {time_left} more; {backing}"
            self.violations.append(Violation(Breach.UNBACKED, now_ns, text))
