"""Chooses the port at which a trial judges a service that has no health check."""

from __future__ import annotations

from collections.abc import Callable

from picluster.core.model.containers import Port
from picluster.core.model.services import Check, CheckKind, Service
from picluster.services.health.known_checks import find_port_check


def choose_port_check(service: Service, running: Service | None, ask: Callable[[Check], str]) -> Check | None:
    """Return a check of the service's first TCP port, unless the `running` version is known to be silent there too.

    Then another port at which that version answers takes its place, or else the result is None. The running version is asked
    at its own ports, which may be published under other numbers. `running` is None if the service is new, or if its present
    settings are unknown. `ask` returns the problem of a check, or an empty string.
    """
    ports = _list_tcp_ports(service)
    if not ports:  # the image's usual port is a guess, so it counts only if it answers
        usual = find_port_check(service)
        return usual if usual and not ask(usual) else None
    running_ports = {(port.inside, port.at): port for port in reversed(_list_tcp_ports(running))} if running else {}
    if (ports[0].inside, ports[0].at) not in running_ports:
        return _build_check(ports[0])
    for port in ports:
        if (before := running_ports.get((port.inside, port.at))) and not ask(_build_check(before)):
            return _build_check(port)
    return None


def _list_tcp_ports(service: Service) -> list[Port]:
    return [port for port in service.ports if port.protocol == "tcp"]


def _build_check(port: Port) -> Check:
    return Check(CheckKind.TCP, (str(port.number),), at=port.at)
