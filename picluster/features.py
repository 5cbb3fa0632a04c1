"""Features: what a cluster can do besides moving addresses. A feature is one package that brings all of its parts:

    PACKAGE/inventory  its keys in the inventory              picluster.inventory.section.Section
    PACKAGE/node       what a node needs for it               picluster.provision.needs.Needs
    PACKAGE/worker     what runs beside the agent             picluster.agent.companion.workers.Worker
    PACKAGE/checks     its checks for `picluster doctor`      picluster.monitoring.doctor.checks.Checks
    PACKAGE/panel      its lines on the dashboard             picluster.core.console.canvas.Panel
    PACKAGE/verbs      its commands                           picluster.cli.feature_verbs.Verbs

Each part is a module, or a package, with an object `PART` of that type; a feature has only the parts that it needs. To
add a feature, write its package and name it in `FEATURES`.

They are names and not imports. So each program loads only the parts that it uses: an agent on a Pi Zero loads the inventory
keys and no panels; and callers of `inventory.load` need not pass a list of features.
"""

from __future__ import annotations

import importlib
import importlib.util
from functools import cache
from typing import TypeVar

__all__ = ["FEATURES", "named_parts", "parts"]

FEATURES: tuple[str, ...] = (
    "picluster.lights",
    "picluster.monitoring.web",
    "picluster.jobs",
    "picluster.backup",
    "picluster.sites.certificates",
    "picluster.sites",
)

Part = TypeVar("Part")


def parts(name: str, kind: type[Part]) -> tuple[Part, ...]:
    """This part of each feature that has it, in the order of `FEATURES`."""
    return tuple(part for _, part in named_parts(name, kind))


def named_parts(name: str, kind: type[Part]) -> tuple[tuple[str, Part], ...]:
    """Like `parts`, each with the name of its module."""
    modules = [f"{package}.{name}" for package in FEATURES]
    return tuple((module, part) for module in modules for part in _part(module, kind))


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
    return importlib.util.find_spec(module) is not None
