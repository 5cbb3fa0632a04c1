"""Reads the keys of `[apps.NAME]` that say where its folders are, and keeps the app on the nodes that have them."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import product
from typing import Any

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import Volume
from picluster.apps.moves.folder_matching import paths_overlap
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.inventory.apps import AppSource, DataFolder, Weight, is_host_path
from picluster.inventory.service_spec import MountSpec
from picluster.inventory.value_reader import Table, quote_value, suggest_option
from picluster.volumes.inventory import is_path


@frozen_dataclass
class AppFolders:
    """The places of an app's folders, and the nodes that the app may run on."""

    table: Table
    address: str
    nodes: Sequence[str]
    """The app's key `nodes`; empty if it has none."""
    places: Mapping[str, DataFolder]
    """The place of each folder, by the volume name that the conversion gave it. A place without a volume has an absolute
    path on the node."""
    shares: Sequence[str]
    written: Sequence[DataFolder]
    """The folders that a container may write to."""
    inner_written: Sequence[DataFolder] = ()
    """The writable mounts within these."""

    @property
    def volume_folders(self) -> tuple[DataFolder, ...]:
        return tuple(place for place in self.places.values() if place.volume)

    @property
    def node_folders(self) -> tuple[str, ...]:
        """The paths that are neither in a volume nor shares, so that only the app's one node has them."""
        return tuple(place.path for place in self.places.values() if not place.volume and place.path not in self.shares)

    @property
    def needs_its_nodes(self) -> bool:
        """Whether the app may work only on its `nodes`, although no volume keeps it there."""
        return bool(
            self.nodes and (self.node_folders or (not self.volume_folders and (self.shares or len(self.nodes) == 1)))
        )


def read_folders(
    table: Table, keys: Mapping[str, Any], address: str, imported: ConvertedProject, shares: Iterable[str]
) -> AppFolders:
    """Work out from an app's keys where each of its folders is stored, and record mistakes in `table`.

    A folder that `volumes` puts into one of the `shares` is added to the shares of its services.
    """
    mounts = [mount for service in imported.services for mount in service.mounts]
    written = {mount.volume for mount in mounts if not mount.read_only}
    places = _place_folders(table, imported.volumes, written, has_all_mounts=not imported.stopped)
    for service in imported.services:
        paths = dict.fromkeys(places[mount.volume].path for mount in service.mounts if mount.volume in places)
        service.shares += [
            path for path in paths if path not in service.shares and any(is_within(path, share) for share in shares)
        ]
    nodes = keys["nodes"] if isinstance(keys.get("nodes"), list) else []
    used_shares = [share for service in imported.services for share in service.shares]
    writable_folders = [places[mount.volume] for mount in mounts if mount.volume in places and not mount.read_only]
    inner = [
        _locate_mount(mount, places) for mount in mounts if mount.volume in places and mount.path and not mount.read_only
    ]
    folders = AppFolders(table, address, nodes, places, used_shares, writable_folders, inner)
    if folders.node_folders and len(nodes) != 1:
        problem = f"each node would have different files in {folders.node_folders[0]}"
        table.add(
            "volumes", problem, "In nodes, list only the node that has the files. If all nodes mount it, add it to shares"
        )
    return folders


