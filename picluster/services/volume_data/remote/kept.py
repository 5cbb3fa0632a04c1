"""Lists the data that was set aside on this node, deletes some, or swaps data into a volume.

Each piece stays on the file system of the data that it was, since a move there takes no time and no room:

    PLACE/VOLUME/kept/NAME           a subvolume: from before an update, of one that was undone, or what the others lack
    UPDATES/VOLUME/NAME              the same for updates of other volumes, as a copy
    PLACE/_set-aside/DATE/VOLUME…    the files of a volume before an edit moved its data; on a disk, at its top
    FOLDER.before-edit               what was in the way of such a move
    PATH/.replaced-DATE              what `services copy` or `restore PATH` replaced; `.replaced-all-DATE`: all of the volume

`picluster.services.layers.remote.kept_layers` adds the layers of containers.
A volume that has left the inventory is listed too, where it has stayed.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import field
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import (
    REMOVED_VOLUMES_FILE,
    SET_ASIDE,
    VOLUMES_ROOT,
    Document,
    classify_mounts,
    find_disk_device,
    has_files,
    locate_in_volume,
    mount_temporarily,
    read_json_note,
)
from picluster.services.layers.remote import kept_layers, restored_layers
from picluster.volumes.remote import swap
from picluster.volumes.remote.closed_volumes import open_volume_data
from picluster.volumes.remote.folders import WRITER, read_writer_mark

UPDATES = "/var/lib/picluster-updates"
INCOMING = ".incoming"
REPLACED = ".replaced-"
RESTORING = ".picluster-restoring"
FOLDER_LIST = ".picluster-folders"
"""The file beside replaced data that names its folders, each followed by a NUL. Only those may be put back."""
MEASURE_S = 120.0
ROOM_SHARE = 0.9
KINDS = {"before": "before-update", "update": "failed-update", "rolled": "rolled-back"}


@frozen_dataclass
class KeptPiece:
    """One piece of data that was set aside."""

    id: str
    node: str
    volume: str
    kind: str
    place: str
    time_s: float
    bytes: int | None
    """The size, or None if it could not be measured in time."""
    folders: tuple[str, ...]
    """The folders of the volume that the piece has. An empty name stands for the whole volume."""
    writer: str
    is_whole: bool = False
    """Whether it is a layer that can take the place of its container's present one."""


@frozen_dataclass
class KeptPieces:
    pieces: Sequence[KeptPiece]
    absent_disks: Sequence[str]


@frozen_dataclass
class VolumePlace:
    name: str
    path: str
    is_copied: bool
    folders: Sequence[str] = ()
    """The outermost folders that containers mount."""


@frozen_dataclass
class KeptSearch:
    """Where a node looks: in and beside the volumes that the inventory gives it."""

    node: str
    volumes: Sequence[VolumePlace] = ()
    disks: Sequence[str] = ()
    """Serial numbers."""
    names: Sequence[str] = ()
    """The names of all volumes of the inventory, on any node."""
    layers: Mapping[str, Mapping[str, str | None]] = field(default_factory=dict)
    layer_volumes: Mapping[str, str] = field(default_factory=dict)
    """`picluster.services.layers.remote.kept_layers.find_layers` explains these two."""


@frozen_dataclass
class Swap:
    """Moves these folders of the volume at `path` into the folder `aside`, and puts the staged ones in their place."""

    path: str
    is_copied: bool
    folders: Sequence[str]
    aside: str
    writer: str = ""
    """The version mark that the new data gets, if the volume has one."""
    containers: Sequence[str] = ()
    """Those whose layers are replaced with the whole volume."""


@frozen_dataclass
class _Piece:
    path: Path
    volume: str
    kind: str
    place: str
    folders: Sequence[str] = ("",)
    is_packed: bool = False
    """Whether it is the image file or the subvolumes of a whole volume."""
    has_layout: bool = False
    """Whether its `folders` have the paths in it that they have in the volume."""
    layer: kept_layers.KeptLayer | None = None


def list_kept_data(node: Node, search: KeptSearch) -> KeptPieces:
    with _find_pieces(node, search) as (pieces, absent_disks):
        return KeptPieces([_measure_piece(node, search.node, piece) for piece in pieces], absent_disks)


def delete_kept_data(node: Node, who: str, search: KeptSearch, place: str) -> None:
    with _lock_piece(node, who, search, place) as piece:
        _delete_piece(node, piece)


