"""The decision on one mount, and how a plan states it."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size
from picluster.core.texts.layout import format_table


class MountOutcome(enum.Enum):
    """The three things that can become of a mount when its app is added."""

    OWN = "own"
    """The app gets a copy, which moves with it."""
    SHARED = "shared"
    """Several apps get one copy, and move together."""
    LEFT = "left"
    """The folder stays where it is, and nothing copies it."""


@frozen_dataclass
class MountDecision:
    """The outcome for one mount of an app, with the explanation and the warnings for the plan."""

    app: str
    source: str
    outcome: MountOutcome
    explanation: str
    size_bytes: int | None = None
    warnings: tuple[str, ...] = ()

    @property
    def needs_attention(self) -> bool:
        return self.outcome is not MountOutcome.OWN or bool(self.warnings)

    def as_json(self) -> dict[str, object]:
        """Return the mount's source, outcome, explanation, size and warnings as fields for `--json`."""
        return {
            "source": self.source,
            "fate": self.outcome.value,
            "explanation": self.explanation,
            "bytes": self.size_bytes,
            "warnings": list(self.warnings),
        }


def describe_mounts(decisions: Iterable[MountDecision]) -> Iterator[str]:
    """Yield the paragraph "Mounts:" of a plan, with a line for each mount and warning; nothing if there are no mounts."""
    mounts = list(decisions)
    if not mounts:
        return
    yield "Mounts:"
    rows = []
    for mount in mounts:
        amount = f" ({format_size(mount.size_bytes)})" if mount.size_bytes else ""
        rows.append((mount.app, mount.outcome.value, f"{mount.source}{amount} {mount.explanation}"))
    for line, mount in zip(format_table(rows, indent="  "), mounts, strict=True):
        yield line
        yield from (f"    ! {warning}" for warning in mount.warnings)


def warn_of_staying_folder(app: str, path: str, machine: str, node: str) -> tuple[str, ...]:
    """Return warnings on what a folder that stays on the old machine means for the app's failover and backups.

    `node` is the machine's name in the inventory, or empty if it is no node.
    """
    if node:
        return (
            f"{app} runs only on {node}, so it has no failover. This folder is not replicated or backed up.",
            "For failover, put it on a NAS. To have it copied instead, add only this app, with --set shares= (no value)",
        )
    return (
        f"Before picluster up, share it from {machine} over NFS or SMB, and mount it at {path} on each Pi of {app}.",
        f"{app} then survives a Pi failure, but needs {machine} to stay on. This folder is not replicated or backed up.",
        f"If you plug its disk into a Pi instead, list only that Pi in nodes; then {app} has no failover.",
        "To have it copied instead, add only this app, with --set shares= (no value)",
    )
