"""A client without a login. It asks a port or a route once, or throughout a move to measure the outage."""

from __future__ import annotations

import http.client
import socket
import ssl
import threading
import time
from collections.abc import Mapping
from dataclasses import replace

from picluster.apps.moves.proof.comparison import find_longest_gap_s, is_same_answer
from picluster.apps.moves.proof.observation import Endpoint, Entrance, Observation, Unknown
from picluster.services.health.answers import ANY_PATH, SILENCE, Answer
from picluster.services.system.page_requests import visit_page

CONNECT_S = 3.0
GREETING_S = 0.5
PAGE_S = 20.0
DNS_QUERY = b"pc\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x09localhost\x00\x00\x01\x00\x01"
"""This asks for the address of localhost (RFC 1035, section 4.1)."""
DNS_REFUSED = 5


def probe_first_time(entrance: Entrance, endpoint: Endpoint) -> Answer | Unknown:
    """Return what a port or route answers, as the baseline for later comparisons.

    Unlike `probe_entrance`, this finds out whether a port speaks HTTP, and whether its redirects vary.
    """
    if entrance.is_dns:
        return probe_entrance(entrance, endpoint)
    if not entrance.name:
        try:
            greeting = _await_greeting(endpoint, CONNECT_S)
        except OSError as error:
            return _classify_network_error(error, endpoint)
        if greeting is not None or not entrance.scheme:
            return Answer(is_given=greeting != b"")
    answer = probe_entrance(entrance, endpoint)
    if not entrance.name and (isinstance(answer, Unknown) or not answer.status):
        return Answer(is_given=True)
    if isinstance(answer, Answer) and answer.path:
        second_answer = probe_entrance(entrance, endpoint)
        if isinstance(second_answer, Answer) and second_answer.status == answer.status and second_answer.path != answer.path:
            return replace(answer, path=ANY_PATH)
    return answer


def probe_entrance(entrance: Entrance, place: Endpoint, connect_s: float = CONNECT_S) -> Answer | Unknown:
    """Return what a port or route answers at `place` to a DNS query, an HTTP request or a bare connection.

    No other machine is contacted, wherever a redirect leads. `connect_s` is the timeout for connecting. Network errors
    become the result, and are not raised.
    """
    try:
        if entrance.is_dns:
            return _ask_name_server(place, connect_s)
        if entrance.scheme:
            return _follow_redirects(entrance, place, connect_s)
        return Answer(is_given=_await_greeting(place, connect_s) != b"")
    except OSError as error:
        return _classify_network_error(error, place)
    except (http.client.HTTPException, ValueError):
        return Answer(is_given=True)


def _classify_network_error(error: OSError, endpoint: Endpoint) -> Answer | Unknown:
    """Return `SILENCE` for a refused or broken connection or a TLS error, and `Unknown` for others, such as a timeout."""
    if isinstance(error, ConnectionError | ssl.SSLError):
        return SILENCE
    return Unknown(f"this machine gets no response from {endpoint.host}")


def _ask_name_server(endpoint: Endpoint, timeout_s: float) -> Answer:
    """Send a DNS query over UDP, and return an answer that says whether the server replied without refusing it."""
    with socket.socket(socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET, socket.SOCK_DGRAM) as connection:
        connection.settimeout(timeout_s)
        connection.connect((endpoint.host, endpoint.port))
        connection.send(DNS_QUERY)
        reply = connection.recv(512)
    return Answer(is_given=len(reply) > 3 and reply[3] & 0xF != DNS_REFUSED)


def _await_greeting(endpoint: Endpoint, connect_s: float) -> bytes | None:
    """Connect by TCP, and return the first byte that the server sends, or None if it waits for its client.

    The bytes are empty if the connection is closed, as docker-proxy does when no program listens. `connect_s` is the timeout
    for connecting only. Raises OSError if the connection fails.
    """
    with socket.create_connection((endpoint.host, endpoint.port), connect_s) as connection:
        connection.settimeout(GREETING_S)
        try:
            return connection.recv(1)
        except TimeoutError:
            return None


