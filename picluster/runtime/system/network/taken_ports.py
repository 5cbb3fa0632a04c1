"""Tells the executor if a container has failed to start because another program has one of its ports."""

from __future__ import annotations

import errno
import json
import socket
from collections.abc import Iterator
from contextlib import suppress

from picluster.runtime.places import VERSION_STAMP
from picluster.runtime.system.notes import complain, note_path, read_text, write_text
from picluster.runtime.unit_settings import Ports, UnitSettings

PORT_TAKEN = "port-taken"


def note_taken_port(name: str, settings: UnitSettings) -> bool:
    """Tell whether a port is taken. The container must be gone, or its own ports would count."""
    for ports in _list_declared_ports(name) if settings.uses_host_network else settings.ports:
        for number in range(ports.number, ports.number + ports.length) if ports.number else ():
            if _is_taken(ports.at, number, ports.protocol):
                complain(f"another program uses port {number}/{ports.protocol}, which {name} needs")
                write_text(note_path(f"{name}.port"), json.dumps([[PORT_TAKEN, f"{number}/{ports.protocol}"]]))
                return True
    return False


def _list_declared_ports(name: str) -> Iterator[Ports]:
    """The unit of a container in the node's network publishes none, but `picluster.provision.versions.Version` has them."""
    with suppress(ValueError):
        for ports in json.loads(read_text(VERSION_STAMP.format(name))).get("ports", ()):
            if ports["service"] == name:
                yield from (Ports(number, number, 1, "tcp", "") for number in ports["numbers"])


def _is_taken(address: str, number: int, protocol: str) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, protocol != "udp")  # for TIME_WAIT (man 7 ip)
            probe.bind((address.strip("[]"), number))
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False
