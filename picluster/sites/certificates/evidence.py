"""Reads the certificates of the sites from the cluster's secrets, for `picluster doctor`."""

from __future__ import annotations

from pathlib import Path

from picluster.core.model.inventory import Inventory
from picluster.monitoring.doctor.evidence import Gatherer, Keeping
from picluster.sites.certificates.renewal import Store
from picluster.sites.commands.site_certificates import certificates_of, site_names

__all__ = ["PART"]


def gather(path: Path, inventory: Inventory, secrets: Keeping) -> Store | None:
    sites = site_names(inventory)
    return certificates_of(path, inventory).store(sites) if sites and not secrets.problem else None


PART = Gatherer(gather)
