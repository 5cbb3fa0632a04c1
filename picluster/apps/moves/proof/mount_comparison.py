"""Decides whether a container sees the same data in a mount, although its program has stopped and started in between.

The transfer has compared each file while nothing ran. What is left to prove is that the container got that folder.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from picluster.apps.moves.proof.observation import FileView, MountView

TRANSIENT = re.compile(
    r"(?:^|[/._-])(?:pid|lock|lck|sock|te?mp|swp|logs?|cache|run|sess|sessions?|transcodes?)(?:$|[/._-])"
    r"|-(?:wal|shm|journal)$",
    re.IGNORECASE,
)
"""Programs delete files with such paths when they stop or start."""
NUMBERED = re.compile(r"[A-Za-z]*[0-9][A-Za-z0-9]*")


def describe_mount_change(path: str, before: MountView, after: MountView) -> str:
    """Return the rest of a sentence that begins with the container, or nothing if it sees the same."""
    if before.kind == "missing":
        return ""
    if before.kind != after.kind:
        return f"saw a {before.kind} at {path}, and now sees {'nothing' if after.kind == 'missing' else f'a {after.kind}'}"
    lasting = {name: file for name, file in before.files.items() if _is_lasting(f"{path}/{name}", file)}
    if lasting and not before.is_in_memory and (loss := _describe_loss(path, lasting, before, after)):
        return loss
    if after.is_read_only and not before.is_read_only and any(not file.is_inherited for file in before.files.values()):
        return f"wrote to {path}, and now may only read there"
    return ""


def _is_lasting(path: str, file: FileView) -> bool:
    """Tell whether a file should outlast a restart. One that has done so before needs no guess by its name."""
    return not TRANSIENT.search(path) or (file.is_inherited and not TRANSIENT.search(path.rstrip("/").rpartition("/")[2]))


def _describe_loss(path: str, lasting: Mapping[str, FileView], before: MountView, after: MountView) -> str:
    def name_largest(names: list[str]) -> str:
        return max(names, key=lambda name: lasting[name].size).encode(errors="surrogateescape").decode(errors="replace")

    if before.kind == "file":
        is_emptied = lasting[""].size and not any(file.size for file in after.files.values())
        return f"sees an empty file at {path}, which had content" if is_emptied else ""
    if not after.files:
        return f"sees no files in {path}, where it had {name_largest(list(lasting))}"
    successors = {NUMBERED.sub("0", name) for name in after.files if name not in before.files}
    missing = [name for name in lasting if name not in after.files and NUMBERED.sub("0", name) not in successors]
    if len(missing) * 2 > len(lasting):
        return f"misses most of its files in {path}, such as {name_largest(missing)}"
    has_shrunk = sum(file.size for file in after.files.values()) * 2 < sum(file.size for file in lasting.values())
    # A program with a single file may replace that at each start.
    if (len(lasting) > 1 or has_shrunk) and not _has_old_file(before, after):
        return f"has begun anew in {path}, where no file is older than its start"
    return ""


def _has_old_file(before: MountView, after: MountView) -> bool:
    earlier = {(name, file.size, file.modified_s) for name, file in before.files.items()}
    return any(file.is_inherited or (name, file.size, file.modified_s) in earlier for name, file in after.files.items())
