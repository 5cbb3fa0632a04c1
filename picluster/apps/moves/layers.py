"""Judges the files that a container has written outside its mounts, into its layer. A move does not take these along."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import field
from datetime import datetime
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size
from picluster.core.texts.amounts import join_with_and
from picluster.services.layers.file_kinds import START_S, is_database, is_dispensable, is_disposable

RECORD = r"%y %s %T@ %C@ %p\0"
MOST_PLACES_SHOWN = 3
ADVICE = "To take that along, see `picluster docs moving-in`, Files outside the mounts"


@frozen_dataclass
class LayerFile:
    path: str
    size: int | None = None
    """This is None if Docker tells only the path. Then it may be a folder too."""
    modified_s: float = 0.0
    changed_s: float = 0.0
    """The time at which it last got another content, name, owner or mode."""


@frozen_dataclass
class Layer:
    """What a container has written outside its mounts."""

    files: Mapping[str, LayerFile] = field(default_factory=dict)
    """All that was seen, by path: also the folders and what is dispensable."""
    data: tuple[LayerFile, ...] = ()
    start_files: tuple[LayerFile, ...] = ()
    """The files that a start has written. They count as data if the start on the Pis does not write them again."""
    failure: str = ""
    """The reason why it could not be listed."""

    def describe_loss(self, container: str) -> str:
        """Return a sentence on what a move would leave behind, or an empty string if that is nothing."""
        if self.failure:
            return f"what {container} has outside its mounts is unknown, since a command fails {self.failure}"
        return describe_left_data(container, self.data) if self.data else ""


def parse_layer_records(records: bytes) -> list[LayerFile]:
    """Parse what `find -printf` has printed with `RECORD`. All but regular files get the size 0."""
    files = []
    for record in records.decode(errors="surrogateescape").split("\0")[:-1]:
        kind, size, modified_s, changed_s, path = record.split(" ", 4)
        files.append(LayerFile(path[1:] or "/", int(size) if kind == "f" else 0, float(modified_s), float(changed_s)))
    return files


def classify_layer(inspected: Mapping[str, Any], files: Collection[LayerFile], disposable: Sequence[str] = ()) -> Layer:
    """Sort a container's files into data and what a start writes, and pass over the empty and the dispensable ones.

    `inspected` is what Docker or Podman says of the container, and `disposable` are the paths that its owner has given up.
    """
    if not files:
        return Layer()
    created_s = datetime.fromisoformat(inspected["Created"]).timestamp()
    started_s = datetime.fromisoformat(inspected["State"]["StartedAt"]).timestamp()
    data = []
    start_files = []
    for file in files:
        if file.size == 0 or is_dispensable(file.path) or is_disposable(file.path, disposable):
            continue
        # A file of the image that only got another owner has kept its time, and so has one that was copied in.
        written_s = file.modified_s if file.modified_s >= created_s else file.changed_s
        is_from_start = any(-1.0 <= written_s - moment_s <= START_S for moment_s in (created_s, started_s))
        if is_from_start and not is_database(file.path):  # a start writes a database too, but an empty one
            start_files.append(file)
        else:
            data.append(file)
    return Layer({file.path: file for file in files}, tuple(data), tuple(start_files))


def find_later_data(before: Layer, after: Layer) -> Layer:
    """Return the data in folders that had none at the first look, such as what a program saves when it stops."""
    named_folders = {posixpath.dirname(file.path) for file in before.data}
    files = [file for file in after.data if _is_written_since(file, before)]
    files += [file for file in after.start_files if file.path not in before.files]  # the stop came soon after the start
    data = tuple(file for file in files if posixpath.dirname(file.path) not in named_folders)
    return Layer(data=data, failure="" if before.failure else after.failure)


def _is_written_since(file: LayerFile, before: Layer) -> bool:
    """A file without a size counts only if it is new. Times may be rounded to seconds."""
    old = before.files.get(file.path)
    return old is None or (file.size is not None and (file.size != old.size or abs(file.modified_s - old.modified_s) > 1.0))


def describe_left_data(container: str, files: Sequence[LayerFile]) -> str:
    """Return a sentence that names the files' size and largest places, and says that they stay behind."""
    sizes = [file.size for file in files if file.size is not None]
    amount = format_size(sum(sizes)) if len(sizes) == len(files) else "files"
    return f"{container} has {amount} outside its mounts, which a move leaves behind: {_name_places(files)}. {ADVICE}"


def _name_places(files: Iterable[LayerFile]) -> str:
    """Return the files' paths, the largest first. Several files in a folder of the first two levels are named together."""
    groups: dict[str, list[LayerFile]] = {}
    for file in files:
        groups.setdefault("/".join(posixpath.dirname(file.path).split("/")[:3]), []).append(file)
    places = [
        f"{len(group):,} files in {posixpath.commonpath([file.path for file in group])}" if group[1:] else group[0].path
        for group in sorted(groups.values(), key=lambda group: -sum(file.size or 0 for file in group))
    ]
    if rest := places[MOST_PLACES_SHOWN + 1 :]:
        places[MOST_PLACES_SHOWN:] = [f"{len(rest) + 1} more places"]
    return "".join(character if character.isprintable() else "?" for character in join_with_and(places))
