"""The request `kept`: lists the data that was set aside on this node, deletes some, or swaps data into a volume.

Each piece stays on the file system of the data that it was, since a move there takes no time and no room:

    PLACE/VOLUME/kept/NAME           a subvolume: from before an update, of one that was undone, or what the others lack
    UPDATES/VOLUME/NAME              the same for updates of other volumes, as a copy
    PLACE/_set-aside/DATE/VOLUME…    the files of a volume before an edit moved its data; on a disk, at its top
    FOLDER.before-edit               what was in the way of such a move
    PATH/.replaced-DATE              the folders that `services copy` has replaced; `.replaced-all-DATE`: all of the volume

`picluster.services.layers.remote.kept_layers` adds the layers of containers.
A volume that has left the inventory is listed too, where it has stayed.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import (
    REMOVED_VOLUMES_FILE,
    SET_ASIDE,
    VOLUMES_ROOT,
    classify_mounts,
    find_disk_device,
    has_files,
    locate_in_volume,
    mount_temporarily,
    read_json_note,
)
from picluster.provision.remote.protocol import ControllerChannel
from picluster.services.layers.remote import kept_layers, restored_layers
from picluster.volumes.remote import swap
from picluster.volumes.remote.closed_volumes import open_volume_data
from picluster.volumes.remote.folders import WRITER, read_writer_mark

UPDATES = "/var/lib/picluster-updates"
INCOMING = ".incoming"
REPLACED = ".replaced-"
RESTORING = ".picluster-restoring"
OWN_MARKER = "swap"
MEASURE_S = 120.0
ROOM_SHARE = 0.9
KINDS = {"before": "before-update", "update": "failed-update", "rolled": "rolled-back"}
Piece = dict[str, Any]


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    """Handle the request `kept`: list the data that was set aside, delete or stage one piece of it, or swap staged data into
    a volume.

    Its `volumes` have `name`, `path`, `is_copied`, and the `folders` that containers see. Its `disks` are serial numbers.
    """
    try:
        with ExitStack() as stack:
            if request["step"] != "list":
                stack.enter_context(lock_node(node, request.get("who", "")))
            roots = {"": node.locate(VOLUMES_ROOT)}
            missing_disks = []
            removed_volumes = [
                volume
                for volume in read_json_note(node, REMOVED_VOLUMES_FILE).values()
                if volume["name"] not in request.get("names", ())
            ]
            serials = [
                serial for volume in removed_volumes for name, serial in volume["disks"] if name == request.get("node")
            ]
            for serial in {*request.get("disks", ()), *serials}:
                try:
                    roots[serial] = stack.enter_context(mount_temporarily(node, find_disk_device(node, serial), "noatime"))
                except Failure:
                    missing_disks.append(serial)
            pieces = dict(_find_kept_data(node, request.get("volumes", ()), roots))
            open_volumes = [volume["path"] for volume in request.get("volumes", ()) if _is_open(node, volume)]
            pieces.update(
                kept_layers.find_layers(node, open_volumes, request.get("layers", {}), request.get("layer_volumes"))
            )
            pieces.update(_find_removed_volumes(node, removed_volumes, roots))
            if request["step"] == "list":
                channel.send("kept", pieces=[_measure_piece(node, *pair) for pair in pieces.items()], unseen=missing_disks)
            elif request["step"] == "swap":
                if notes := swap_in(node, request):
                    channel.send("swapped", notes=notes)
            else:
                matches = [pair for pair in pieces.items() if pair[1]["place"] == request["place"]]
                if not matches:
                    raise Failure(f"{request['place']} no longer exists")
                if request["step"] == "delete":
                    _delete_piece(node, *matches[0])
                else:
                    _stage_piece(node, *matches[0], request)
    except OSError as error:
        raise Failure(f"{error.filename}: {error.strerror}") from error


def swap_in(node: Node, request: dict[str, Any]) -> list[str]:
    """Replace each of the volume's `folders` by the data that is staged for it, and move their present content into
    `aside`. Raises Failure if a restore is unfinished. `request` names the volume, which has to be open here, and has
    `folders`, `aside` and `writer`; the last, unless empty, replaces an existing writer mark. The staging folder is
    deleted afterwards. Returns notes on the layers of its `containers`."""
    top = _require_open_volume(node, request)
    run = node.commands.run
    targets = [locate_in_volume(top, folder) for folder in request["folders"]]
    marker = top / RESTORING
    if marker.exists() and marker.read_text() != OWN_MARKER:
        raise Failure("a restore of its volume is unfinished. Run picluster restore first")
    aside = locate_in_volume(top, request["aside"])
    protected = [marker, aside, top / INCOMING, *top.glob(f"{REPLACED}*")]
    replaced_keys = restored_layers.read_layer_keys(top)
    swap.place_marker(run, marker, OWN_MARKER)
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
    notes = restored_layers.fit_layers(node, top, request.get("containers", ()), replaced_keys)
    swap.sync_file_system(run, top)
    if request["writer"] and read_writer_mark(top):
        os.setxattr(top, WRITER, request["writer"].encode())
    shutil.rmtree(top / INCOMING)
    swap.remove_marker(run, marker)
    return notes


def _find_kept_data(node: Node, volumes: list[Piece], roots: dict[str, Path]) -> Iterator[tuple[Path, Piece]]:
    """Yield the path and description of each piece of data that an update, an edit or a copy has set aside. `roots` has the
    mounted disks by serial number, and the card under an empty one."""
    for base, pattern in ((VOLUMES_ROOT, "*/kept/*"), (UPDATES, "*/*")):
        for path in node.locate(base).glob(pattern):
            relative_path = path.relative_to(node.locate(base))
            if path.name not in ("rehearsal", "part"):
                kind = KINDS.get(path.name.partition("-")[0], "not-copied")
                yield (
                    path,
                    {"volume": relative_path.parts[0], "kind": kind, "place": f"{base}/{relative_path}", "folders": [""]},
                )
    for serial, top in roots.items():
        for path in top.glob(f"{SET_ASIDE}/*/*"):
            if path.suffix in (".btrfs", ".drbd") or (serial and not path.suffix):
                place = (
                    f"{path.relative_to(top)} on the disk {serial}" if serial else f"{VOLUMES_ROOT}/{path.relative_to(top)}"
                )
                yield path, {"volume": path.stem, "kind": "before-edit", "place": place, "folders": [""], "is_packed": True}
    for volume in volumes:
        yield from _find_kept_folders(node, volume)


def _find_removed_volumes(node: Node, removed_volumes: list[Piece], roots: dict[str, Path]) -> Iterator[tuple[Path, Piece]]:
    """Yield the path and description of the data that remains, on the card and on disks, of volumes that have left the
    inventory. `roots` has the folders to search by the disk's serial number, which is empty for the card."""
    for volume in removed_volumes:
        name = volume["name"]
        piece = {"volume": volume["name"], "kind": "removed", "folders": [""]}
        if not (volume["copy_s"] or volume["mirrored"]) and has_files(node.locate(volume["path"])):
            yield node.locate(volume["path"]), {**piece, "place": volume["path"]}
        for serial, top in roots.items():
            for path in filter(Path.exists, (top / f"{name}.btrfs", top / f"{name}.drbd", *[top / name] * bool(serial))):
                place = f"{path.name} on the disk {serial}" if serial else f"{VOLUMES_ROOT}/{path.name}"
                yield path, {**piece, "place": place, "is_packed": True}


