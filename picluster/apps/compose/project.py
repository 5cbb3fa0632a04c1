"""A compose file on this machine, with all that Compose would read beside it."""

from __future__ import annotations

import copy
import os
import posixpath
import stat
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, cast

from picluster.apps.compose.conversion import ConvertedProject, convert_document
from picluster.apps.compose.document import LONGEST_DOCUMENT, Document, parse_document
from picluster.apps.compose.draft import ConversionTarget
from picluster.apps.compose.environment import UNREADABLE_FILE_ADVICE, UNSET_VARIABLE_ADVICE, UNSET_VARIABLE_PROBLEM
from picluster.apps.compose.merging import convert_to_mapping, merge_compose_files, remove_services
from picluster.apps.compose.section import HOME_FOLDERS
from picluster.apps.compose.variables import parse_environment_file
from picluster.core.frozen import replace
from picluster.core.model.text_encoding import decode
from picluster.core.portable.node_files import format_relative_path
from picluster.core.portable.permissions import is_private
from picluster.errors import Mistake, PiclusterError
from picluster.inventory.apps import OptionalFiles
from picluster.provision.steps import MAX_INLINE_BYTES
from picluster.services.mounted_folders.local_folders import NOT_BROUGHT, OUTSIDE_FOLDER

COMPOSE_FILE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
"""The names that `docker compose` looks for, in its order."""
OVERRIDE_FILE_NAMES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
OUTSIDE = OUTSIDE_FOLDER


class ProjectFileError(PiclusterError):
    """A file of a Compose project is missing, or cannot be read."""

    def __init__(self, problem: str, fix: str) -> None:
        super().__init__(f"{problem}. {fix}")
        self.problem = problem
        self.fix = fix


