"""The HTTP routes: each path, and the page that is made for it from a snapshot of the cluster."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from urllib.parse import quote

from picluster.core.conditions.cluster import build_status_json
from picluster.core.frozen import replace
from picluster.core.local_names import DOMAIN, LocalName
from picluster.core.model.http_page import Page
from picluster.core.model.serialization import Plain
from picluster.core.model.snapshot import ClusterSnapshot, Health
from picluster.core.texts.links import find_link
from picluster.errors import ControlError
from picluster.monitoring.web.counters import MoveCounters
from picluster.monitoring.web.files import shipped
from picluster.monitoring.web.grafana import build_grafana_dashboard
from picluster.monitoring.web.metrics import CONTENT_TYPE, build_cluster_metrics, format_metrics
from picluster.monitoring.web.status_page import render_agent_error, render_main_element, render_whole_page

HTML = "text/html; charset=utf-8"
JSON = "application/json"
HOLDER = "/holder/"


class Routes:
    """The pages of one node. Not thread-safe: one thread at a time makes a page."""

    def __init__(self, reporter: str, take_snapshot: Callable[[], ClusterSnapshot], now_s: Callable[[], float]) -> None:
        """Set up the table of pages and the move counters.

        `reporter` is the node's name, or empty for an observer. `take_snapshot` raises ControlError if it fails. `now_s`
        reads a monotonic clock.
        """
        self._reporter = reporter
        self._take_snapshot = take_snapshot
        self._now_s = now_s
        self._move_counters = MoveCounters()
        self._pages: Mapping[str, Callable[[], Page]] = {
            "/": lambda: self._serve_status_page(whole=True),
            "/now": lambda: self._serve_status_page(whole=False),
            "/health": self._serve_health,
            "/status.json": self._serve_status_json,
            "/metrics": self._serve_metrics,
            "/counters.json": self._serve_counters,
            "/rules.yml": lambda: Page(shipped("rules.yml")),
            "/grafana.json": lambda: _make_json_page(build_grafana_dashboard()),
        }

    def page(self, path: str) -> Page:
        """Return the HTTP response for a path such as `/health`: 404 for an unknown path, and 503 if the agent does not
        answer."""
        try:
            if path.startswith(HOLDER):
                return self._serve_holder(path.removeprefix(HOLDER))
            if path in self._pages:
                return self._pages[path]()
        except ControlError as error:
            return Page(f"unknown: {error}\n", status=HTTPStatus.SERVICE_UNAVAILABLE)
        known_paths = " ".join([*self._pages, f"{HOLDER}NAME"])
        return Page(f"there is no {path}; available: {known_paths}\n", status=HTTPStatus.NOT_FOUND)

    def page_by_name(self, host: str, target: str) -> Page | None:
        """Return the status page with links in `.local` for a visitor who has used such a name, and else None."""
        path = target.partition("?")[0]
        if host.partition(":")[0].endswith(DOMAIN) and path in ("/", "/now"):
            return self._serve_status_page(whole=path == "/", is_local=True)
        return None

    def update_counters(self) -> None:
        """Update the move counters from a new snapshot, unless the agent does not answer."""
        with suppress(ControlError):
            self._snapshot_and_count()

    def adopt_counters(self, peer_counts: Plain) -> None:
        self._move_counters.adopt_counts(peer_counts, self._now_s())

    def _snapshot_and_count(self) -> ClusterSnapshot:
        snapshot = self._take_snapshot()
        self._move_counters.count_moves(snapshot, self._now_s())
        return snapshot

    def _serve_status_page(self, *, whole: bool, is_local: bool = False) -> Page:
        """Return the HTML status page, either `whole` or only its changing part; with status 503 if the agent does not
        answer."""
        status = HTTPStatus.OK
        try:
            snapshot = self._snapshot_and_count()
            main = render_main_element(_localize_links(snapshot) if is_local else snapshot, self._reporter)
        except ControlError as error:
            main = render_agent_error(self._reporter, str(error))
            status = HTTPStatus.SERVICE_UNAVAILABLE
        return Page(render_whole_page(main) if whole else main, HTML, status)

    def _serve_health(self) -> Page:
        """Return the cluster's health in one word for external monitors, with status 503 if it is down but not if
        degraded."""
        health = self._snapshot_and_count().health
        status = HTTPStatus.SERVICE_UNAVAILABLE if health is Health.DOWN else HTTPStatus.OK
        return Page(f"{health.value}\n", status=status)

    def _serve_holder(self, address: str) -> Page:
        """Return the name of the address's holder for load balancers, with status 200 if that is this node and otherwise
        503."""
        floating = next((floating for floating in self._snapshot_and_count().addresses if floating.name == address), None)
        if floating is None:
            return Page(f"there is no floating address {address}\n", status=HTTPStatus.NOT_FOUND)
        is_here = floating.holder is not None and floating.holder == self._reporter
        return Page(f"{floating.holder or 'nobody'}\n", status=HTTPStatus.OK if is_here else HTTPStatus.SERVICE_UNAVAILABLE)

    def _serve_status_json(self) -> Page:
        snapshot = self._snapshot_and_count()
        status = {"teller": self._reporter, **build_status_json(snapshot)}
        return _make_json_page(status)

    def _serve_metrics(self) -> Page:
        return Page(format_metrics(build_cluster_metrics(self._snapshot_and_count(), self._move_counters)), CONTENT_TYPE)

    def _serve_counters(self) -> Page:
        self._snapshot_and_count()
        return _make_json_page(self._move_counters.export_counts(self._now_s()))


class Redirects:
    """Sends a browser that has asked for port 80 to the page's own port (`picluster.sites.name_redirects`)."""

    def __init__(self, names: Sequence[LocalName]) -> None:
        pages = [local for local in names if local.port]
        apps = [local for local in pages if local.app]
        counts = Counter(local.address for local in apps)
        self._by_name = {local.name: local for local in pages}
        self._by_address = {local.address: local for local in apps if counts[local.address] == 1}

    def find_redirect(self, host: str, target: str) -> Page | None:
        """`host` is the request's header. With a port it matches nothing, so the status page stays at every address."""
        local = self._by_name.get(host) or (self._by_address.get(host) if target == "/" else None)
        if local is None or (local.scheme, local.port) == ("http", 80):
            return None
        path = quote(target.encode("latin-1"), safe="/?&=%+,;:@!$'()*[]") if target.startswith("/") else "/"
        url = f"{local.scheme}://{host}:{local.port}{path}"
        return Page(f"{url}\n", status=HTTPStatus.TEMPORARY_REDIRECT, location=url)


def _localize_links(snapshot: ClusterSnapshot) -> ClusterSnapshot:
    """Return the snapshot with links for a visitor who resolves `.local`. One in the VPN, for example, does not."""
    return replace(snapshot, services=tuple(replace(view, link=find_link(snapshot, view)) for view in snapshot.services))


def _make_json_page(content: object) -> Page:
    return Page(json.dumps(content, indent=2, ensure_ascii=False) + "\n", JSON)
