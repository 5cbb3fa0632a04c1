"""An HTTP response: `picluster.monitoring.web` makes it, `picluster.core.system.network.http_server` sends it."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class Page:
    text: str
    kind: str = "text/plain; charset=utf-8"
    """The media type, for the header Content-Type."""
    status: int = 200
    """The status code (RFC 9110, section 15)."""
    location: str = ""
    """The URL of a redirect."""