def stage_kept_data(node: Node, who: str, search: KeptSearch, place: str, volume: VolumePlace) -> None:
    """Copy the piece at `place` into an open volume, from where it can be swapped in. The piece itself stays. A volume
    without copies is first checked for room."""
    with _lock_piece(node, who, search, place) as piece, ExitStack() as stack:
        if piece.layer:
            raise Failure(f"{place} is the layer of a container")
        incoming = _discard_incoming(node, volume)
        path = piece.path
        if piece.is_packed:
            path = stack.enter_context(open_volume_data(node, path.parent, path.stem, path.suffix.lstrip(".") or "btrfs"))
        if not volume.is_copied:
            _check_room(node, path, incoming.parent)
        for number, folder in enumerate(piece.folders):
            source = locate_in_volume(path, folder if piece.has_layout else "")
            target = incoming / str(number)
            incoming.mkdir(exist_ok=True)
            node.commands.run("cp", "--archive", "--reflink=auto", "-T", str(source), str(target), most_s=swap.LONGEST_S)


def stage_kept_layer(
    node: Node, who: str, search: KeptSearch, place: str, volume: VolumePlace, *, folders: Sequence[str], directory: str
) -> None:
    """Stage these `folders` of the volume, with the files that a layer has below this `directory` of its container."""
    with _lock_piece(node, who, search, place) as piece:
        if not piece.layer:
            raise Failure(f"{place} is not the layer of a container")
        incoming = _discard_incoming(node, volume)
        kept_layers.stage_files(node, piece.layer, incoming, search.layers[piece.volume], folders, directory)


def name_replaced_data(folders: Sequence[str]) -> str:
    """Return the name, with the current time, of the folder in a volume that receives the old content of these folders."""
    return f"{REPLACED}{'all-' * (list(folders) == [''])}{time.strftime('%Y-%m-%d-%H%M%S')}"


def swap_staged_data(node: Node, who: str, order: Swap) -> list[str]:
    """Returns sentences about the layers of the containers."""
    with lock_node(node, who):
        return swap_in(node, order)


def swap_in(node: Node, order: Swap) -> list[str]:
    """The volume has to be open here. Raises Failure if a restore is unfinished. The staging folder is deleted."""
    top = _require_open_volume(node, order.path, is_copied=order.is_copied)
    run = node.commands.run
    targets = [locate_in_volume(top, folder) for folder in order.folders]
    marker = top / RESTORING
    if marker.exists() and marker.read_text() != swap.FOLDERS_NOTE:
        raise Failure("a restore of its volume is unfinished. Run picluster restore first")
    aside = locate_in_volume(top, order.aside)
    protected = [marker, aside, top / INCOMING, *top.glob(f"{REPLACED}*")]
    replaced_keys = restored_layers.read_layer_keys(top)
    if top not in targets:
        aside.mkdir(exist_ok=True)
        with locate_in_volume(aside, FOLDER_LIST).open("ab") as file:
            file.writelines(os.fsencode(f"/{target.relative_to(top)}\0") for target in targets)
    swap.place_marker(run, marker, swap.FOLDERS_NOTE)
    for number, target in enumerate(targets):
        staged = top / INCOMING / str(number)
        old = aside / target.relative_to(top)
        if target.is_file() or (staged.is_file() and target.exists()):
            old.parent.mkdir(parents=True, exist_ok=True)
            target.rename(old)
        (target.parent if staged.is_file() else target).mkdir(parents=True, exist_ok=True)
        if staged.is_file():
            staged.rename(target)
        else:
            swap.replace_content(run, target, staged, protected, keep_in=old)
    notes = restored_layers.fit_layers(node, top, order.containers, replaced_keys)
    swap.sync_file_system(run, top)
    if order.writer and read_writer_mark(top):
        os.setxattr(top, WRITER, order.writer.encode())
    shutil.rmtree(top / INCOMING)
    swap.remove_marker(run, marker)
    return notes


@contextmanager
def _lock_piece(node: Node, who: str, search: KeptSearch, place: str) -> Iterator[_Piece]:
    with lock_node(node, who), _find_pieces(node, search) as (pieces, _):
        piece = next((piece for piece in pieces if piece.place == place), None)
        if piece is None:
            raise Failure(f"{place} no longer exists")
        yield piece


