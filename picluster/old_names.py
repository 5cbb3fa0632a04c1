"""Keeps modules importable and runnable under the names that earlier releases gave them (`picluster.moved_modules`).

An old name of a module gives the same object as the new one, so classes and state exist once. An old name of a package
gives an empty package that forwards attributes: with the new package's path, Python would load its modules a second time.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys
from importlib.abc import InspectLoader, Loader
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType

from picluster.moved_modules import MOVED


def spec_of(name: str) -> ModuleSpec | None:
    """How to import the module of this old name; None if no module had it."""
    new_name = _new_name(name.removeprefix("picluster."))
    target = importlib.util.find_spec(f"picluster.{new_name}") if new_name else None
    if target is None:
        return None
    is_package = target.submodule_search_locations is not None
    return ModuleSpec(name, _Forwarder(target), origin=target.origin, is_package=is_package)


def _new_name(name: str) -> str:
    if name in MOVED:
        return MOVED[name]
    package, _, module = name.rpartition(".")
    new_package = _new_name(package) if package else ""
    return f"{new_package}.{module}" if new_package else ""


class _Forwarder(Loader):
    def __init__(self, target: ModuleSpec) -> None:
        self._target = target

    def exec_module(self, module: ModuleType) -> None:
        moved = importlib.import_module(self._target.name)
        if not hasattr(module, "__path__"):
            sys.modules[module.__name__] = moved
            return

        def forward(name: str) -> object:
            # The import system then looks for a module of that name, which may have moved elsewhere.
            if f"{module.__name__}.{name}".removeprefix("picluster.") in MOVED:
                raise AttributeError(name)
            return getattr(moved, name)

        vars(module)["__getattr__"] = forward

    def get_code(self, _name: str) -> CodeType | None:
        """For `python -m`."""
        loader = self._target.loader
        return loader.get_code(self._target.name) if isinstance(loader, InspectLoader) else None
