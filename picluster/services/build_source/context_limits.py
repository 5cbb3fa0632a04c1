"""Refuses a context that no Pi could build from, before any of its files is read."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from picluster.core.model.readable_sizes import format_size
from picluster.errors import PiclusterError
from picluster.inventory.images.builds import Build

MOST_ENTRIES = 200_000
MOST_BYTES = 20_000_000_000
"""A Pi holds a context about three times: as it is, as a layer in the build cache, and in the image."""
MOST_DEPTH = 100
LARGEST_RECIPE_BYTES = 1_000_000
"""For a Dockerfile and for an ignore file."""
NAMED_DEPTH = 4
"""How far down the largest folder is looked for."""


class ContextTally:
    """Counts what a build would get. The methods raise PiclusterError."""

    def __init__(self, build: Build) -> None:
        self._build = build
        self._sizes: dict[str, int] = {}

    def add(self, path: str, size: int) -> None:
        """Count a file or a link."""
        self._sizes[path] = size
        if len(self._sizes) > MOST_ENTRIES:
            largest, count = self._find_largest(lambda _size: 1)
            self._refuse(f"has more than {MOST_ENTRIES:,} files, at least {count:,} of them in {largest}")

    def enter(self, folder: str) -> None:
        if folder.count("/") >= MOST_DEPTH:
            self._refuse(f"has folders that are nested more than {MOST_DEPTH} deep, in {folder.partition('/')[0]}")
        self.add(f"{folder}/", 0)

    def finish(self) -> None:
        if (total := sum(self._sizes.values())) > MOST_BYTES:
            largest, size = self._find_largest(lambda size: size)
            amounts = f"{format_size(total)}, and the limit is {format_size(MOST_BYTES)}"
            self._refuse(f"has {amounts}. {format_size(size)} of it is in {largest}")

    def _find_largest(self, weigh: Callable[[int], int]) -> tuple[str, int]:
        """Return the largest folder or file at the top, or the folder within it that has nearly all of its weight."""
        weights = Counter[str]()
        for path, size in self._sizes.items():
            parts = path.split("/", NAMED_DEPTH)[:-1] or [path if weigh(size) > 1 else "its top folder"]
            for length in range(1, len(parts) + 1):
                weights["/".join(parts[:length])] += weigh(size)
        top_weight = max(weights.values())
        largest = max(
            (path for path, weight in weights.items() if weight > 0.9 * top_weight), key=lambda path: path.count("/")
        )
        return largest, weights[largest]

    def _refuse(self, problem: str) -> None:
        raise PiclusterError(
            f"{self._build.app} cannot be built because {self._build.context} {problem}. Add what the build does not need "
            "to .dockerignore there"
        )