@contextmanager
def _find_pieces(node: Node, search: KeptSearch) -> Iterator[tuple[list[_Piece], list[str]]]:
    """Provide all pieces, and the serial numbers of the disks that are absent. The others are mounted during the block."""
    with ExitStack() as stack:
        roots = {"": node.locate(VOLUMES_ROOT)}
        absent_disks = []
        noted_volumes = read_json_note(node, REMOVED_VOLUMES_FILE).values()
        removed_volumes = [volume for volume in noted_volumes if volume["name"] not in search.names]
        serials = [serial for volume in removed_volumes for name, serial in volume["disks"] if name == search.node]
        for serial in {*search.disks, *serials}:
            try:
                roots[serial] = stack.enter_context(mount_temporarily(node, find_disk_device(node, serial), "noatime"))
            except Failure:
                absent_disks.append(serial)
        pieces = (
            *_find_kept_data(node, search.volumes, roots),
            *_find_kept_layers(node, search),
            *_find_removed_volumes(node, removed_volumes, roots),
        )
        yield list({piece.path: piece for piece in pieces}.values()), absent_disks


def _find_kept_data(node: Node, volumes: Sequence[VolumePlace], roots: dict[str, Path]) -> Iterator[_Piece]:
    """Yield the data that an update, an edit or a copy has set aside. `roots` has the mounted disks by serial number, and
    the card under an empty one."""
    for base, pattern in ((VOLUMES_ROOT, "*/kept/*"), (UPDATES, "*/*")):
        for path in node.locate(base).glob(pattern):
            relative_path = path.relative_to(node.locate(base))
            if path.name not in ("rehearsal", "part"):
                kind = KINDS.get(path.name.partition("-")[0], "not-copied")
                yield _Piece(path, relative_path.parts[0], kind, f"{base}/{relative_path}")
    for serial, top in roots.items():
        for path in top.glob(f"{SET_ASIDE}/*/*"):
            if path.suffix in (".btrfs", ".drbd") or (serial and not path.suffix):
                yield _Piece(path, path.stem, "before-edit", _describe_place(path.relative_to(top), serial), is_packed=True)
    for volume in volumes:
        yield from _find_kept_folders(node, volume)


def _find_kept_layers(node: Node, search: KeptSearch) -> Iterator[_Piece]:
    open_volumes = [volume.path for volume in search.volumes if _is_open(node, volume)]
    for layer in kept_layers.find_layers(node, open_volumes, search.layers, search.layer_volumes):
        yield _Piece(layer.path, layer.container, kept_layers.KIND, layer.place, layer.folders, layer=layer)


def _find_removed_volumes(node: Node, removed_volumes: list[Document], roots: dict[str, Path]) -> Iterator[_Piece]:
    """Yield the data that remains, on the card and on disks, of volumes that have left the inventory."""
    for volume in removed_volumes:
        name = volume["name"]
        if not (volume["copy_s"] or volume["mirrored"]) and has_files(node.locate(volume["path"])):
            yield _Piece(node.locate(volume["path"]), name, "removed", volume["path"])
        for serial, top in roots.items():
            paths = (top / f"{name}.btrfs", top / f"{name}.drbd", *([top / name] if serial else []))
            for path in filter(Path.exists, paths):
                yield _Piece(path, name, "removed", _describe_place(path.relative_to(top), serial), is_packed=True)


def _describe_place(relative_path: Path, serial: str) -> str:
    return f"{relative_path} on the disk {serial}" if serial else f"{VOLUMES_ROOT}/{relative_path}"


def _find_kept_folders(node: Node, volume: VolumePlace) -> Iterator[_Piece]:
    """Yield the `.before-edit` and `.replaced-` folders in or beside a volume. Those within a copied volume are listed only
    by the node that has it open."""
    top = node.locate(volume.path)
    is_open = _is_open(node, volume)
    candidates = [(path, "in-the-way", [""], False) for path in top.parent.glob(f"{top.name}.before-edit*")]
    for folder in filter(None, volume.folders if is_open else ()):
        candidates += [(path, "in-the-way", [folder], False) for path in top.glob(f"{folder.lstrip('/')}.before-edit*")]
    for path in top.glob(f"{REPLACED}*") if is_open else ():
        listing = path / FOLDER_LIST
        listed = os.fsdecode(listing.read_bytes()).split("\0") if listing.is_file() and not listing.is_symlink() else []
        parts = [
            folder for folder in dict.fromkeys(listed or volume.folders) if folder and (path / folder.lstrip("/")).exists()
        ]
        candidates.append((path, "replaced", [""] if path.name.startswith(f"{REPLACED}all") else parts, True))
    for path, kind, folders, has_layout in candidates:
        if path.is_dir() and path.resolve() == path.parent.resolve() / path.name and _is_within_or_beside(top, path):
            place = os.path.normpath(f"{volume.path}/{os.path.relpath(path, top)}")
            yield _Piece(path, volume.name, kind, place, folders, has_layout=has_layout)


