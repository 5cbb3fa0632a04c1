"""Lists the layers that no container uses, and prepares their files for `services kept --restore`.

`picluster.runtime.layer_places` describes where layers are. `layers` has, for each container, the paths at
which it has its layer and its mounts, each with the folder in the layer's volume, or with None if that is elsewhere.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import stat
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import list_files, locate_in_volume
from picluster.services.layers.remote.layer_usage import find_layer_on_card
from picluster.volumes.remote import swap

SET_ASIDE = "/var/lib/containers/picluster-layers"
KIND = "outside-volumes"
ASIDE_PREFIX = "aside-"
Destinations = Mapping[str, str | None]


@frozen_dataclass
class KeptLayer:
    path: Path
    files: Path
    container: str
    place: str
    folders: Sequence[str]
    """The folders of the volume into which its files would go."""
    is_whole: bool
    """Whether it can take the place of its container's present layer."""
    id: str
    """Only a layer that a fresh one has replaced has one: that in the notice of `ps`, and the same after a failover."""


def find_layers(
    node: Node, open_volumes: list[str], layers: Mapping[str, Destinations], layer_volumes: Mapping[str, str] | None = None
) -> Iterator[KeptLayer]:
    """Yield each layer that has files. `open_volumes` are paths, and so are
    `layer_volumes`, which tell by container where it has its layer now."""
    found = [(path, path, SET_ASIDE) for path in node.locate(SET_ASIDE).glob("[!.]*/[0-9]*") if not path.suffix]
    for files in node.locate(SET_ASIDE).glob("[!.]*/[aco]*/files"):
        name = files.parents[1].name
        unit = node.read_text(f"/etc/systemd/system/container-{name}.service")
        is_of_0_7 = unit and " layer " not in unit and "StandardInputText=" not in unit  # such a unit still uses it
        stands_in = unit and f"_layers/{name}" in unit and find_layer_on_card(node, name)
        is_at_home = f'"{SET_ASIDE}/./{name}"' in unit
        if files.parent.name != "current" or not (is_of_0_7 or stands_in or is_at_home):
            found.append((files.parent, files, SET_ASIDE))
    for volume in open_volumes:
        top = node.locate(volume)
        for files in top.glob("_layers/*/*/files"):
            name = files.parents[1].name
            is_at_home = name in layers and (layer_volumes or {}).get(name, volume) == volume
            is_in_use = files.parent.name == "new" or (files.parent.name in ("current", "trial") and is_at_home)
            if not is_in_use and files.resolve() == top.resolve() / files.relative_to(top):
                found.append((files.parent, files, f"{volume}/_layers"))
    for path, files, parent in found:
        destinations = layers.get(path.parent.name, {})
        targets = {_find_target(name, destinations) for name, _ in list_files(files)}
        if targets or path.name.startswith(ASIDE_PREFIX):  # an empty lock file may be all that it has
            is_whole = path.name.startswith(ASIDE_PREFIX) and _has_current_key(path)
            folders = sorted(filter(None, map(destinations.get, targets | {"/"} if is_whole else targets)))
            name = f"{path.parent.name}/{path.name}"
            digest = hashlib.sha256(name.encode(errors="replace")).hexdigest() if path.name.startswith(ASIDE_PREFIX) else ""
            yield KeptLayer(path, files, path.parent.name, f"{parent}/{name}", folders, is_whole, digest[:8])


def _has_current_key(layer: Path) -> bool:
    """Tell whether the layer was written with the image and the settings of the one in use."""
    try:
        return (layer / "key").readlink() == (layer.with_name("current") / "key").readlink()
    except OSError:
        return False


def stage_files(
    node: Node, layer: KeptLayer, incoming: Path, destinations: Destinations, folders: Sequence[str], directory: str
) -> None:
    """Stage a copy of each of the `folders` in `incoming`, with the layer's files below `directory` laid over it.

    `incoming` is at the top of the volume. Deletions are not repeated. Raises Failure if a file belongs to a mount outside
    of the volume. A layer that `is_whole` replaces the present one instead, unless a directory is chosen.
    """
    incoming.mkdir()
    if layer.is_whole and directory == "/" and list(folders) == [destinations["/"]]:
        _copy(node, layer.files, incoming / "0")
        forget_notice(node, layer.files.parent)
        return
    for number, folder in enumerate(folders):
        _copy(node, locate_in_volume(incoming.parent, folder), incoming / str(number))
    for name in _list_entries(layer.files):
        if not _is_within(name, directory):
            continue
        target = _find_target(name, destinations)
        if (destination := destinations.get(target)) is None:
            raise Failure(f"it has files in {target}, which is not in the volume. Choose another directory with --into")
        place = destination + name[len(target.rstrip("/")) :]
        for number, outer in enumerate(folders):
            if _is_within(place, outer):
                _place_entry(node, Path(f"{layer.files}{name}"), incoming / str(number), Path(place).relative_to(outer))


def forget_notice(node: Node, layer: Path) -> None:
    """End the reminder of a layer that a fresh one has replaced, since the owner restores or deletes it."""
    link = layer.with_name("current") / "replaces"
    is_named = link.is_symlink() and link.readlink().name == layer.name
    if is_named:
        link.unlink()
    if is_named or (layer.name.startswith(ASIDE_PREFIX) and layer.parents[1] == node.locate(SET_ASIDE)):
        node.locate(f"/run/picluster-notes/{layer.parent.name}/note").unlink(missing_ok=True)


def _list_entries(files: Path) -> Iterator[str]:
    """Empty files are left out, since each file that is mounted leaves one."""
    yield from (name for name, _ in list_files(files))
    for folder, folders, names in os.walk(files):
        links = (name for name in (*folders, *names) if Path(folder, name).is_symlink())
        yield from (f"{folder[len(str(files)) :]}/{name}" for name in links)


def _place_entry(node: Node, source: Path, staged: Path, inner: Path) -> None:
    """Missing directories get the owner and mode that they have in the layer."""
    for depth in range(len(inner.parts) - 1, 0, -1):
        folder = (staged / inner).parents[depth - 1]
        if folder.is_symlink() or not folder.is_dir():
            folder.unlink(missing_ok=True)
            folder.mkdir()
            _copy_owner_and_mode(source.parents[depth - 1], folder)
    target = staged / inner
    if target.is_dir() and not target.is_symlink():
        shutil.rmtree(target)
    target.unlink(missing_ok=True)
    if source.is_symlink():
        _copy(node, source, target)
    else:
        shutil.copy2(source, target)
        _copy_owner_and_mode(source, target)


def _copy_owner_and_mode(source: Path, target: Path) -> None:
    status = source.stat()
    os.chown(target, status.st_uid, status.st_gid)
    target.chmod(stat.S_IMODE(status.st_mode))


def _copy(node: Node, source: Path, target: Path) -> None:
    node.commands.run("cp", "--archive", "--reflink=auto", "-T", str(source), str(target), most_s=swap.LONGEST_S)


def _find_target(path: str, destinations: Destinations) -> str:
    """Return the innermost mount point above the path."""
    return max((target for target in destinations if _is_within(path, target)), key=len, default="/")


def _is_within(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")
