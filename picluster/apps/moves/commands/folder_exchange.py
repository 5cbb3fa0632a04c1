"""Replaces the data folders on a Docker host with the data from the Pis: all of them, or none.

Each folder is staged on its own disk, and then takes the place of the old one by two renames. A mount point cannot be
renamed, so its entries are exchanged instead, and the old ones stay in a hidden folder within it.
"""

from __future__ import annotations

import base64
import posixpath
import shlex
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.listings import COARSEST_TIME_S, EXPORT_PREFIX, UNPACK, Listing, check_copy, count_stored_bytes
from picluster.apps.moves.requests import ListFolder, PackFolder
from picluster.apps.moves.system.docker_host import (
    DockerHost,
    list_names,
    list_tree,
    read_mount_points,
    search_cluster_files,
)
from picluster.core.console.copy_progress import CopyProgress
from picluster.core.console.dialogue import show_progress
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.readable_sizes import format_size
from picluster.errors import PiclusterError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.services.outgoing.private_files import PrivateFiles

PREPARE_WORK_FOLDER = """set -e; rm -rf "$1"; mkdir -p "$1"; plain=$(mktemp -d)
cp -r --preserve=mode "$plain/." "$1" || :; rmdir "$plain"
df --output=avail --block-size=1 "$1" | tail -n 1"""
"""Creates the empty folder `$1`, and prints the free bytes of its disk. `cp` makes the folder private and removes an
inherited ACL, if the disk has such things."""
RUN_STEPS = """trap '' HUP INT PIPE; steps=$(cat); eval "$steps" """
"""The steps come in braces, so that a lost connection cannot have them run in part."""
STEP_FUNCTIONS = """set -e
has() { [ -e "$1" ] || [ -L "$1" ]; }
set_aside() { mkdir -p "${2%/*}/"; mv -T "$1" "$2"; }
take_out() { ! has "$1" || mv --backup=numbered -t "$2" "$1"; }
put_back() { if has "$2"; then take_out "$1" "$3"; mv -T "$2" "$1"; fi; }
prune() { ! has "$1" || find "$1" -depth -type d -empty -delete; }
"""
Step = tuple[str, ...]


@frozen_dataclass
class _StagedFolder:
    """A folder whose new data waits on the Docker host, ready to replace the old."""

    pair: FolderPair
    work_folder: str
    aside: str
    """The path at which the replaced data is kept."""
    is_mount_point: bool

    @property
    def new_data_path(self) -> str:
        """The path on the Docker host at which the new data waits."""
        return f"{self.work_folder}/new"