class ProjectFolder:
    """The files beside a compose file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.used_paths: dict[str, None] = {}
        """The absolute paths of the files that were read."""
        self.filled_names: set[str] = set()
        """The files that were read and are not empty, by their normalised paths in the Compose file."""
        self.absent_names: set[str] = set()
        """The same for those that were looked for in vain."""

    def is_file(self, path: str) -> bool | None:
        """Return True for a file, False for a folder, and None if nothing has that name."""
        try:
            is_file = not stat.S_ISDIR(self.resolve_path(path).stat().st_mode)
        except (OSError, ValueError):
            is_file = None
        if not is_file:  # Docker creates a folder in the place of a missing file that is mounted
            self.absent_names.add(posixpath.normpath(path))
        return is_file

    def is_private(self, path: str) -> bool:
        """Return whether only its owner may read this file."""
        return is_private(self.resolve_path(path))

    def is_executable(self, path: str) -> bool:
        """Return whether the file is executable. On Windows, which has no such mode, each `.sh` file counts."""
        return bool(self.resolve_path(path).stat().st_mode & stat.S_IXUSR) or (os.name == "nt" and path.endswith(".sh"))

    def read_text(self, path: str) -> str | None:
        """Return the text of the file and record it as used, or return None if it is missing, too long, or not text."""
        content = self._read_small_file(path)
        if content is None:
            return None
        try:
            text = decode(content, path).text
        except ValueError:
            return None
        self.record_used_file(path, content)
        return text

    def read_bytes(self, path: str) -> bytes | None:
        """Return the content of the file and record it as used, or return None if it is missing, too long, or
        unreadable."""
        content = self._read_small_file(path)
        if content is not None:
            self.record_used_file(path, content)
        return content

    def read_beginning(self, path: str, size: int) -> bytes | None:
        """Implements `picluster.apps.compose.draft.ProjectFiles`."""
        file = self.resolve_path(path)
        with suppress(OSError, ValueError):
            if not file.is_file():
                return b"" if any(child.name != NOT_BROUGHT for child in file.iterdir()) else None
            with file.open("rb") as stream:
                return stream.read(size) or None
        return None

    def _read_small_file(self, path: str) -> bytes | None:
        """Return the content of the file, or None if it is missing, unreadable, or larger than `MAX_INLINE_BYTES`."""
        file = self.resolve_path(path)
        try:
            return file.read_bytes() if file.is_file() and file.stat().st_size <= MAX_INLINE_BYTES else None
        except (OSError, ValueError):
            return None

    def record_used_file(self, path: str, content: bytes) -> None:
        file = self.resolve_path(path)
        self.used_paths[str(file.parent.resolve() / file.name)] = None
        if content.strip():
            self.filled_names.add(posixpath.normpath(path))

    def locate_source(self, path: str) -> str:
        return os.path.normpath(ProjectFolder(self.path.resolve()).resolve_path(path))

    def has_source(self, path: str) -> bool:
        return os.path.isfile(self.locate_source(path))  # noqa: PTH113  it accepts folders that may not be entered

    def is_only_fetched(self, path: str) -> bool:
        return self.resolve_path(path).is_relative_to(self.path / OUTSIDE) and not (self.path / path).exists()

    def resolve_path(self, path: str) -> Path:
        """Return where a path that the Compose file names is on this machine.

        If the project came from another machine, paths outside its folder lead into the subfolder `OUTSIDE`.
        """
        normalized_path = posixpath.normpath(path)
        if normalized_path.startswith(("/", "~", "..")) and (self.path / OUTSIDE).is_dir():
            return self.path.joinpath(OUTSIDE, *("_up" if part == ".." else part for part in normalized_path.split("/")))
        return self.path / os.path.expanduser(path)  # noqa: PTH111  it accepts unknown users


class ComposeProject:
    """The compose files as one, with the values of their variables."""

    def __init__(self, path: Path, files: ProjectFolder | None = None) -> None:
        """Read and merge the project's files. Raises PiclusterError if one cannot be read, or is no Compose file."""
        self.path = path
        self.folder = path.parent.resolve()
        self.files = files or ProjectFolder(path.parent)
        self._unset_variable_notes: list[Mistake] = []
        self._has_read_first_file = False
        self.variables = self.read_variables([".env"], required=False)
        self.names = self._list_files_to_merge()
        self.merged_document = merge_compose_files(self.names, self, {**HOME_FOLDERS, **self.variables})
        self.left_out: dict[str, str] = {}
        """The images of the services that were left out, as the file writes them, by service."""

    @property
    def parts(self) -> list[str]:
        """The names of the services in the Compose file."""
        return [str(name) for name in cast("Mapping[object, object]", self.merged_document.content["services"])]

    def leave_out(self, names: Collection[str]) -> ComposeProject:
        if not names:
            return self
        project = copy.copy(self)
        project.merged_document = remove_services(self.merged_document, names)
        services = cast("Mapping[object, object]", self.merged_document.content["services"])
        images = {str(name): str(keys.get("image", "")) for name, keys in services.items() if isinstance(keys, dict)}
        project.left_out = self.left_out | {name: images.get(name, "") for name in names}
        return project

    def read_document(self, path: str) -> Document:
        """Read and parse one Compose file of the project. Only the first needs services. Raises PiclusterError."""
        file = self.files.resolve_path(path)
        is_first = not self._has_read_first_file
        self._has_read_first_file = True
        try:
            with file.open("rb") as stream:
                content = stream.read(4 * LONGEST_DOCUMENT)
        except (OSError, ValueError) as error:
            problem = f"{file} cannot be read: {getattr(error, 'strerror', error)}"
            raise ProjectFileError(problem, "Specify the current path of a Compose file") from error
        self.files.record_used_file(path, content)
        return parse_document(decode(content, str(file)).text, str(file), is_part=not is_first)

    def read_variables(self, paths: Sequence[str], *, required: bool) -> dict[str, str]:
        """Return the variables of these files, such as `.env`. A missing file is an error only if `required` is true.

        A file that cannot be read raises ProjectFileError: without it, passwords would become their defaults. So does wrong
        syntax. Later files in `paths` override earlier ones.
        """
        variables: dict[str, str | None] = {}
        for path in paths:
            file = self.files.resolve_path(path)
            unset_names = list[str]()
            text = self.files.read_text(path) if required or self.files.is_file(path) or file.is_symlink() else ""
            if text is None and file.is_symlink() and self.files.is_file(path) is None:
                raise ProjectFileError(
                    f"{file} is a broken link to {file.readlink()}", "Restore that file, or delete the link"
                )
            if text is None:
                raise ProjectFileError(f"{file} cannot be read", UNREADABLE_FILE_ADVICE)
            try:
                variables |= parse_environment_file(text, {}, {**HOME_FOLDERS, **variables}, unset_names)
            except ValueError as error:
                raise ProjectFileError(f"{file}, {error}", "Correct that line") from None
            if unset_names:
                self._unset_variable_notes.append(
                    Mistake(str(file), None, "", f"it {UNSET_VARIABLE_PROBLEM}", UNSET_VARIABLE_ADVICE)
                )
        return {name: value for name, value in variables.items() if value is not None}

    def _list_files_to_merge(self) -> list[str]:
        """Return the files that a plain `docker compose` reads, if this file is among them; else it alone, as with
        --file."""
        if configured_files := _list_configured_files(self.variables):
            return configured_files if self.path.name in map(os.path.normpath, configured_files) else [self.path.name]
        overrides = [name for name in OVERRIDE_FILE_NAMES if self.files.is_file(name)][:1]
        if overrides:
            self.files.absent_names -= set(OVERRIDE_FILE_NAMES)  # this one may have had another of the names
        return [self.path.name, *(overrides if self.path.name in COMPOSE_FILE_NAMES else ())]

    def summarize_optional_files(self, imported: ConvertedProject) -> OptionalFiles:
        """Return which files the project has here, and which it lacks. Call this after the conversion.

        A file of data does not count, since the Pis have their own.
        """
        services = cast("Mapping[object, Any]", self.merged_document.content["services"])
        environments = {
            str(part): convert_to_mapping(keys.get("environment"))
            for part, keys in services.items()
            if isinstance(keys, dict)
        }
        variables = []
        for part, service in zip(imported.names, imported.services, strict=True):
            if isinstance(environment := environments.get(part), dict):
                names = (name for name, value in environment.items() if value is None or "$" in str(value))
                variables += [(service.name, str(name)) for name in names]
        return OptionalFiles(
            tuple(sorted(self.files.filled_names - imported.data_sources)),
            frozenset(self.files.absent_names),
            tuple(variables),
        )

    def make_path_relative_to_inventory(self, inventory: str, path: str) -> str:
        place = Path(os.path.normpath(ProjectFolder(self.folder).resolve_path(path)))
        return Path(format_relative_path(place, Path(inventory).resolve().parent)).as_posix()

    def convert_to_services(self, target: ConversionTarget, inventory: Path | str) -> ConvertedProject:
        """Convert the project into services, volumes, files and notes for the inventory at this path. Raises
        InventoryError."""
        folder = Path(format_relative_path(self.folder, Path(inventory).resolve().parent)).as_posix()
        target = replace(target, project=self.folder.name, folder=folder, place=self.folder.as_posix())
        imported = convert_document(self.merged_document, self.variables, self.files, target)
        return replace(imported, changed=(*self._unset_variable_notes, *imported.changed))


