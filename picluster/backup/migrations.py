"""What the backups of earlier releases lack. Those of 0.2.0 have no number, and those before 0.4.0 no counts of files."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Protocol, TypeVar


class Dated(Protocol):
    @property
    def number(self) -> int: ...

    @property
    def time_s(self) -> float: ...


Version = TypeVar("Version", bound=Dated)


def place_unnumbered_versions(versions: Sequence[tuple[Version, bool]]) -> list[tuple[Version, bool]]:
    """Return these versions with those that have no number placed by their dates.

    Each comes with whether its date is wrong. They are ordered by number, and then by date.
    """
    believed_s = [version.time_s for version, is_wrong in versions if not version.number and not is_wrong]
    first_number = next((version.number for version, _ in versions if version.number), 0)
    # Numbers that begin above 1 have counted the unnumbered versions: they are not older than all of these.
    earliest_s = believed_s[0] if believed_s and first_number > 1 else float("-inf")
    placed = []
    last_s = 0.0
    for version, is_wrong in versions:
        if not version.number:
            placed.append((0.0 if is_wrong else version.time_s, version, is_wrong))
            continue
        has_wrong_date = is_wrong or version.time_s < earliest_s
        last_s = max(last_s, *believed_s[-1:], 0.0) if has_wrong_date else version.time_s
        placed.append((last_s, version, has_wrong_date))
    return [(version, is_wrong) for _, version, is_wrong in sorted(placed, key=lambda entry: entry[0])]


def count_listed_files(paths: Sequence[str], entries: Iterable[Mapping[str, Any]]) -> list[tuple[str, int, int]]:
    """Return each path of a version without counts, with its files and bytes. `entries` are the lines of `restic ls`."""
    sums_by_path = {path: [0, 0] for path in paths}
    for entry in entries:
        for path, sums in sums_by_path.items():
            if entry.get("path", "").startswith(f"{path}/") and entry["type"] != "dir":
                sums[0] += 1
                sums[1] += entry.get("size", 0)
    return [(path, files, size) for path, (files, size) in sums_by_path.items()]
