"""Keeps the certificate of one domain on one node: learns from the other nodes, and renews it if this node has to."""

from __future__ import annotations

import hashlib
import json
import threading
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import PiclusterError
from picluster.sites.acme.rules.history import (
    Attempt,
    CertificateHistory,
    IssuedCertificate,
    Outcome,
    merge_certificate_histories,
)
from picluster.sites.acme.rules.notes import find_renewal_problem
from picluster.sites.acme.rules.schedule import compute_next_attempt_s, needs_new_certificate
from picluster.sites.acme.settings import Domain

EXCHANGE_S = 60.0
"""The usual time between two exchanges of histories."""
URGENT_EXCHANGE_S = 3.0
"""The time between exchanges while a certificate is due, or while a live node has not answered."""
PATIENCE_S = 120.0
"""How long a renewal waits for a living node that does not answer, since it may have a newer certificate."""


@frozen_dataclass
class RenewalView:
    """The cluster, as this node's agent sees it."""

    node: str
    holds_proxy: bool
    peers: tuple[tuple[str, int], ...]
    """Address and port of the other members that are alive."""


@frozen_dataclass
class RenewerDependencies:
    """The functions through which a renewer reaches the cluster, lego, the disk, the clocks and the log."""

    view: Callable[[], RenewalView]
    """Asks the local agent about the cluster. Raises PiclusterError."""
    call: Callable[[tuple[str, int], dict[str, Any]], dict[str, Any]]
    """Sends a message to the peer at an address and port, and returns the reply. Raises PiclusterError."""
    request_certificate: Callable[[Domain, Mapping[str, str]], IssuedCertificate]
    """Runs lego for a domain with its credentials. Raises PiclusterError."""
    keep: Callable[[str, CertificateHistory], None]
    """Stores the history of a domain, and lets HAProxy serve its certificate. Raises OSError."""
    wall_s: Callable[[], float]
    monotonic_s: Callable[[], float]
    say: Callable[[str], None]


