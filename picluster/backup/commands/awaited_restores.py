"""The restores that a new card has made necessary, noted beside the inventory until they are done.

A service with empty data looks healthy, so after an interruption nothing on the nodes would show that one is missing.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from picluster.core.system.files import create_file, renew_file


class AwaitedRestores:
    """Pairs of service and node, a line each. Every method raises OSError."""

    def __init__(self, inventory: Path) -> None:
        self._path = inventory.with_suffix(".restores")

    def read(self) -> frozenset[tuple[str, str]]:
        lines = self._path.read_text(encoding="utf-8").splitlines() if self._path.exists() else []
        return frozenset((service, node) for service, _, node in (line.partition(" ") for line in lines))

    def add(self, pairs: Iterable[tuple[str, str]]) -> None:
        self._write(self.read() | frozenset(pairs))

    def remove(self, service: str, node: str = "") -> None:
        """Without a node, on all."""
        self._write(frozenset(pair for pair in self.read() if pair != (service, node or pair[1])))

    def _write(self, pairs: frozenset[tuple[str, str]]) -> None:
        text = "".join(f"{service} {node}\n" for service, node in sorted(pairs))
        if not pairs:
            self._path.unlink(missing_ok=True)
        elif self._path.exists():
            renew_file(self._path, text.encode())
        else:
            create_file(self._path, text, 0o600)
