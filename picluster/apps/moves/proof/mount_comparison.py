"""Decides whether a container sees the same data in a mount, although its program has stopped and started in between.

The transfer has compared each file while nothing ran. What is left to prove is that the container got that folder.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from picluster.apps.moves.proof.observation import FileView, MountView
from picluster.core.model.containers import is_within

TRANSIENT = re.compile(
    r"(?:^|[/._-])(?:pid|lock|lck|sock|te?mp|swp|logs?|cache|run|sess|sessions?|transcodes?)(?:$|[/._-])"
    r"|-(?:wal|shm|journal)$",
    re.IGNORECASE,
)
"""Programs delete files with such paths when they stop or start."""
NUMBERED = re.compile(r"[A-Za-z]*[0-9][A-Za-z0-9]*")


def describe_mount_change(path: str, before: MountView, after: MountView, *, is_exact: bool = False) -> str:
    """Describe how a mount has lost data or write access in the move, or return an empty string if it has not.

    The text is the rest of a sentence that begins with the container's name. With `is_exact`, no program can have deleted a
    file there, so each one counts.
    """
    if before.kind == "missing":
        return ""
    if before.kind != after.kind:
        return f"saw a {before.kind} at {path}, and now sees {'nothing' if after.kind == 'missing' else f'a {after.kind}'}"
    if is_exact and (missing := sorted(before.files.keys() - after.files.keys())):
        return f"is missing {path}/{_name_first(missing)}"
    lasting_files = {name: file for name, file in before.files.items() if _is_lasting(f"{path}/{name}", file)}
    if lasting_files and not before.is_in_memory and (loss := _describe_loss(path, lasting_files, before, after)):
        return loss
    if after.is_read_only and not before.is_read_only and any(not file.is_inherited for file in before.files.values()):
        return f"could write to {path}, but now has read-only access"
    return ""


def describe_other_content(path: str, before: Mapping[str, str], after: Mapping[str, str]) -> str:
    """Name the files in a mount whose digests have changed, in the form of `describe_mount_change`."""
    changed = sorted(file for file, digest in before.items() if is_within(file, path) and after.get(file, digest) != digest)
    return f"sees a different version of {_name_first(changed)}" if changed else ""


def _name_first(paths: Sequence[str]) -> str:
    name = paths[0].encode(errors="surrogateescape").decode(errors="replace")
    return f"{name} and {len(paths) - 1} more" if paths[1:] else name


def _is_lasting(path: str, file: FileView) -> bool:
    """Return whether a file should outlast a restart, unlike a lock, a log or a cache.

    A file that has outlasted one before is judged only by its own name, and not by those of its folders.
    """
    return not TRANSIENT.search(path) or (file.is_inherited and not TRANSIENT.search(path.rstrip("/").rpartition("/")[2]))


def _describe_loss(path: str, lasting_files: Mapping[str, FileView], before: MountView, after: MountView) -> str:
    """Return a phrase that says that a mount is empty, lacks most files or was begun anew; or an empty string if not.

    `lasting_files` are those files of `before` that should outlast a restart, by name. Only they can count as missing.
    """

    def find_largest_file(names: list[str]) -> str:
        return (
            max(names, key=lambda name: lasting_files[name].size).encode(errors="surrogateescape").decode(errors="replace")
        )

    if before.kind == "file":
        is_emptied = lasting_files[""].size and not any(file.size for file in after.files.values())
        return f"sees an empty file at {path}, which had content" if is_emptied else ""
    if not after.files:
        return f"sees no files in {path}, which used to contain {find_largest_file(list(lasting_files))}"
    successors = {NUMBERED.sub("0", name) for name in after.files if name not in before.files}
    missing = [name for name in lasting_files if name not in after.files and NUMBERED.sub("0", name) not in successors]
    if len(missing) * 2 > len(lasting_files):
        return f"is missing most of its files in {path}, such as {find_largest_file(missing)}"
    has_shrunk = sum(file.size for file in after.files.values()) * 2 < sum(file.size for file in lasting_files.values())
    # A program with a single file may replace that at each start.
    if (len(lasting_files) > 1 or has_shrunk) and not _has_old_file(before, after):
        return f"has started from scratch in {path}, where all files are new"
    return ""


def _has_old_file(before: MountView, after: MountView) -> bool:
    """Return whether the mount has a file after the move that predates the container's start, or is unchanged from
    before."""
    earlier_files = {(name, file.size, file.modified_s) for name, file in before.files.items()}
    return any(
        file.is_inherited or (name, file.size, file.modified_s) in earlier_files for name, file in after.files.items()
    )
