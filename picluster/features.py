"""Features: what a cluster can do besides moving addresses. A feature is one package that brings all of its parts:

    PACKAGE/inventory  its keys in the inventory            picluster.inventory.section.Section
    PACKAGE/install    what `picluster up` installs for it  picluster.provision.needs.Needs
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
    "picluster.volumes",
    "picluster.power",
    "picluster.lights",
    "picluster.monitoring.web",
    "picluster.backup",
    "picluster.sites.certificates",
    "picluster.sites",
    "picluster.notifications",
)
"""The order matters: the inventory part of a feature sees what the earlier ones have read."""

Part = TypeVar("Part")


def parts(name: str, kind: type[Part]) -> tuple[Part, ...]:
    """This part of each feature that has it, in the order of `FEATURES`."""
    return tuple(part for package in FEATURES for part in _part(f"{package}.{name}", kind))


def _part(module: str, kind: type[Part]) -> tuple[Part, ...]:
    """The part of this module; empty where the feature has no such module."""
    if not _is_there(module):
        return ()
    part = importlib.import_module(module).PART
    if not isinstance(part, kind):
        raise TypeError(f"{module}.PART is a {type(part).__name__}, and should be a {kind.__name__}")
    return (part,)


@cache
def _is_there(module: str) -> bool:
    """Looks at files only: other finders would load the table of modules that have moved."""
    package = module.rpartition(".")[0]
    if package not in FEATURES and not _is_there(package):
        return False
    return PathFinder.find_spec(module, importlib.import_module(package).__path__) is not None
