"""Looks up the names of the sites on the controller, for `picluster doctor`."""

from __future__ import annotations

from pathlib import Path

from picluster.core.model.inventory import Inventory
from picluster.core.system.network.name_lookup import addresses_of
from picluster.monitoring.doctor.evidence import Gatherer, Keeping
from picluster.sites.names import NamesSeen, names_seen


def gather(_path: Path, inventory: Inventory, _secrets: Keeping) -> NamesSeen | None:
    return names_seen(inventory, addresses_of)


PART = Gatherer(gather)
