"""Adds what is known of an image to the checks of its service, where the owner's settings say nothing.

None of this is part of the service's version, so a new entry in `known_images.toml` restarts nothing.
"""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.containers import Port
from picluster.core.model.services import WATCH_S, Check, CheckKind, Service, StartingPage
from picluster.inventory.images.known_images import KnownImage, find_known_image
from picluster.inventory.service_spec import START_S


def apply_known_times(service: Service) -> Service:
    """The owner's own times hold. But an app's `start_s` may have been derived from its Compose file, so it is raised."""
    known = _look_up(service)
    start_s = max(service.start_s, known.start_s) if service.app or service.start_s == START_S else service.start_s
    watch_s = known.watch_s if known.watch_s and service.watch_s == WATCH_S else service.watch_s
    return replace(service, start_s=start_s, watch_s=watch_s)


def find_port_check(service: Service) -> Check | None:
    """Return a check of the service's first TCP port. In the node's network, its settings may name none."""
    port = _find_node_port(service, _look_up(service).port)
    return service.port_check or (Check(CheckKind.TCP, (str(port.number),)) if port else None)


def find_starting_page(service: Service) -> StartingPage | None:
    known = _look_up(service)
    port = _find_node_port(service, known.port)
    if port is None or known.starting_page is None:
        return None
    url = f"http://127.0.0.1:{port.number}{known.starting_page['path']}"
    return StartingPage(CheckKind.HTTP, (url,), at=port.at, text=known.starting_page["text"])


def advise_on_setup(service: Service) -> str:
    """Return where the owner has to set up a program that does not answer before that, or an empty string."""
    port = _find_node_port(service, _look_up(service).setup_port)
    place = port and (f"http://{port.at}:{port.number}" if port.at else f"its port {port.number}")
    return f"a new {service.name} is not ready until you complete its setup at {place}" if place else ""


def _look_up(service: Service) -> KnownImage:
    return find_known_image(service.container.image) if service.container else KnownImage()


def _find_node_port(service: Service, inside: int) -> Port | None:
    if inside and service.container and service.container.uses_host_network:
        return Port(inside, inside)
    return next((port for port in service.ports if (port.inside, port.protocol) == (inside, "tcp")), None)