def _follow_redirects(entrance: Entrance, endpoint: Endpoint, connect_s: float) -> Answer:
    """A route may redirect to the proxy's other port."""
    address = f"[{endpoint.host}]" if ":" in endpoint.host else endpoint.host
    authority = entrance.name or f"{address}:{endpoint.port}".removesuffix(":80")
    page = f"{entrance.scheme}://{authority}{entrance.path}"
    return visit_page(
        page, endpoint.host, endpoint.port, connect_s=connect_s, page_s=PAGE_S, may_change_port=bool(entrance.name)
    )


PROBE_INTERVAL_S = 0.5
WATCH_CONNECT_S = 1.0
"""The kernel repeats a lost SYN ever more rarely, which would lengthen the outage."""
MOST_GREETINGS = 30
"""A port without HTTP is left alone after so many answers. MySQL blocks a client that has hung up 100 times."""


class OutageClient:
    """Probes ports and routes from its creation until `stop`, and records when they answer.

    Only the answer from before the move counts, so a proxy's error page does not.
    """

    def __init__(self, expected: Mapping[Entrance, Answer]) -> None:
        """Start a thread for the old and for the new address of each entrance, which probes it for the expected answer."""
        self._expected = expected
        self._answered_s = {
            (entrance, endpoint): list[float]() for entrance in expected for endpoint in (entrance.old, entrance.new)
        }
        self._began_s = time.monotonic()
        self._stopped = threading.Event()
        for entrance, endpoint in self._answered_s:
            threading.Thread(target=self._probe_until_stopped, args=(entrance, endpoint), daemon=True).start()

    def stop(self) -> None:
        """Tell the probing threads to end, without waiting for them."""
        self._stopped.set()

    def measure_outages_s(self, last: Observation) -> dict[str, float]:
        """Return each app's longest outage, of the entrances that answer as before in the last observation."""
        outages_s: dict[str, float] = {}
        for entrance, expected in self._expected.items():
            answer = last.answers.get(entrance)
            if isinstance(answer, Answer) and is_same_answer(expected, answer):
                answered_s = self._answered_s[entrance, entrance.old] + self._answered_s[entrance, entrance.new]
                if not self._has_reached_greeting_limit(entrance, entrance.new):
                    answered_s.append(time.monotonic())
                gap_s = find_longest_gap_s([self._began_s, *answered_s])
                outages_s[entrance.app] = max(gap_s, outages_s.get(entrance.app, 0.0))
        return outages_s

    def _has_reached_greeting_limit(self, entrance: Entrance, endpoint: Endpoint) -> bool:
        """Return whether a port without HTTP has answered so often at its new address that probing it should end."""
        is_greeting = endpoint != entrance.old and not self._expected[entrance].status
        return is_greeting and len(self._answered_s[entrance, endpoint]) >= MOST_GREETINGS

    def _probe_until_stopped(self, entrance: Entrance, endpoint: Endpoint) -> None:
        """Probe one address of an entrance, and record the time of each expected answer, until `stop` or the limit of
        greetings.

        Silence at the new address of a port without HTTP discards the times that were recorded for it.
        """
        expected = self._expected[entrance]
        question = entrance if expected.status else replace(entrance, scheme="")
        while not self._stopped.is_set() and not self._has_reached_greeting_limit(entrance, endpoint):
            answer = probe_entrance(question, endpoint, WATCH_CONNECT_S)
            if isinstance(answer, Answer) and is_same_answer(expected, answer):
                self._answered_s[entrance, endpoint].append(time.monotonic())
            elif answer == SILENCE and not expected.status and endpoint != entrance.old:
                # While Podman starts a container, it accepts connections itself. Those were no answers.
                self._answered_s[entrance, endpoint].clear()
            self._stopped.wait(PROBE_INTERVAL_S)