def _find_kept_folders(node: Node, volume: Piece) -> Iterator[tuple[Path, Piece]]:
    """Yield the path and description of the `.before-edit` and `.replaced-` folders in or beside a volume. Those within a
    copied volume are listed only by the node that has it open."""
    top = node.locate(volume["path"])
    is_open = _is_open(node, volume)
    candidates = [(path, "in-the-way", [""], False) for path in top.parent.glob(f"{top.name}.before-edit*")]
    for folder in filter(None, volume["folders"] if is_open else ()):
        candidates += [(path, "in-the-way", [folder], False) for path in top.glob(f"{folder.lstrip('/')}.before-edit*")]
    for path in top.glob(f"{REPLACED}*") if is_open else ():
        parts = [folder for folder in volume["folders"] if folder and (path / folder.lstrip("/")).exists()]
        candidates.append((path, "replaced", [""] if path.name.startswith(f"{REPLACED}all") else parts, True))
    for path, kind, folders, has_layout in candidates:
        if path.is_dir() and path.resolve() == path.parent.resolve() / path.name and _is_within_or_beside(top, path):
            place = os.path.normpath(f"{volume['path']}/{os.path.relpath(path, top)}")
            yield (
                path,
                {"volume": volume["name"], "kind": kind, "place": place, "folders": folders, "has_layout": has_layout},
            )


def _is_open(node: Node, volume: Piece) -> bool:
    return not volume["is_copied"] or bool(classify_mounts(node).get(volume["path"]))