def _list_configured_files(variables: Mapping[str, str | None]) -> list[str]:
    names = (variables.get("COMPOSE_FILE") or "").split(variables.get("COMPOSE_PATH_SEPARATOR") or ":")
    return [name for name in names if name]


def load_project_beside(inventory: str, path: str) -> ComposeProject:
    """Load the Compose project at a path that is relative to the inventory file. Raises PiclusterError."""
    file = Path(inventory)
    return ComposeProject(
        find_compose_file(ProjectFolder(file.resolve().parent if file.is_symlink() else file.parent).resolve_path(path))
    )


def list_stack_folders(folder: Path) -> list[Path]:
    """Return the subfolders that have a Compose file, or else those one level deeper, as in `GROUP/APP`. Return none if the
    folder has one itself."""

    def has_compose_file(directory: Path) -> bool:
        with suppress(PiclusterError, OSError):
            return directory.is_dir() and bool(find_compose_file(directory))
        return False

    if not folder.is_dir() or has_compose_file(folder):
        return []
    return sorted(filter(has_compose_file, folder.iterdir())) or sorted(filter(has_compose_file, folder.glob("[!.]*/*")))


def find_compose_file(path: Path) -> Path:
    """Return the file that `docker compose` would read in a folder, or the path itself if it is no folder.

    Raises PiclusterError if the folder has no Compose file.
    """
    if not path.is_dir():
        return path
    configured_files: list[str] = []
    with suppress(ValueError):  # the project reports it
        configured_files = _list_configured_files(parse_environment_file(ProjectFolder(path).read_text(".env") or "", {}))[
            :1
        ]
    file = next(
        (
            path / name
            for name in (*configured_files, *COMPOSE_FILE_NAMES)
            if (path / name).is_file() and (path / name).parent == path
        ),
        None,
    )
    if file is None:
        raise ProjectFileError(f"there is no Compose file in {path.resolve()}", "Specify the file instead of its folder")
    return file
