"""The links that people are shown. They use a name in `.local` where that opens the page."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.conditions.app_parts import merge_app_parts
from picluster.core.local_names import LocalName
from picluster.core.model.services import Service
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView


def find_link(snapshot: ClusterSnapshot, view: ServiceView) -> str:
    """Return the URL that opens a service or the merged view of an app, or an empty string if it has no known page."""
    return localize_url(snapshot.local_names, view.link, view.app_name)


def find_app_link(snapshot: ClusterSnapshot, app: str) -> str:
    """Return the URL that opens the app or lone service of this name, or an empty string if it has no known page."""
    parts = [view for view in snapshot.services if view.app_name == app]
    return find_link(snapshot, merge_app_parts(parts[0], parts)) if parts else ""


def find_app_address(snapshot: ClusterSnapshot, services: Sequence[Service], app: str) -> str:
    """Return the app's URL, or else its address with its first open port, or an empty string. The reverse proxy has none."""
    addresses = {floating.name: floating.address for floating in snapshot.addresses}
    parts = [service for service in services if service.app_name == app and not service.answers_at]
    ports = ((addresses.get(part.address or ""), port.number) for part in parts for port in part.ports if not port.at)
    places = (f"[{address}]:{port}" if ":" in address else f"{address}:{port}" for address, port in ports if address)
    return find_app_link(snapshot, app) or next(places, "") if parts else ""


def find_status_link(names: Sequence[LocalName]) -> str:
    """Return the URL of the status page by its name, or an empty string if it has none."""
    pages = (local for local in names if not (local.app or local.site or local.taken_by))
    return next((f"http://{local.name}:{local.port}/" for local in pages), "")


def localize_url(names: Sequence[LocalName], url: str, app: str = "") -> str:
    """Return the URL of a site, or of this app at its address, with the name in `.local` if it has a usable one.

    HTTPS stays as it is, since no certificate covers such a name. `url` may also be `host:port`, of a plain TCP site.
    """
    scheme = "http://" if url.startswith("http://") else ""
    rest = url.removeprefix(scheme)
    for local in (local for local in names if not (local.taken_by or local.has_dns) and (local.site or local.app == app)):
        host = local.site or (f"[{local.address}]" if ":" in local.address else local.address)
        if (local.site or app) and rest.startswith((f"{host}/", f"{host}:")) and "://" not in rest:
            return f"{scheme}{local.name}{rest.removeprefix(host)}"
    return url


def describe_taken_name(local: LocalName) -> str:
    return f"{local.name} does not open {local.subject}, because the device at {local.taken_by} has that name"
