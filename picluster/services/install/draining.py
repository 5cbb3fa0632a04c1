"""Lets requests end before a service stops that belongs to the reverse proxy (docs/guides/sites.md).

Beside the service runs a unit that does nothing but wait when it stops. systemd stops it first (man 5 systemd.unit, `After=`
and `PartOf=`), whoever stops or restarts the service: `up`, a user, an upgrade of its package, or a reboot.

- A service behind the proxy waits until nobody uses it any more: the companion tells each HAProxy to send no more requests
  (`picluster.sites.readiness`).
- The proxy waits until it has answered (`picluster.sites.system.front_door_drain`). The executor also stops this unit when
  the proxy's address is about to move, and starts it again after that.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.services import DRAINING_DIR, Service, drain_unit
from picluster.core.unit_steps import UnitStep, format_step

DRAIN_PROXY = "-/opt/picluster/bin/python3 -m picluster.sites.system.front_door_drain"
TEXT = """\
[Unit]
Description=picluster: lets the requests to {name} end before it stops
PartOf={unit}
After={unit} picluster-companion.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/rm -f {place}/{name}
{stop}TimeoutStopSec=25s

[Install]
WantedBy={unit}
"""


def needs_drain_unit(service: Service) -> bool:
    """Tell whether the service's open requests must end before it stops, as it is the reverse proxy or is behind it."""
    return bool(service.drained_ports or service.answers_at)


def drain_path(service: str) -> str:
    return f"/etc/systemd/system/{drain_unit(service)}"


def format_drain_unit(service: Service) -> str:
    """Return the text of the unit that lets the service's open requests end before it stops."""
    stop_lines = "".join(f"ExecStop={command}\n" for command in _list_drain_commands(service))
    return TEXT.format(name=service.name, unit=service.unit, place=DRAINING_DIR, stop=stop_lines)


def _list_drain_commands(service: Service) -> Iterator[str]:
    """Yield the drain unit's ExecStop commands, which wait until the service's open requests have ended."""
    if service.drained_ports:
        yield format_step(UnitStep.DRAIN, service.name, *service.drained_ports)
    if service.answers_at:
        yield f"{DRAIN_PROXY} {service.answers_at}"