class FolderExchange:
    """Replaces folders on a Docker host with those of the Pis' volumes.

    Replaced data is kept under a name that ends with `suffix`. The methods raise PiclusterError.
    """

    def __init__(self, host: DockerHost, suffix: str, private: PrivateFiles | None = None) -> None:
        self._host = host
        self._private = private or PrivateFiles()
        self._suffix = suffix
        self._staged_folders: list[_StagedFolder] = []
        self._steps: list[Step] = []
        self._undo_steps: list[Step] = []
        self._earlier_names: dict[tuple[_StagedFolder, str], set[str]] = {}
        """The entries of each folder that stays in its place."""
        self._is_committed = False

    def stage(self, shell: Shell, volume: Volume, pairs: Sequence[FolderPair]) -> None:
        """Copy these folders of an open volume into work folders on the Docker host, and verify the copies.

        Docker's own folders stay as they are until `commit`. The files of clusters in them, which the Pis never got, stay
        after it too.
        """
        pairs = [
            replace(pair, without=(*pair.without, *search_cluster_files(self._host, pair.source, self._private)))
            for pair in pairs
        ]
        mount_points = read_mount_points(self._host)
        listings = {
            part: send(shell, ListFolder(volume, part.folder, part.without))
            for pair in pairs
            for part in _split_by_disks(pair, mount_points)
        }
        total_bytes = sum(count_stored_bytes(listing.values()) for listing in listings.values())
        show_progress(f"copying {format_size(total_bytes)} of {volume.name} to {self._host.name}")
        progress = CopyProgress(total_bytes)
        for pair, listing in listings.items():
            if listing:
                staged = self._create_work_folder(pair, listing, is_mount_point=pair.source in mount_points)
                self._copy_to_work_folder(shell, volume, staged, listing, progress)

    def commit(self) -> None:
        """Replace Docker's folders with the staged copies, and set the old data aside. A failure undoes all changes."""
        try:
            for staged in self._staged_folders:
                self._plan_steps(staged)
            self._run_steps([*self._build_sync_steps(), *self._steps, *self._build_sync_steps()])
        except PiclusterError:
            self.undo()
            raise
        self._is_committed = True
        self._run_steps([("rm", "-rf", staged.work_folder) for staged in self._staged_folders])

    def undo(self, *, was_used: bool = False) -> list[str]:
        """Restore Docker's folders to their state before `commit`, and delete copies that were never committed.

        Data that had taken their place is kept until the next export. If it `was_used`, it may have changes that the Pis
        lack. Then it gets paths of its own, which are returned.
        """
        kept_paths = []
        if self._undo_steps:
            steps: list[Step] = [("mkdir", "-p", "-m", "700", staged.work_folder) for staged in self._staged_folders]
            for (staged, folder), names in self._earlier_names.items():
                steps += [
                    ("take_out", f"{folder}/{name}", staged.work_folder) for name in self._list_data_entries(folder) - names
                ]
            steps += [*reversed(self._undo_steps), *self._build_sync_steps()]
            for staged in self._staged_folders if was_used else ():
                kept_paths.append(staged.work_folder + self._suffix.removeprefix("before"))
                steps.append(("set_aside", staged.work_folder, kept_paths[-1]))
            self._run_steps(steps)
            self._undo_steps = []
        if not self._is_committed:
            self._run_steps([("rm", "-rf", staged.work_folder) for staged in self._staged_folders])
        return kept_paths

    def _create_work_folder(self, pair: FolderPair, listing: Listing, *, is_mount_point: bool) -> _StagedFolder:
        """Create an empty folder on the host for staging `pair`, and register it for `commit`.

        Raises PiclusterError if the listed files would not fit on its disk. The folder lies beside the pair's source, or
        with `is_mount_point` within it, so that both are on one disk.
        """
        prefix = f"{pair.source}/{EXPORT_PREFIX}" if is_mount_point else f"{pair.source}."
        staged = _StagedFolder(pair, f"{prefix}from-picluster", f"{prefix}{self._suffix}", is_mount_point)
        self._staged_folders.append(staged)
        free_bytes = int(self._host.run_script(PREPARE_WORK_FOLDER, staged.work_folder))
        if (needed_bytes := count_stored_bytes(listing.values())) > free_bytes:
            needed_size = format_size(needed_bytes)
            problem = (
                f"{pair.source} needs {needed_size} in addition to its old files, but its disk has only "
                f"{format_size(free_bytes)} free"
            )
            raise PiclusterError(f"{problem}. Free up space on {self._host.name}")
        return staged

    def _copy_to_work_folder(
        self, shell: Shell, volume: Volume, staged: _StagedFolder, listing: Listing, progress: CopyProgress
    ) -> None:
        """Stream one folder from the volume on the node into its work folder on the host, and verify it against
        `listing`."""
        with self._host.pipe_into_script(UNPACK, staged.new_data_path, listing[b""].kind.decode()) as write:

            def forward_chunk(line: str) -> None:
                """Decode one Base64 line of the node's archive, send it to the host, and count it as progress."""
                chunk = base64.b64decode(line)
                write(chunk)
                progress.add(chunk)

            send(shell, PackFolder(volume, staged.pair.folder, staged.pair.without), forward_chunk)
        check_copy(staged.pair.source, listing, list_tree(self._host, staged.new_data_path), tolerance_s=COARSEST_TIME_S)

    def _plan_steps(self, staged: _StagedFolder) -> None:
        """Queue the shell steps that swap a staged folder into place, and the steps that undo this. Raises PiclusterError if
        the path for the old data is taken.

        The folder is renamed as a whole if possible; otherwise its entries are exchanged one by one.
        """
        parent, name = posixpath.split(staged.pair.source)
        if posixpath.basename(staged.aside) in list_names(self._host, posixpath.dirname(staged.aside)):
            raise PiclusterError(f"{staged.aside} already exists on {self._host.name}. Run the export again")
        has_old = name in list_names(self._host, parent)
        if has_old and (staged.is_mount_point or staged.pair.without):
            self._steps.append(("mkdir", "-m", "700", staged.aside))
            self._undo_steps.append(("prune", staged.aside))
            self._plan_entries(staged, "", has_new=True)
        else:
            self._plan_renames(staged, "", has_old=has_old, has_new=True)

    def _plan_entries(self, staged: _StagedFolder, inner_path: str, *, has_new: bool) -> None:
        """Queue the steps, and their undo steps, that exchange a folder's entries while the folder itself stays.

        Inner folders that have another source are left alone. `inner_path` is empty, or begins with a slash. `has_new` says
        that the staged data has this folder too, whose owner and mode it then gets. The names of the present entries are
        remembered.
        """
        folder = staged.pair.source + inner_path
        old_names = self._list_data_entries(folder)
        self._earlier_names[staged, folder] = old_names
        new_names = self._list_data_entries(staged.new_data_path + inner_path)
        if has_new:
            stat_output = self._host.run_script("""stat -c '%u:%g 00%a' "$@" """, folder, staged.new_data_path + inner_path)
            old_owner, old_mode, owner, mode = stat_output.split()
            self._steps += [("chown", owner, folder), ("chmod", mode, folder)]
            self._undo_steps += [("chmod", old_mode, folder), ("chown", old_owner, folder)]
        kept_paths = [f"/{path}" for path in staged.pair.without]
        for name in sorted(old_names | new_names):
            path = f"{inner_path}/{name}"
            if name not in old_names or not any(is_within(kept_path, path) for kept_path in kept_paths):
                self._plan_renames(staged, path, has_old=name in old_names, has_new=name in new_names)
            elif path not in kept_paths:
                self._plan_entries(staged, path, has_new=name in new_names)

    def _plan_renames(self, staged: _StagedFolder, inner_path: str, *, has_old: bool, has_new: bool) -> None:
        """Queue the renames that set one old path aside and put the staged one in its place, and their undo steps.

        `inner_path` begins with a slash, or is empty for the whole folder. `has_old` says that the host has something there
        to set aside, and `has_new` that there is something staged to put there. Each rename is queued only with its flag.
        """
        destination = staged.pair.source + inner_path
        if has_old:
            self._steps.append(("set_aside", destination, staged.aside + inner_path))
            self._undo_steps.append(("put_back", destination, staged.aside + inner_path, staged.work_folder))
        else:
            self._undo_steps.append(("take_out", destination, staged.work_folder))
        if has_new:
            self._steps.append(("mv", "-T", staged.new_data_path + inner_path, destination))

    def _list_data_entries(self, folder: str) -> set[str]:
        """Return the names in a folder on the host, without the hidden folders that exports create."""
        return {name for name in list_names(self._host, folder) if not name.startswith(EXPORT_PREFIX)}

    def _build_sync_steps(self) -> list[Step]:
        """Return the shell steps that flush the file system of each staged folder to its disk."""
        return [("sync", "-f", staged.work_folder) for staged in self._staged_folders]

    def _run_steps(self, steps: Sequence[Step]) -> None:
        """Run shell steps on the host as one script, which a lost connection cannot interrupt."""
        if steps:
            self._host.run_script(
                RUN_STEPS,
                fed="\n".join(["{", STEP_FUNCTIONS, *map(shlex.join, steps), "}"]).encode(errors="surrogateescape"),
            )


def _split_by_disks(pair: FolderPair, mount_points: Collection[str]) -> Iterator[FolderPair]:
    """Yield the folder without the disks that are mounted within it, and then a pair for each of those disks.

    `mount_points` are those of the whole host. Disks within the paths that the pair excludes are skipped.
    """
    disks = [point.removeprefix(f"{pair.source}/") for point in mount_points if point.startswith(f"{pair.source}/")]
    disks = sorted(disk for disk in disks if not any(is_within(disk, inner) for inner in pair.without))
    excluded_paths = (*pair.without, *disks)
    yield replace(pair, without=excluded_paths)
    for disk in disks:
        without = tuple(path.removeprefix(f"{disk}/") for path in excluded_paths if path.startswith(f"{disk}/"))
        yield FolderPair(posixpath.join(pair.folder, disk), f"{pair.source}/{disk}", without)
