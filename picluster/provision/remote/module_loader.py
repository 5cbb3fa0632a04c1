"""Imports modules from a dictionary: the program that was sent as text (PEP 302, PEP 451).

Python asks every finder in `sys.meta_path` for a module. This one comes first, so that an installed picluster of another
version is not used.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader


def arrive(sources: Mapping[str, str]) -> None:
    """Make these modules importable, and the packages above them, which are empty."""
    sys.meta_path.insert(0, Finder(sources))


class Finder:
    def __init__(self, sources: Mapping[str, str]) -> None:
        self._sources = dict(sources)
        self._packages = {parent for name in sources for parent in _parents(name)}

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:  # noqa: ARG002  Python calls it so
        if name in self._sources or name in self._packages:
            loader = Loader(name, self._sources.get(name, ""))
            return ModuleSpec(name, loader, origin=f"<{name}>", is_package=name in self._packages)
        return None


class Loader(SourceFileLoader):
    """Python's own loader with text from memory. Nothing is cached, since there is no file with a date."""

    def __init__(self, name: str, source: str) -> None:
        super().__init__(name, f"<{name}>")
        self._source = source.encode()

    def get_data(self, path: str) -> bytes:  # noqa: ARG002  there is only one
        return self._source

    def path_stats(self, path: str) -> dict[str, float]:
        raise OSError(f"{path} is not a file")


def _parents(name: str) -> list[str]:
    words = name.split(".")
    return [".".join(words[:length]) for length in range(1, len(words))]
