"""Makes HAProxy read its certificates again. A reload loses no request."""

from __future__ import annotations

from picluster.core.portable.processes import capture

UNIT = "haproxy.service"
NOT_INSTALLED = 5
"""The exit code of systemctl on a node that is no candidate of the reverse proxy."""
RELOAD_TIMEOUT_S = 120.0


def reload_haproxy() -> None:
    """Reload HAProxy through systemd; do nothing if it is not running or not installed. Raises OSError."""
    if capture(["systemctl", "try-reload-or-restart", UNIT], RELOAD_TIMEOUT_S).code not in (0, NOT_INSTALLED):
        raise OSError(f"{UNIT} cannot be reloaded")
