"""Features: what a cluster can do besides moving addresses. A feature is one package that brings all of its parts:

    PACKAGE/inventory  its keys in the inventory            picluster.inventory.section.Section
    PACKAGE/install    what `picluster up` installs for it  picluster.provision.needs.Needs
    PACKAGE/ports      what a firewall has to allow for it  picluster.provision.firewall.needs.Ports
    PACKAGE/worker     what runs beside the agent           picluster.agent.companion.workers.Worker
    PACKAGE/checks     its checks for `picluster doctor`    picluster.monitoring.doctor.checks.Checks
    PACKAGE/evidence   what the controller finds for them   picluster.monitoring.doctor.evidence.Gatherer

Each part is a module, or a package, with an object `PART` of that type; a feature has only the parts that it needs. To
add a feature, write its package and name it in `FEATURES`, and its commands in `picluster.cli.verbs`.

They are names and not imports. So each program loads only the parts that it uses: an agent on a Pi Zero loads the inventory
keys and no checks; and callers of `inventory.load` need not pass a list of features.
"""

from __future__ import annotations

import importlib
from functools import cache
from importlib.machinery import PathFinder
from typing import TypeVar

FEATURES: tuple[str, ...] = (
    "picluster.services",
    "picluster.apps",
    "picluster.apps.recipes",
    "picluster.volumes",
    "picluster.power",
    "picluster.lights",
    "picluster.monitoring.web",
    "picluster.backup",
    "picluster.sites.certificates",
    "picluster.sites",
    "picluster.nightly",
    "picluster.notifications",
)
"""The order matters: the inventory part of a feature sees what the earlier ones have read."""

Part = TypeVar("Part")


def load_feature_parts(name: str, kind: type[Part]) -> tuple[Part, ...]:
    """Import the module `name` of each feature that has it, and return their `PART` objects in the order of `FEATURES`."""
    return tuple(part for package in FEATURES for part in _import_part(f"{package}.{name}", kind))


def _import_part(module: str, kind: type[Part]) -> tuple[Part, ...]:
    """Return a module's `PART` in a tuple, which is empty if the module does not exist. Raises TypeError for a wrong
    kind."""
    if not _module_exists(module):
        return ()
    part = importlib.import_module(module).PART
    if not isinstance(part, kind):
        raise TypeError(f"{module}.PART is a {type(part).__name__}, and should be a {kind.__name__}")
    return (part,)


@cache
def _module_exists(module: str) -> bool:
    """Return whether a feature has this module. Only files count: other finders would load the table of moved modules."""
    package = module.rpartition(".")[0]
    if package not in FEATURES and not _module_exists(package):
        return False
    return PathFinder.find_spec(module, importlib.import_module(package).__path__) is not None
