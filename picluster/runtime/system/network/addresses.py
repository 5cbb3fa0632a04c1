"""Starts a container at its present floating address, which may be newer than its unit."""

from __future__ import annotations

import json
import re

from picluster.core.model.present_addresses import NOTE_NAME, PresentAddresses
from picluster.runtime.places import GATEWAY
from picluster.runtime.system.notes import read_text
from picluster.runtime.unit_settings import UnitSettings

NOTE = f"/run/picluster/{NOTE_NAME}"
IPV4 = r"\d{1,3}(\.\d{1,3}){3}"


def use_present_addresses(name: str, settings: UnitSettings, note: str = NOTE) -> UnitSettings:
    """Return the settings with the addresses in the agent's note. Without a valid entry, they stay as they are."""
    if not any(ports.at for ports in settings.ports):
        return settings
    try:
        entries = {service: PresentAddresses(*fields[:3]) for service, fields in json.loads(read_text(note)).items()}
        present = entries[name]
    except (OSError, ValueError, KeyError):
        return settings
    if not all(re.fullmatch(IPV4, address) for address in (present.own, present.proxy or present.own)):
        return settings  # the agent has no privileges, and these go into packet rules
    floating = {entry.own for entry in entries.values()}

    def renew(address: str) -> str:
        """A port that is only for one of the node's own addresses must never open at the floating one."""
        if address in (present.own, GATEWAY, *present.fixed) or not re.fullmatch(IPV4, address):
            return address
        return present.own if address in floating or not _is_on_this_node(address) else address

    endpoints = (endpoint.rpartition(":") for endpoint in settings.private_ports)
    return settings._replace(
        ports=[ports._replace(at=renew(ports.at)) for ports in settings.ports],
        private_ports=[f"{renew(address)}:{port}" for address, _, port in endpoints],
        proxy_address=settings.proxy_address and (present.proxy or settings.proxy_address),
    )


def _is_on_this_node(address: str) -> bool:
    import socket  # noqa: PLC0415  few starts need it

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError:
            return False
    return True
