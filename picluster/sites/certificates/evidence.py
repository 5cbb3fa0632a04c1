"""Reads the certificates of the sites from the cluster's secrets and the reverse proxy, for `picluster doctor`."""

from __future__ import annotations

from pathlib import Path

from picluster.core.model.inventory import Inventory
from picluster.monitoring.doctor.evidence import Gatherer, SecretsState
from picluster.sites.certificates.renewal import CertificateSnapshot
from picluster.sites.commands.site_certificates import collect_certificates, list_https_sites


def gather_certificates(path: Path, inventory: Inventory, secrets: SecretsState) -> CertificateSnapshot | None:
    """Read the certificates of all sites. Return None if no site has HTTPS, or the secrets are unusable."""
    return collect_certificates(path, inventory) if list_https_sites(inventory) and not secrets.problem else None


PART = Gatherer(gather_certificates)
