"""The lines at the end of a run that say where the updated apps are."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.model.services import Service
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.links import find_app_link


def describe_app_addresses(snapshot: ClusterSnapshot, services: Sequence[Service], updated: Sequence[str]) -> Iterator[str]:
    """Yield a line for each app of the `updated` services that clients can reach. The reverse proxy is no such app."""
    addresses = {floating.name: floating.address for floating in snapshot.addresses}
    for app in dict.fromkeys(service.app_name for service in services if service.name in updated and not service.answers_at):
        parts = (service for service in services if service.app_name == app and service.address in addresses)
        open_ports = (
            _join_port(addresses[part.address or ""], port.number) for part in parts for port in part.ports if not port.at
        )
        if address := find_app_link(snapshot, app) or next(open_ports, ""):
            yield f"{app} is at {address}"


def _join_port(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
