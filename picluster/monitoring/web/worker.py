"""The HTTP server of a node, in the companion: status page and metrics."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from functools import partial

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import QUIET_S, CompanionPart, Worker
from picluster.agent.configuration import Mode, NodeSettings
from picluster.core.local_names import LocalNames
from picluster.core.model.serialization import Plain
from picluster.errors import PowerError
from picluster.monitoring.web.page_access import is_served_at
from picluster.monitoring.web.settings import Http

ANSWER_S = 1.0
"""How long another node may take to answer a request for its counters."""
RETRY_COUNTERS_S = 1.0
"""The time between two requests for the counters of other nodes, until one of them has answered."""
HEARTBEAT_DELAY_S = 1.0
"""The time after an event by which the heartbeats of all nodes show its result."""
QUEUE_DELAY_S = 3.0
"""How much later the moves are counted while many apps start here, each with several events."""


def threads(place: NodeSettings, watch: AgentClient) -> Iterator[CompanionPart]:
    """Yield the companion's thread that serves the HTTP pages, unless the inventory switches them off."""
    http = place.inventory.setting(Http)
    if http is not None:
        yield CompanionPart("pages", partial(serve, place, http, watch))


def serve(place: NodeSettings, http: Http, watch: AgentClient) -> None:
    """Answer HTTP requests, and keep the move counters in step with the other nodes, until the companion ends."""
    from picluster.core.system.network.home_clients import HomeClients  # noqa: PLC0415
    from picluster.core.system.network.http_server import listen, serve_in_background  # noqa: PLC0415  only nodes that serve pages need it
    from picluster.monitoring.web.counters import CounterSync  # noqa: PLC0415
    from picluster.monitoring.web.routes import Redirects, Routes  # noqa: PLC0415

    host = "127.0.0.1" if place.mode is Mode.LOOPBACK else ""
    routes = Routes(place.node.name, watch.get_snapshot, time.monotonic)
    counter_sync = CounterSync(place.node.name, place.inventory, http, fetch_counters)
    listener = listen(http.port or place.node.port, host)
    clients = HomeClients((*http.clients, *filter(None, [place.inventory.subnet])), http.names)
    redirects = Redirects((place.inventory.setting(LocalNames) or LocalNames()).names)
    with serve_in_background(
        listener,
        routes.page,
        partial(is_served_at, networks=http.networks),
        clients=clients,
        by_name=lambda host, target: redirects.find_redirect(host, target) or routes.page_by_name(host, target),
    ) as server:
        while not watch.ended:
            server.run_between_answers(routes.update_counters)
            counter_sync.fetch_if_due(
                watch.get_snapshot,
                lambda peer_counts: server.run_between_answers(partial(routes.adopt_counters, peer_counts)),
            )
            watch.wait(QUIET_S if counter_sync.settled else RETRY_COUNTERS_S)
            watch.rest(HEARTBEAT_DELAY_S)
            if place.inventory.services:
                watch.await_start_queue(QUEUE_DELAY_S)


def fetch_counters(host: str, port: int) -> Mapping[str, Plain]:
    """Fetch the move counters of another node by HTTP. Raises PowerError if it does not answer."""
    from picluster.monitoring.system.page_client import fetch_json  # noqa: PLC0415  only nodes that serve pages need it
    from picluster.monitoring.web.counters import COUNTERS  # noqa: PLC0415

    try:
        return fetch_json(host, port, COUNTERS, ANSWER_S)
    except (OSError, ValueError) as error:
        raise PowerError(f"{host} port {port} does not report its counters: {error}") from error


PART = Worker(threads)
