"""The files of the service `certificates` on a node: the history of each domain, and the certificates that HAProxy reads.

HAProxy gets new certificates by a reload, which loses no request.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from pathlib import Path

from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.portable.atomic import write_atomically
from picluster.core.portable.processes import capture
from picluster.sites.acme.rules.history import CertificateHistory

UNIT = "haproxy.service"
NOT_INSTALLED = 5
"""The exit code of systemctl on a node that is no candidate of the reverse proxy."""
RELOAD_TIMEOUT_S = 120.0


SERVED_FILE = "_public.{domain}.pem"
"""The file name of a public certificate, which no site can have. HAProxy prefers a certificate for the exact name of a site,
such as the user's own."""
TEMPORARY_FILE = ".unfinished.key"
"""HAProxy loads every file of its directory, except those with a few endings such as this."""


class CertificateStore:
    def __init__(self, state_directory: Path, served_directory: Path, reload: Callable[[], None]) -> None:
        """Set up the store. `reload` makes HAProxy read `served_directory` again, and raises OSError if it cannot."""
        self._state_directory = state_directory
        self._served_directory = served_directory
        self._reload = reload
        self._reload_marker = state_directory / "reload-is-due"

    def read_history(self, domain: str) -> CertificateHistory:
        """Read a domain's stored history, which is empty at first. Raises OSError, TypeError or ValueError if it is
        damaged."""
        path = self._state_directory / f"{domain}.json"
        return from_plain(CertificateHistory, json.loads(path.read_bytes())) if path.exists() else CertificateHistory()

    def keep(self, domain: str, history: CertificateHistory) -> None:
        """Store the history of a domain, and let HAProxy serve its certificate. Raises OSError."""
        write_private_file_atomically(self._state_directory / f"{domain}.json", json.dumps(to_plain(history)))
        path = self._served_directory / SERVED_FILE.format(domain=domain)
        if history.issued and not (path.exists() and path.read_bytes() == history.issued.pem.encode()):
            self._reload_marker.touch()
            write_private_file_atomically(path, history.issued.pem)
        if self._reload_marker.exists():
            self._reload()
            self._reload_marker.unlink()

    def serve_only(self, domains: Collection[str]) -> None:
        """Remove the public certificates of all but these domains; the next `keep` reloads HAProxy. Raises OSError."""
        wanted_files = {SERVED_FILE.format(domain=domain) for domain in domains}
        for path in self._served_directory.glob(SERVED_FILE.format(domain="*")):
            if path.name not in wanted_files:
                self._reload_marker.touch()
                path.unlink()


def write_private_file_atomically(path: Path, text: str) -> None:
    """Write a file for root alone, so that after a power cut it has its old or its new content. Raises OSError."""
    write_atomically(path, text.encode(), 0o600, draft=path.with_name(TEMPORARY_FILE), durable=True)


def reload_haproxy() -> None:
    """Reload HAProxy through systemd; do nothing if it is not running or not installed. Raises OSError."""
    if capture(["systemctl", "try-reload-or-restart", UNIT], RELOAD_TIMEOUT_S).code not in (0, NOT_INSTALLED):
        raise OSError(f"{UNIT} cannot be reloaded")
