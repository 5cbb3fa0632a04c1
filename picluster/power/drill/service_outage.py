"""How long a service did not answer in a drill, and how that time divides.

    waiting     until another node holds its address: the lease has to run out, or the node to be switched off (`fence`)
    starting    the duration of the start there, by systemd
    answering   until it answered a client; the only part for a service that runs on every node already

A client opens a connection to the service's own port at its floating address, many times a second.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from picluster.core.model.probe import Probe
from picluster.core.model.services import CheckKind, Service
from picluster.core.units import NS_PER_MS
from picluster.errors import ProvisionError
from picluster.power.drill.outage import longest_outage
from picluster.provision.nodes.shell import Shell

__all__ = ["ServiceOutage", "parts_of", "port_of", "start_ms"]

PORTS = {"http": 80, "https": 443}
DNS_PORT = 53
ASK_START = "systemctl show --property=InactiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic"
ANSWER_S = 10.0


@dataclass(frozen=True, slots=True)
class ServiceOutage:
    """In milliseconds; None if it did not end, or is unknown."""

    away_ms: float | None
    waiting_ms: float | None = None
    starting_ms: float | None = None
    answering_ms: float | None = None


def port_of(service: Service) -> int:
    """The TCP or DNS port at which clients reach it. Raises ProvisionError if its check has none."""
    check = service.check
    if check is None or check.kind is CheckKind.COMMAND:
        mend = 'give it a check by tcp, http or dns in the inventory, such as check = { http = "http://localhost/" }'
        raise ProvisionError(f"the port of {service.name} is unknown: {mend}")
    if check.kind is CheckKind.DNS:
        return DNS_PORT
    if check.kind is CheckKind.TCP:
        return int(check.target[0])
    url = urlsplit(check.target[0])
    return url.port or PORTS[url.scheme]


def parts_of(address: Sequence[Probe], service: Sequence[Probe], since_ns: int, started_ms: float | None) -> ServiceOutage:
    """Divide the outage, from the probes of the address and of the service since the cut; `started_ms` is how long the
    start took on the new node, if one was needed."""
    away = longest_outage(service, since_ns)
    if away is None:
        return ServiceOutage(0.0)
    if away.ended_ns is None:
        return ServiceOutage(None)
    away_ms = (away.ended_ns - away.began_ns) / NS_PER_MS
    dark = longest_outage(address, since_ns)
    waiting_ms = 0.0 if dark is None or dark.ended_ns is None else min(away_ms, (dark.ended_ns - away.began_ns) / NS_PER_MS)
    left_ms = max(0.0, away_ms - waiting_ms)
    starting_ms = None if started_ms is None else min(started_ms, left_ms)
    return ServiceOutage(away_ms, waiting_ms, starting_ms, left_ms - (starting_ms or 0.0))


def start_ms(shell: Shell, service: Service) -> float | None:
    """How long its last start took on that node, by systemd; None if unknown."""
    lines: list[str] = []
    if shell.run(f"{ASK_START} {service.unit}", lines.append, root=False, timeout_s=ANSWER_S) != 0:
        return None
    found = dict(line.split("=", 1) for line in lines if "=" in line)
    try:
        began_us, ended_us = (
            int(found[name]) for name in ("InactiveExitTimestampMonotonic", "ActiveEnterTimestampMonotonic")
        )
    except (KeyError, ValueError):
        return None
    return (ended_us - began_us) / 1_000 if 0 < began_us <= ended_us else None
