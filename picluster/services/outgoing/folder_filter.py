"""Lists a folder of this computer without the files that no app may get."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.model.text_encoding import decode
from picluster.inventory.apps import AppSource
from picluster.inventory.images.builds import Build
from picluster.provision.secrets import locate_secrets
from picluster.services.outgoing.private_files import (
    LARGEST_FILE_BYTES,
    ClusterFiles,
    Kind,
    PrivateFiles,
    PrivatePathError,
    defines_variable,
    describe_held_back,
    has_build_secret,
)

KEY_FILES = ("cluster.key", "controller", "volumes.pem", "hosts/*", "authority/*", "backup/key")


def find_private_files(inventory: Path, apps: Collection[AppSource] = (), builds: Collection[Build] = ()) -> PrivateFiles:
    """`apps` are all apps of the inventory at this path: one app's folder may have another's secrets.

    `builds` count besides those of the apps.
    """
    builds = [*builds, *(build for app in apps for build in app.builds)]
    secrets = [secret for build in builds for secret in build.secrets]
    values = frozenset((secret.variable, secret.value) for secret in secrets if secret.value and not secret.file)
    files = {file: Kind.DECLARED for app in apps for file in app.secret_files}
    files |= {secret.file: Kind.BUILD_SECRET for secret in secrets if secret.file}
    for app in apps:
        variables = [secret.variable for build in app.builds for secret in build.secrets if secret.variable and secret.value]
        for file in app.sources if values else ():
            text = _read_text(file)
            is_origin = Path(file).name == ".env" and any(defines_variable(text, variable) for variable in variables)
            if is_origin or has_build_secret(text, PrivateFiles(build_values=values)):
                files[file] = Kind.BUILD_SECRET
    key_files = (file for pattern in KEY_FILES for file in locate_secrets(inventory).glob(pattern))
    keys = (_read_file(str(file)) for file in key_files if file.suffix != ".pub")
    folders = (*(app.folder for app in apps), *(build.context for build in builds))
    return PrivateFiles(
        inventories=frozenset(_list_real_paths(inventory)),
        keys=frozenset(filter(None, keys)),
        declared={os.path.normcase(path): kind for file, kind in files.items() for path in _list_real_paths(Path(file))},
        build_values=values,
        projects=frozenset(map(os.path.realpath, folders)),
    )


def _list_real_paths(file: Path) -> tuple[str, str]:
    """Return the path of the file, and that of the link if it is one."""
    return Path(os.path.realpath(file)).as_posix(), Path(os.path.realpath(file.parent), file.name).as_posix()


def _read_file(path: str) -> bytes | None:
    if os.path.isfile(path):  # noqa: PTH113  it is asked for each folder, and a pipe must not be opened
        with suppress(OSError), Path(path).open("rb") as file:  # what cannot be read cannot be sent either
            return file.read(LARGEST_FILE_BYTES)
    return None


def _read_text(path: str) -> str:
    return decode(_read_file(path) or b"", path, lenient=True).text


def is_env_file(name: str) -> bool:
    """Return whether this is a usual name for a file of variables, or for a backup of one."""
    return ".env" in name


class FolderFilter:
    """Decides what is held back of one file or folder that is sent, and remembers it.

    The secrets of apps are held back from a folder that has a whole project. One such as `./secrets` is sent on purpose.
    """

    def __init__(self, source: Path, private: PrivateFiles) -> None:
        """Raises PrivatePathError if `source` itself belongs to a cluster."""
        self.top = Path(os.path.realpath(source))
        self.held_back: dict[str, Kind] = {}
        """By their paths within `top`, with `/`. The content of a folder is not listed."""
        self._private = private
        self._prefix = f"{self.top.as_posix().rstrip('/')}/"
        self._cluster_files = ClusterFiles(private, _read_file)
        self.has_project = any(Path(project).is_relative_to(self.top) for project in private.projects)
        size = os.path.getsize(self.top) if os.path.isfile(self.top) else None  # noqa: PTH113, PTH202  it may be missing
        self._cluster_files.refuse_top(self.top.as_posix(), size)

    def holds_back(self, inner_path: str, status: os.stat_result) -> bool:
        """Judge a path within `top`, with `/`, by its `lstat`. Ask for each folder before entering it."""
        path = self._prefix + inner_path
        size = status.st_size if stat.S_ISREG(status.st_mode) else None
        kind = self._cluster_files.classify(path, size)
        if not kind and self.has_project:
            kind = self._private.declared.get(os.path.normcase(path))
            may_have_value = size and self._private.build_values and is_env_file(inner_path.rpartition("/")[2])
            if may_have_value and has_build_secret(_read_text(path), self._private):
                kind = Kind.BUILD_SECRET
        if kind:
            self.held_back[inner_path] = kind
        return bool(kind)

    def walk(self) -> Iterator[Path]:
        """Yield `top` and all that may be sent below it, sorted, without following links. Raises OSError."""
        return (self.top / inner_path for inner_path, _ in self.walk_statuses())

    def walk_statuses(
        self, skipped: Collection[str] = (), note_unreadable: Callable[[str], None] | None = None
    ) -> Iterator[tuple[str, os.stat_result]]:
        """Like `walk`, but yield the paths within `top` with their `lstat`, and nothing at or below the `skipped` ones.

        With `note_unreadable`, that hears of errors instead, and a file that has vanished is none.
        """
        unvisited = [""]
        while unvisited:
            path = self.top / (inner_path := unvisited.pop())
            try:
                status = path.lstat()
                if inner_path and (inner_path in skipped or self.holds_back(inner_path, status)):
                    continue
                children = sorted(path.iterdir(), reverse=True) if stat.S_ISDIR(status.st_mode) else []
            except OSError as error:
                if note_unreadable is None:
                    raise
                if not isinstance(error, FileNotFoundError):
                    note_unreadable(inner_path)
                continue
            yield inner_path, status
            unvisited += [f"{inner_path}/{child.name}".lstrip("/") for child in children]

    def describe(self) -> list[str]:
        """Return the lines that tell the owner what has been held back so far."""
        return list(describe_held_back(str(self.top), self.held_back))


def list_linked_files(source: Path, private: PrivateFiles) -> Iterator[Path]:
    """Yield the files that may be sent of a file or folder, for an archive that has the content of links to files."""
    folder = FolderFilter(source, private)
    for file in folder.walk() if source.exists() else ():
        with suppress(PrivatePathError):
            if file.is_file() and (not file.is_symlink() or FolderFilter(file, private)):
                yield source / file.relative_to(folder.top)


def list_app_secrets(folder: Path, private: PrivateFiles) -> dict[str, Kind]:
    """Return the secrets of apps that are held back from this folder, by their paths in it. Unreadable ones are skipped."""
    found = FolderFilter(folder, private)
    for parent, folders, files in os.walk(found.top) if found.has_project else ():
        for name in (*folders, *files):
            path = Path(parent, name)
            with suppress(OSError):
                if found.holds_back(path.relative_to(found.top).as_posix(), path.lstat()) and name in folders:
                    folders.remove(name)
    return {path: kind for path, kind in found.held_back.items() if kind in (Kind.DECLARED, Kind.BUILD_SECRET)}