def _place_folders(
    table: Table, volumes: Sequence[Volume], written: Collection[str], *, has_all_mounts: bool
) -> dict[str, DataFolder]:
    """Return the volume and path of each mounted folder, as the keys `volume`, `folders` and `volumes` say; record
    mistakes. Without `has_all_mounts`, the keys may also name the folders of stopped services. `written` names the
    volumes that a container may write to."""
    app = table.path[-1]
    own_volume = table.read_string("volume", quote_value(app)) or app
    renamed_folders = table.read_string_table("folders", '{ "new-name" = "old-name" }')
    explicit_places = table.read_string_table("volumes", '{ "library" = "photos" }')
    known_folders = [volume.folder for volume in volumes]
    for key, entries in (("folders", renamed_folders), ("volumes", explicit_places)):
        for folder, place in entries.items():
            relative = place.removeprefix("/") if key == "volumes" else place
            is_known = folder in known_folders or any(folder == volume.origin != "" for volume in volumes)
            if has_all_mounts and not is_known:
                fix = suggest_option(folder, known_folders) if known_folders else "Delete it"
                table.add(key, f"the Compose file does not mount the folder {quote_value(folder)}", fix)
            elif (key, place) == ("folders", ""):
                continue
            elif not is_path(f"/{relative}") or {"", "."} & set(relative.split("/")):
                table.add(
                    key,
                    f"{quote_value(place)} is not a valid {key[:-1]} name",
                    "Remove any leading or trailing dots and slashes",
                )
    places = {}
    for volume in volumes:
        earlier_name = renamed_folders.get(volume.origin, renamed_folders.get(volume.folder))
        folder = earlier_name or volume.folder
        place = explicit_places.get(volume.origin) or explicit_places.get(volume.folder, f"{own_volume}/{folder}")
        name, _, path = place.partition("/")
        # `add` puts a volume that apps share into a folder of one of them, which says nothing of its data.
        is_explained = earlier_name is not None or not name or (name != own_volume and not path)
        is_filled_elsewhere = volume.name not in written and is_host_path(volume.origin)
        places[volume.name] = DataFolder(
            volume.origin,
            name,
            path if name else place,
            may_begin_empty=earlier_name == "",
            is_unexplained=(volume.is_external or is_filled_elsewhere) and not is_explained,
            name=volume.folder if known_folders.count(volume.folder) == 1 else volume.origin,
        )
    separate_places = [
        places[volume.name]
        for volume in volumes
        if places[volume.name].volume not in ("", own_volume) or not {volume.origin, volume.folder} & explicit_places.keys()
    ]
    _check_no_overlap(table, separate_places, [place for place in places.values() if place.volume])
    return places


def _check_no_overlap(table: Table, separate: Sequence[DataFolder], places: Sequence[DataFolder]) -> None:
    """Record a mistake if one of the `separate` folders lies within another of the `places`.

    Only the key `volumes` may put one mount into another, and only in the app's own volume.
    """
    for inner, outer in product(separate, places):
        if inner is not outer and _is_inside(inner, outer):
            problem = f"two mounts of the Compose file would share the folder {quote_value(f'{outer.volume}/{outer.path}')}"
            example = quote_value(inner.origin or outer.origin)
            table.add("folders", problem, f'Give the new one a different name, as in folders = {{ {example} = "other" }}')
            return


def _is_inside(inner: DataFolder, outer: DataFolder) -> bool:
    """Return whether `inner` is the folder `outer`, or lies below it in the same volume."""
    return is_within(f"{inner.volume}/{inner.path}", f"{outer.volume}/{outer.path}")


def list_seeded_folders(
    app: AppFolders, mounts: Iterable[MountSpec], apps: Sequence[AppFolders]
) -> Iterator[tuple[DataFolder, bool]]:
    """Yield the folders from beside the Compose file that a container with these mounts sees, and whether any container may
    write to them. One that lies within a mount counts too, since it has to be there at the start."""
    mounted = [_locate_mount(mount, app.places) for mount in mounts if mount.volume in app.places]
    inner = (place for place in (*app.volume_folders, *app.inner_written) if any(_is_inside(place, one) for one in mounted))
    for place in dict.fromkeys((*mounted, *inner)):
        if place.origin.startswith(".") and place.volume and place.path:
            yield place, any(_is_inside(place, written) for other in apps for written in other.written)


def _locate_mount(mount: MountSpec, places: Mapping[str, DataFolder]) -> DataFolder:
    """A writable mount within another one is a folder of its own. A read-only one is a part of the outer folder."""
    place = places[mount.volume]
    if mount.read_only or not mount.path:
        return place
    return DataFolder(f"{place.origin}/{mount.path}", place.volume, f"{place.path}/{mount.path}".lstrip("/"))


