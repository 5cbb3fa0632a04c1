"""Gives an empty folder of a container its first files: those of the image, of the layer, or of an earlier folder."""

from __future__ import annotations

import hashlib
import os
import stat
from contextlib import chdir, suppress
from typing import NamedTuple

from picluster.core.portable.processes import run
from picluster.runtime.layer_places import SET_ASIDE
from picluster.runtime.places import INSIDE
from picluster.runtime.system.mounts.folders import Folder, find_folder, open_folder, remove_tree, split_path
from picluster.runtime.system.mounts.image_origin import identify_origin
from picluster.runtime.system.mounts.kernel import mount_overlay
from picluster.runtime.system.mounts.pins import Pins
from picluster.runtime.system.notes import say, write_text

EMPTY_FOLDERS = "/var/lib/picluster/empty-folders"
"""Notes on the paths at which an image has nothing to give, since finding that out takes as long as a start."""
VOLUME_SOURCE = "{{range .Mounts}}{{if .Name}}{{.Source}}{{end}}{{end}}"


class NewContainer(NamedTuple):
    name: str
    image: str
    user: str
    pins: Pins

    @property
    def stage(self) -> str:
        """A folder for a copy of the image's files."""
        return f"{SET_ASIDE}/.stage.{self.name}"

    def find_layer_folder(self, target: str) -> Folder | None:
        return find_folder(f"{self.pins / 'layers'}{INSIDE}current/files{target}")


def fill_folder(container: NewContainer, source: str, target: str) -> None:
    """If the folder is empty and belongs to root, give it the files, owner and mode of the path `target` in the image."""
    if (folder := find_folder(source, create=True)) is None:  # it may be a file
        return
    with folder:
        before = folder.read_status()
        if before.st_uid or not folder.is_empty():
            return
        origin = identify_origin(container.image, target)
        facts = f"{origin} {container.user} {target} {stat.S_IMODE(before.st_mode):o}:{before.st_gid}"
        note = f"{EMPTY_FOLDERS}/{hashlib.sha256(os.fsencode(facts)).hexdigest()[:32]}"
        if os.path.exists(note):
            return
        _copy_from_image(container, target, folder)
        after = folder.read_status()
        if folder.is_empty() and (after.st_mode, after.st_uid, after.st_gid) == (before.st_mode, 0, before.st_gid):
            with suppress(OSError):
                write_text(note, "")


def _copy_from_image(container: NewContainer, target: str, folder: Folder) -> None:
    """Copy what a new volume at that path would get. The helper never runs: `init` fills its volume, and only needs an
    entry point that exists."""
    helper = f"{container.name}.first"
    run("podman", "rm", "--force", "--ignore", "--volumes", helper)
    run(
        *("podman", "create", f"--name={helper}", "--pull=never", "--network=none", "--cgroups=disabled"),
        *("--sdnotify=ignore", "--image-volume=ignore", *([f"--user={container.user}"] if container.user else [])),
        *(f"--volume={target}", "--volume=/usr/bin/true:/.true:ro", "--entrypoint=/.true", container.image),
    )
    run("podman", "init", helper)
    if not (volume := run("podman", "inspect", f"--format={VOLUME_SOURCE}", helper).strip()):
        raise OSError(f"Podman has made no volume for {target}")
    with container.pins.view_without_links(folder) as view:
        run("cp", "--archive", f"{volume}/.", f"{view}/")
    run("podman", "rm", "--force", "--volumes", helper)


def stage_image_files(container: NewContainer, target: str) -> None:
    os.makedirs(SET_ASIDE, 0o700, exist_ok=True)
    remove_tree(container.stage)
    os.mkdir(container.stage)
    fill_folder(container, container.stage, target)


def adopt_folder(source: str, earlier: str) -> None:
    """Replace an empty folder by the one in which the container had this data so far."""
    if not _has_files(find_folder(earlier)) or _has_files(find_folder(source, create=True)) is not False:
        return
    (parent_path, name), (earlier_parent_path, earlier_name) = split_path(source), split_path(earlier)
    with open_folder(parent_path) as parent, open_folder(earlier_parent_path) as earlier_parent:
        files = earlier_parent / earlier_name
        if os.lstat(files).st_dev == parent.read_status().st_dev:
            run("mv", "--no-target-directory", files, parent / name)
        else:
            _replace_by_copy(files, parent, name)
            run("mv", "--no-target-directory", "--backup=numbered", files, f"{files}.copied")
    say(f"{earlier} is {source} from now on".replace(INSIDE, "/"))


def bring_from_layer(container: NewContainer, source: str, target: str) -> bool:
    """Give a new, empty mount what the container has had at that path so far. Tell whether that has happened."""
    if not _has_files(container.find_layer_folder(target)) or _has_files(find_folder(source, create=True)) is not False:
        return False
    stage_image_files(container, target)
    with container.pins.add_temporary("view") as view:
        with open_folder(f"{container.pins / 'layers'}{INSIDE}current/files{target}") as changes, chdir(changes.path):
            mount_overlay(view, f"lowerdir=.:{container.stage}")
        parent_path, name = split_path(source)
        with open_folder(parent_path if INSIDE in source else source) as folder:
            if INSIDE in source:
                _replace_by_copy(view, folder, name)
            else:  # a whole volume cannot be replaced in one step
                run("cp", "--archive", f"{view}/.", folder.path)
            folder.sync()
    remove_tree(container.stage)
    say(f"{target} has the files that the container had there")
    return True


def _has_files(folder: Folder | None) -> bool | None:
    """Close the folder. None means that there is none."""
    if folder is None:
        return None
    with folder:
        return not folder.is_empty()


def _replace_by_copy(files: str, parent: Folder, name: str) -> None:
    """Replace an empty folder by a copy, which counts only when it is whole."""
    remove_tree(draft := parent / f".{name}.new")
    run("cp", "--archive", "--no-target-directory", files, draft)
    parent.sync()
    os.rename(draft, parent / name)
