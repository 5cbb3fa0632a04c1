"""Judges a new version without a health check by its home page: one that has worked must not turn into a server error.

Any other change of the page may be intended, and a page that gives no answer at all is left to the check of its port.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port
from picluster.core.model.services import Check, CheckKind, Service
from picluster.services.health.answers import NON_HTTP_PORTS, Answer

HTTPS_PORTS = (443, 8443, 9443)
MOST_PORTS = 3
"""Each port that does not speak HTTP may delay the update by `PAGE_S`."""
PAGE_S = 5
STARTING_STATUSES = (502, 503, 504)
"""A program answers so while it starts, and a web server while it waits for the program behind it."""


@frozen_dataclass
class HomePage(Check):
    """An HTTP check that follows redirects, and fails only for a server error."""

    only_if_starting: bool = False
    """Whether only the `STARTING_STATUSES` count."""

    def find_problem(self, answer: Answer) -> str:
        is_error = answer.is_given and not answer.is_working
        counts = answer.status in STARTING_STATUSES if self.only_if_starting else is_error
        return f"its home page worked before, and now answers {answer.status}" if counts else ""


@frozen_dataclass
class WorkingPage:
    """The port at which a service's home page has worked before an update."""

    service: str
    port: Port


def find_working_pages(running: Iterable[Service], visit: Callable[[HomePage], Answer]) -> tuple[WorkingPage, ...]:
    """Ask each running service at the first of its ports that speaks HTTP."""
    pages = []
    for service in running:
        for port in _list_web_ports(service)[:MOST_PORTS]:
            if (answer := visit(_build_check(port))).status:
                pages += [WorkingPage(service.name, port)] if answer.is_working else []
                break
    return tuple(pages)


def choose_home_page(service: Service, working: Sequence[WorkingPage]) -> HomePage | None:
    """Return the check for this version of a service, or None if it has a health check, or its page has not worked.

    The page may have moved to another port of the container, and a port of the node to another container.
    """
    ports = [] if service.check else _list_web_ports(service)
    own = [page.port.inside for page in working if page.service == service.name]
    published = [(page.port.number, page.port.at) for page in working]
    same_ports = (port for port in ports if port.inside in own or (port.number, port.at) in published)
    port = next(same_ports, ports[0] if own and ports else None)
    return _build_check(port) if port else None


def _list_web_ports(service: Service) -> list[Port]:
    return [port for port in service.ports if port.protocol == "tcp" and port.inside not in NON_HTTP_PORTS]


def _build_check(port: Port) -> HomePage:
    url = f"{'https' if port.inside in HTTPS_PORTS else 'http'}://{port.at or '127.0.0.1'}:{port.number}/"
    return HomePage(CheckKind.HTTP, (url,), timeout_s=PAGE_S)