class Renewer:
    """Keeps one domain's certificate current on this node. Other threads may call `answer` while `turn` runs."""

    def __init__(
        self, domain: Domain, credentials: Mapping[str, str], history: CertificateHistory, dependencies: RenewerDependencies
    ) -> None:
        self.domain = domain
        self.history = history
        self._credentials = credentials
        self._dependencies = dependencies
        self._setup_digest = hashlib.sha256(
            json.dumps([to_plain(domain), sorted(credentials.items())]).encode()
        ).hexdigest()[:16]
        self._lock = threading.Lock()
        self._saved_history: CertificateHistory | None = None
        self._save_problem = ""
        self._is_requesting = False
        self._last_exchange_s = -EXCHANGE_S
        self._all_answered = False
        self._unanswered_since_s: float | None = None

    @property
    def note(self) -> Reason | None:
        """The problem to report about this domain's certificate, or None if all is well."""
        if self._save_problem:
            return make_reason(Code.CERTIFICATE_UNSAVED, self.domain.name, self._save_problem)
        return find_renewal_problem(self.domain, self._setup_digest, self.history, self._dependencies.wall_s())

    def answer(self, message: Mapping[str, Any]) -> dict[str, Any]:
        """Merge the history from another node's message, and return a reply with the merged history."""
        self._merge_history(from_plain(CertificateHistory, message["history"]))
        return self._build_message()

    def turn(self) -> None:
        """Save the history, exchange it with the peers when that is due, and renew the certificate if this node has to.

        The call blocks for as long as lego runs.
        """
        self._save_history()
        is_urgent = self._may_request() or not self._all_answered
        if self._dependencies.monotonic_s() < self._last_exchange_s + (URGENT_EXCHANGE_S if is_urgent else EXCHANGE_S):
            return
        view = self._exchange_histories()
        if self._save_history() and view is not None and view.holds_proxy and self._may_request():
            self._request_certificate(view.node)

    def _may_request(self) -> bool:
        """Return whether a new certificate is due and the rate limits allow an attempt now."""
        now_s = self._dependencies.wall_s()
        history = self.history
        return needs_new_certificate(self.domain, history, now_s) and now_s >= compute_next_attempt_s(
            self.domain, self._setup_digest, history, now_s
        )

    def _request_certificate(self, node: str) -> None:
        """Run lego for a new certificate, and record and share the outcome.

        The other nodes learn of the attempt first, so that it counts even if this node dies.
        """
        domain = self.domain
        attempt = Attempt(self._dependencies.wall_s(), node, domain.names, domain.server, self._setup_digest)
        self._is_requesting = True
        self._merge_history(CertificateHistory(attempts=(attempt,)))
        self._save_history()
        self._exchange_histories()
        self._dependencies.say(f"requesting a certificate for {' and '.join(domain.names)}")
        try:
            issued = self._dependencies.request_certificate(domain, self._credentials)
        except PiclusterError as error:
            self._merge_history(CertificateHistory(attempts=(replace(attempt, outcome=Outcome.FAILED, problem=str(error)),)))
            now_s = self._dependencies.wall_s()
            pause_s = max(0.0, compute_next_attempt_s(domain, self._setup_digest, self.history, now_s) - now_s)
            self._dependencies.say(
                f"no new certificate for {domain.name}: {error}. The next attempt is in {pause_s / 60:.0f} min"
            )
        else:
            self._merge_history(CertificateHistory(issued, (replace(attempt, outcome=Outcome.ISSUED),)))
        self._is_requesting = False
        self._exchange_histories()
        self._save_history()

    def _exchange_histories(self) -> RenewalView | None:
        """Exchange histories with all live members, and return the agent's view of the cluster.

        Return None if this node should not renew now: its agent is down, a peer runs lego, or a peer's answer is still
        awaited. The renewer remembers the time of this exchange, whether all peers have answered, and since when one has
        not. A silent peer is awaited for `PATIENCE_S` at most.
        """
        now_s = self._dependencies.monotonic_s()
        self._last_exchange_s = now_s
        self._all_answered = False
        try:
            view = self._dependencies.view()
        except PiclusterError:
            return None  # the agent restarts, and then this node holds no address
        answers = [self._exchange_with_peer(peer) for peer in view.peers]
        self._all_answered = None not in answers
        if self._all_answered:
            self._unanswered_since_s = None
        elif self._unanswered_since_s is None:
            self._unanswered_since_s = now_s
        is_waiting = self._unanswered_since_s is not None and now_s < self._unanswered_since_s + PATIENCE_S
        return None if is_waiting or any(answers) else view

    def _exchange_with_peer(self, peer: tuple[str, int]) -> bool | None:
        """Exchange histories with one peer. Return whether the peer is running lego, or None if it does not answer."""
        try:
            answer = self._dependencies.call(peer, self._build_message())
            self._merge_history(from_plain(CertificateHistory, answer["history"]))
        except (PiclusterError, LookupError, TypeError, ValueError) as error:
            if self._unanswered_since_s is None:
                cause = error if isinstance(error, PiclusterError) else "its response cannot be read"  # it may quote a key
                self._dependencies.say(f"cannot exchange certificates with {peer[0]}, port {peer[1]}: {cause}")
            return None
        return bool(answer.get("requesting"))

    def _build_message(self) -> dict[str, Any]:
        """Return the message that tells a peer this node's history, and whether this node is running lego."""
        return {"domain": self.domain.name, "history": to_plain(self.history), "requesting": self._is_requesting}

    def _merge_history(self, history: CertificateHistory) -> None:
        with self._lock:
            self.history = merge_certificate_histories(self.domain, self.history, history)

    def _save_history(self) -> bool:
        """Store the history and serve its certificate, if the history has changed. Return False if that fails.

        A failure is remembered, and logged unless it is the same as the last one. A success clears it.
        """
        history = self.history
        if history != self._saved_history:
            try:
                self._dependencies.keep(self.domain.name, history)
            except OSError as error:
                if (problem := error.strerror or str(error)) != self._save_problem:
                    self._dependencies.say(str(make_reason(Code.CERTIFICATE_UNSAVED, self.domain.name, error)))
                self._save_problem = problem
                return False
            self._saved_history = history
        self._save_problem = ""
        return True