def _is_within_or_beside(top: Path, path: Path) -> bool:
    """Return whether the path is beside `top`, or below it without passing a link. A link that a container has made may lead
    elsewhere."""
    return path.parent == top.parent or path.resolve() == top.resolve() / path.relative_to(top)


def _measure_piece(node: Node, path: Path, piece: Piece) -> Piece:
    """Return the description of a piece of kept data with its size, time and version mark added. A subvolume may share most
    of that size with the present data."""
    output = node.commands.ask("du", "-sk", str(path), most_s=MEASURE_S)
    status = (path.parent if piece["kind"] == "before-edit" else path).stat()
    size = int(output.split()[0]) * 1024 if output else None
    return {**piece, "bytes": size, "time_s": max(status.st_ctime, status.st_mtime), "writer": read_writer_mark(path)}


def _delete_piece(node: Node, path: Path, piece: Piece) -> None:
    """Delete a piece of kept data, be it a file, a subvolume or a folder. Raises Failure if a running update may need
    it."""
    if piece["kind"] in (*KINDS.values(), kept_layers.KIND) and any(node.state_path("updates").glob("*/open.json")):
        raise Failure("an update is in progress and may need this data. Run picluster up first")
    if piece["kind"] == kept_layers.KIND:
        kept_layers.forget_notice(node, path)
    if path.is_file():
        path.unlink()
        if path.suffix == ".btrfs":
            path.with_suffix(".spool").unlink(missing_ok=True)
    elif piece.get("is_packed") or piece["place"].startswith(VOLUMES_ROOT):
        subvolumes = [
            str(child) for pattern in ("kept/*", "*") for child in path.glob(pattern) if child.lstat().st_ino == 256
        ]
        node.commands.run("btrfs", "subvolume", "delete", *(subvolumes if piece.get("is_packed") else ()), str(path))
        for scope in ("filesystem", "subvolume"):  # btrfs frees the space in the background, after its next commit
            node.commands.run("btrfs", scope, "sync", str(path.parent))
    else:
        node.commands.run("rm", "--recursive", "--force", "--one-file-system", str(path), most_s=swap.LONGEST_S)


def _stage_piece(node: Node, path: Path, piece: Piece, request: dict[str, Any]) -> None:
    """Copy a piece of kept data into the volume's `.incoming` folder, from which it can be swapped in. `path` is where the
    piece lies. `request` names the volume, and says in `is_copied` whether it has copies.

    Whatever was staged before is deleted; the piece itself stays. The volume has to be open on this node, and one without
    copies is first checked for room.
    """
    incoming = locate_in_volume(_require_open_volume(node, request), INCOMING)
    shutil.rmtree(incoming, ignore_errors=True)
    if piece["kind"] == kept_layers.KIND:
        kept_layers.stage_files(node, piece, incoming.parent, incoming, request)
        return
    with ExitStack() as stack:
        if piece.get("is_packed"):
            path = stack.enter_context(open_volume_data(node, path.parent, path.stem, path.suffix.lstrip(".") or "btrfs"))
        if not request["is_copied"]:
            _check_room(node, path, incoming.parent)
        for number, folder in enumerate(piece["folders"]):
            source = locate_in_volume(path, folder if piece.get("has_layout") else "")
            target = incoming / str(number)
            incoming.mkdir(exist_ok=True)
            node.commands.run("cp", "--archive", "--reflink=auto", "-T", str(source), str(target), most_s=swap.LONGEST_S)


def _check_room(node: Node, source: Path, folder: Path) -> None:
    """Raise Failure if a copy of `source` would fill the card or disk that has `folder`."""
    needed_bytes = int(node.commands.run("du", "-sk", str(source))[-1].split()[0]) * 1024
    free_bytes = shutil.disk_usage(folder).free
    if needed_bytes > ROOM_SHARE * free_bytes:
        amounts = f"{needed_bytes // 1_000_000} MB, but only {free_bytes // 1_000_000} MB are free"
        raise Failure(f"a copy would fill the disk: it needs {amounts}. See what uses the space: picluster doctor")


def _require_open_volume(node: Node, request: dict[str, Any]) -> Path:
    """Return the path of the request's volume. Raises Failure if a copied volume is not mounted, since data would then be
    written to the card below it."""
    if request["is_copied"] and not classify_mounts(node).get(os.path.realpath(request["path"])):
        raise Failure(f"the volume at {request['path']} is not mounted")
    return node.locate(request["path"])