def narrow_candidates(address: str, keys: Mapping[str, Any], apps: Iterable[AppFolders]) -> dict[str, Any]:
    """Return the keys of an app's own address, with `candidates` cut down to the nodes on which all apps there may run. An
    app that would leave no candidate is ignored."""
    narrowed = dict(keys)
    for app in (app for app in apps if app.address == address and app.needs_its_nodes):
        candidates = narrowed.get("candidates", app.nodes)
        if isinstance(candidates, list) and (common_nodes := [node for node in candidates if node in app.nodes]):
            narrowed["candidates"] = common_nodes
    return narrowed


def check_candidates(app: AppFolders, expanded: Mapping[str, Any]) -> None:
    """Record a mistake or warning if the app needs its own nodes, but its floating address can take it to others.

    `expanded` is the inventory with the sections of all apps.
    """
    addresses = expanded.get("addresses")
    nodes = expanded.get("nodes")
    section = addresses.get(app.address) if isinstance(addresses, dict) else None
    if not (app.needs_its_nodes and isinstance(section, dict) and isinstance(nodes, dict)):
        return
    members = [name for name, keys in nodes.items() if isinstance(keys, dict) and keys.get("role") != "witness"]
    candidates = section.get("candidates", members)
    if isinstance(candidates, list | dict) and (other_nodes := [node for node in candidates if node not in app.nodes]):
        report = app.table.add if app.node_folders else app.table.warn
        fix = "Give the app an IP address of its own, or limit that address's candidates to the app's nodes"
        report("nodes", f"the address {app.address} can also move it to {other_nodes[0]}", fix)


def warn_of_single_node_folders(app: AppFolders) -> Iterator[tuple[Weight, str]]:
    """Yield a warning with its severity if the app runs on only one node, and uses a folder or share of that node."""
    if len(app.nodes) == 1 and (paths := [*app.node_folders, *app.shares]):
        fix = "Mount that folder from a NAS on two Pis, add it to shares, and list both Pis in nodes"
        yield Weight.LOSES_DATA, f"it runs only on {app.nodes[0]}, which has {paths[0]}. {fix}"


def warn_of_split_folders(table: Table, app: AppSource, earlier_apps: Sequence[AppSource]) -> tuple[Weight, str] | None:
    """Warn if the app and an earlier one mount the same folder, but get separate copies. With Docker they saw the same
    files.

    Return the severity and text for the app's verdict, or None if there is nothing to add.
    """
    folders = [(folder, app.docker_path_of(folder)) for folder in app.data if folder.origin]
    other_folders = [(other, one, other.docker_path_of(one)) for other in earlier_apps for one in other.data if one.origin]
    for (folder, path), (other, other_folder, other_path) in product(folders, other_folders):
        place, outer = (path, other_path) if len(path) >= len(other_path) else (other_path, path)
        if folder.volume != other_folder.volume and is_within(place, outer):
            problem = f"{other.name} mounts {place} too, but each has its own files there"
            fix = (
                "Add it to shares if it is on a NAS. Otherwise give both apps the same address, and use the volumes key to "
                f"put the folder in the volume {other_folder.volume}"
            )
            table.warn("compose", problem, fix)
            return None if other.folder == app.folder else (Weight.DOUBTFUL, f"{other.name} has different files in {place}")
    return None


def settle_shared_volumes(apps: Sequence[AppSource]) -> list[AppSource]:
    """Return the apps without `is_unexplained` on the folders that another app creates or explains. An app that is
    migrated brings its data.

    Docker refuses to start without an external volume, since something else has made it. Its files may be anywhere, as on a
    NAS. The same goes for a folder of Docker's host that no app writes to.
    """
    explained = {
        (folder.origin, folder.volume, folder.path)
        for app in apps
        for folder in app.data
        if app.origin or not folder.is_unexplained
    }

    def settle(folder: DataFolder) -> DataFolder:
        is_explained = (folder.origin, folder.volume, folder.path) in explained
        if folder.is_unexplained and is_host_path(folder.origin):
            is_explained = any(
                volume == folder.volume and paths_overlap(f"/{path}", f"/{folder.path}") for _, volume, path in explained
            )
        return replace(folder, is_unexplained=False) if is_explained else folder

    return [replace(app, data=tuple(map(settle, app.data))) for app in apps]
