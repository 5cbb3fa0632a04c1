"""The sites of an inventory and their certificates, for the verbs that need both."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from picluster.core.model.inventory import Inventory
from picluster.provision.secrets import open_secrets
from picluster.sites.settings import Sites

if TYPE_CHECKING:  # its library takes a moment to load
    from picluster.sites.system.site_certificates import SiteCertificates

__all__ = ["certificates_of", "site_names"]


def site_names(inventory: Inventory) -> tuple[str, ...]:
    """The sites that answer by HTTPS: by a name with a domain, and not at a port of their own."""
    found = inventory.setting(Sites)
    return tuple(site.name for site in found.sites if site.listen is None and "." in site.name) if found else ()


def certificates_of(path: Path, inventory: Inventory) -> SiteCertificates:
    """`path` is the inventory's. Raises PiclusterError if its secrets cannot be used."""
    from picluster.sites.system.site_certificates import SiteCertificates  # noqa: PLC0415  as above

    return SiteCertificates(open_secrets(path).directory, inventory.cluster)
