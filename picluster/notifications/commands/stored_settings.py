"""Reads and writes the receivers among the cluster's secrets."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from picluster.core.model.inventory import Inventory
from picluster.core.portable.permissions import require_private
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.inventory.apps import apps_of
from picluster.notifications.paths import SECRET
from picluster.notifications.settings import Expiry, Settings, read_settings, settings_text
from picluster.provision.secrets import locate_secrets
from picluster.sites.commands.site_certificates import list_https_sites, open_site_certificates


def load_notify_settings(inventory: Path) -> Settings | None:
    """Read the notification settings from the cluster's secrets, or return None if no receiver was ever added. `inventory`
    is the inventory's file, by which the secrets are found.

    Raises PiclusterError if the file is damaged, or other users may read it.
    """
    path = locate_secrets(inventory) / SECRET
    if not path.exists():
        return None
    require_private(path)
    return read_settings(path.read_bytes(), str(path))


def save_notify_settings(inventory: Path, settings: Settings) -> None:
    """Write the notification settings to the cluster's secrets. Earlier settings are replaced without a backup. `inventory`
    is the inventory's file, by which the secrets are found."""
    path = locate_secrets(inventory) / SECRET
    if path.exists():
        replace_file_without_backup(path, settings_text(settings).encode())
    else:
        create_file(path, settings_text(settings), 0o600)


def build_node_settings(source: str, inventory: Inventory) -> Settings | None:
    """Return the notification settings for the nodes, with certificate expiries and scheduled commands added.

    The result is None if the cluster has no receiver. `source` is the path of the inventory.
    """
    path = Path(source)
    settings = load_notify_settings(path)
    if settings is None or not settings.receivers:
        return None
    sites = list_https_sites(inventory)
    certificates = open_site_certificates(path, inventory).read_snapshot(sites).certificates if sites else {}
    return replace(
        settings,
        certificates=tuple(
            Expiry(site, certificates[site].ends_s, certificates[site].begins_s) for site in sites if site in certificates
        ),
        timers=tuple(timed.full_name for app in apps_of(inventory).values() for timed in app.timers),
    )
