"""Chooses the URL at which a browser opens a service. Pure."""

from __future__ import annotations

import re

from picluster.core.model.services import CheckKind, Service

WEB_PORTS = {80: "http", 8080: "http", 8000: "http", 3000: "http", 443: "https", 8443: "https"}
"""Ports that usually speak HTTP."""
LOCAL_URL = re.compile(r"(https?)://(?:localhost|127\.0\.0\.1|\[::1\])(?::(\d+))?(?:/|$)")


def build_service_url(service: Service, host: str) -> str:
    """Return the URL at which a browser opens a service, or an empty string if it has none.

    That is its site; otherwise `host` with the port of its HTTP check, or with a usual port of web servers.
    """
    if site := next((site for site in service.sites if site.startswith(("http://", "https://"))), ""):
        return site
    is_published = service.container is not None and not service.container.uses_host_network
    if not host or service.answers_at or (is_published and ":" in host):  # Podman publishes by IPv4 only
        return ""
    url_host = f"[{host}]" if ":" in host else host
    ports = [port for port in service.ports if port.protocol == "tcp"]
    check = service.check
    if check is not None and check.kind is CheckKind.HTTP and (url := LOCAL_URL.match(check.target[0])):
        return _format_url(url[1], url_host, int(url[2] or (443 if url[1] == "https" else 80)))
    return next(
        (_format_url(WEB_PORTS[port.inside], url_host, port.number) for port in ports if port.inside in WEB_PORTS), ""
    )


def _format_url(scheme: str, host: str, port: int) -> str:
    """Return the root URL of the host, without the port if that is the scheme's default."""
    is_default = (scheme, port) in (("http", 80), ("https", 443))
    return f"{scheme}://{host}{'' if is_default else f':{port}'}/"