def _is_open(node: Node, volume: VolumePlace) -> bool:
    return not volume.is_copied or bool(classify_mounts(node).get(volume.path))


def _is_within_or_beside(top: Path, path: Path) -> bool:
    """Return whether the path is beside `top`, or below it without passing a link. A link that a container has made may lead
    elsewhere."""
    return path.parent == top.parent or path.resolve() == top.resolve() / path.relative_to(top)


def _measure_piece(node: Node, node_name: str, piece: _Piece) -> KeptPiece:
    """A subvolume may share most of its size with the present data."""
    output = node.commands.ask("du", "-sk", str(piece.path), most_s=MEASURE_S)
    status = (piece.path.parent if piece.kind == "before-edit" else piece.path).stat()
    digest = hashlib.sha256(f"{node_name} {piece.place}".encode(errors="replace")).hexdigest()
    return KeptPiece(
        id=piece.layer.id if piece.layer and piece.layer.id else digest[:8],
        node=node_name,
        volume=piece.volume,
        kind=piece.kind,
        place=piece.place,
        time_s=max(status.st_ctime, status.st_mtime),
        bytes=int(output.split()[0]) * 1024 if output else None,
        folders=tuple(piece.folders),
        writer=read_writer_mark(piece.path),
        is_whole=piece.layer is not None and piece.layer.is_whole,
    )


def _delete_piece(node: Node, piece: _Piece) -> None:
    """Delete a piece of kept data, be it a file, a subvolume or a folder. Raises Failure if a running update may need
    it."""
    path = piece.path
    if piece.kind in (*KINDS.values(), kept_layers.KIND) and any(node.state_path("updates").glob("*/open.json")):
        raise Failure("an update is in progress and may need this data. Run picluster up first")
    if piece.kind == kept_layers.KIND:
        kept_layers.forget_notice(node, path)
    if path.is_file():
        path.unlink()
        if path.suffix == ".btrfs":
            path.with_suffix(".spool").unlink(missing_ok=True)
    elif piece.is_packed or piece.place.startswith(VOLUMES_ROOT):
        subvolumes = [
            str(child) for pattern in ("kept/*", "*") for child in path.glob(pattern) if child.lstat().st_ino == 256
        ]
        node.commands.run("btrfs", "subvolume", "delete", *(subvolumes if piece.is_packed else ()), str(path))
        for scope in ("filesystem", "subvolume"):  # btrfs frees the space in the background, after its next commit
            node.commands.run("btrfs", scope, "sync", str(path.parent))
    else:
        node.commands.run("rm", "--recursive", "--force", "--one-file-system", str(path), most_s=swap.LONGEST_S)


def _discard_incoming(node: Node, volume: VolumePlace) -> Path:
    """Delete whatever was staged in the open volume before, and return the path of its staging folder."""
    incoming = locate_in_volume(_require_open_volume(node, volume.path, is_copied=volume.is_copied), INCOMING)
    shutil.rmtree(incoming, ignore_errors=True)
    return incoming


def _check_room(node: Node, source: Path, folder: Path) -> None:
    """Raise Failure if a copy of `source` would fill the card or disk that has `folder`."""
    needed_bytes = int(node.commands.run("du", "-sk", str(source))[-1].split()[0]) * 1024
    free_bytes = shutil.disk_usage(folder).free
    if needed_bytes > ROOM_SHARE * free_bytes:
        amounts = f"{needed_bytes // 1_000_000} MB, but only {free_bytes // 1_000_000} MB are free"
        raise Failure(f"a copy would fill the disk: it needs {amounts}. See what uses the space: picluster doctor")


def _require_open_volume(node: Node, path: str, *, is_copied: bool) -> Path:
    """Raises Failure if a copied volume is not mounted, since data would then be
    written to the card below it."""
    if is_copied and not classify_mounts(node).get(os.path.realpath(path)):
        raise Failure(f"the volume at {path} is not mounted")
    return node.locate(path)
