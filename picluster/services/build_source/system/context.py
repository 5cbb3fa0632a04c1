"""Reads the source of a build from this computer's disk."""

from __future__ import annotations

import hashlib
import os
import posixpath
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.frozen import replace
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.text_encoding import decode
from picluster.core.portable.host import WINDOWS
from picluster.core.portable.node_files import convert_text_for_linux, is_executable
from picluster.core.system.user_cache import locate_cache
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.apps import AppSource
from picluster.inventory.images.builds import Build
from picluster.services.build_source.dockerfile import Dockerfile, parse_dockerfile
from picluster.services.build_source.ignore_rules import WILDCARD, IgnoreRules, PathPattern, parse_ignore_file
from picluster.services.build_source.source import (
    LARGEST_RECIPE_BYTES,
    ContextTally,
    Entry,
    EntryKind,
    MissingSourceError,
    Source,
    compute_digest,
)
from picluster.services.outgoing.folder_filter import FolderFilter, find_private_files
from picluster.services.outgoing.private_files import Kind
from picluster.services.outgoing.system.file_facts import FileFacts

PIECE_BYTES = 1 << 20
"""Only a file that fits into one piece may be a text whose line ends are converted."""
IGNORE_SUFFIXES = (".dockerignore", ".containerignore")


def read_source(build: Build, inventory: Path, apps: Collection[AppSource] = ()) -> Source:
    """`apps` are those of the inventory, whose secrets stay out of the context.

    Raises MissingSourceError, or PiclusterError if a file is unreadable or has a mistake.
    """
    if build.refusals:
        raise InventoryError(build.refusals)
    context = Path(build.context)
    for path in (context, Path(build.dockerfile or context)):
        if not os.path.exists(path):  # noqa: PTH110  it accepts folders that may not be entered
            raise MissingSourceError(
                f"{build.app} cannot be built because {path} does not exist. Put its source there, or correct build in "
                "its Compose file"
            )
    try:
        text = _read_text(Path(build.dockerfile)) if build.dockerfile else build.inline
        name = build.dockerfile or f"dockerfile_inline of {build.services[0]}"
        dockerfile = parse_dockerfile(text, name, build.arguments, build.target)
        has_modes = not WINDOWS and not (build.dockerfile and _has_all_permissions(Path(build.dockerfile)))
        patterns = _choose_patterns(dockerfile, context)
        hashes = _FileHashes(build)
        folder = _open_context(build, inventory, apps)
        items = _Walk(build, patterns, folder).run()
        _refuse_copied_secrets(build, dockerfile, folder.held_back)
        entries = tuple(_describe_entry(path, item, hashes, has_modes=has_modes) for path, item in items)
    except OSError as error:
        raise _explain_unreadable(build, error) from error
    hashes.save()
    digest = compute_digest(build, dockerfile, entries, has_modes=has_modes)
    return Source(build, dockerfile, entries, digest, patterns is None, folder.held_back)


def read_content(source: Source, entry: Entry) -> Iterator[bytes]:
    """Yield the bytes to send for a file. Raises PiclusterError, at the latest at the end, if the file has changed."""
    path = Path(source.build.context, entry.path)
    digest = hashlib.sha256()
    size = 0
    try:
        for piece in _read_pieces(path, source.build):
            digest.update(piece)
            size += len(piece)
            if size > entry.size:
                break
            yield piece
    except OSError as error:
        raise _explain_unreadable(source.build, error) from error
    if digest.hexdigest() != entry.sha256:
        _FileHashes(source.build).discard()  # in case that the cache was wrong
        raise PiclusterError(f"{path} has changed since the plan was made. Run this again")


def read_secrets(build: Build) -> dict[str, bytes]:
    """Return the values of the build's secrets by their IDs. Raises PiclusterError if one is missing."""
    values = {}
    for secret in build.secrets:
        problem = f"{build.app} cannot be built without its secret {secret.name}"
        if not secret.file and not secret.value:
            fix = f"Add a line {secret.variable}=… to its .env file" if secret.variable else "Set its file or environment"
            raise PiclusterError(f"{problem}. {fix}")
        try:
            content = Path(secret.file).read_bytes() if secret.file else secret.value.encode()
        except OSError as error:
            raise PiclusterError(f"{problem}: {secret.file} cannot be read: {error.strerror}") from error
        values[secret.name] = convert_text_for_linux(content)
    return values


def _explain_unreadable(build: Build, error: OSError) -> PiclusterError:
    return PiclusterError(
        f"{build.app} cannot be built because {error.filename} cannot be read: {error.strerror}. If the build does not "
        f"need it, add it to {Path(build.context, '.dockerignore')}"
    )


def _has_all_permissions(path: Path) -> bool:
    """So it is on a disk of Windows, seen from WSL."""
    return stat.S_IMODE(path.stat().st_mode) == 0o777


def _read_recipe(path: Path) -> bytes:
    """Read a Dockerfile or an ignore file."""
    with path.open("rb") as file:
        content = file.read(LARGEST_RECIPE_BYTES + 1)
    if len(content) > LARGEST_RECIPE_BYTES:
        sizes = f"{format_size(path.stat().st_size)}, and the limit is {format_size(LARGEST_RECIPE_BYTES)}"
        raise PiclusterError(f"{path} has {sizes}. Check that it is the right file")
    return content


def _read_text(path: Path) -> str:
    return decode(_read_recipe(path), str(path), lenient=True).text


def _read_ignore_rules(build: Build) -> Iterator[IgnoreRules]:
    """Yield the rules that Docker would follow, and those for Podman. A Dockerfile's own file replaces the context's."""
    for suffix in IGNORE_SUFFIXES:
        files = (*([Path(build.dockerfile + suffix)] if build.dockerfile else ()), Path(build.context, suffix))
        if file := next(filter(os.path.lexists, files), None):
            yield parse_ignore_file(_read_recipe(file), str(file))


def _choose_patterns(dockerfile: Dockerfile, context: Path) -> list[PathPattern] | None:
    """Return the patterns of what is needed, or None for everything. A symbolic link may lead anywhere in the context."""
    paths = dockerfile.list_context_paths()
    try:
        patterns = [PathPattern(f"/{path}") for path in paths or ()]
    except ValueError:
        return None
    for pattern in patterns:
        parts = pattern.text.split("/")
        if pattern.text == "." or "**" in pattern.text:
            return None
        for beginning in ("/".join(parts[:length]) for length in range(1, len(parts) + 1)):
            matches = context.glob(beginning.replace("[^", "[!")) if WILDCARD.search(beginning) else [context / beginning]
            if any(map(os.path.islink, matches)):
                return None
    return None if paths is None else patterns


def _open_context(build: Build, inventory: Path, apps: Collection[AppSource]) -> FolderFilter:
    private = find_private_files(inventory, apps, [build])
    with suppress(RuntimeError):  # there is no home
        private = replace(private, cache=locate_cache("").resolve().as_posix())
    return FolderFilter(Path(build.context), private)


def _refuse_copied_secrets(build: Build, dockerfile: Dockerfile, held_back: Mapping[str, Kind]) -> None:
    """The build would fail on the Pi, and call the file missing."""
    for path in (posixpath.normpath(f"/{path}").lstrip("/") for path in dockerfile.list_context_paths() or ()):
        if path in held_back:
            raise PiclusterError(
                f"{build.app} cannot be built because its Dockerfile copies {path}, which stays out of images "
                f"({held_back[path].value}). Move the secret to a file of its own, or do not copy {path}"
            )


class _Walk:
    """Lists a context without following symbolic links. Sockets, pipes and devices are left out."""

    def __init__(self, build: Build, patterns: Sequence[PathPattern] | None, folder: FolderFilter) -> None:
        self._rules = list(_read_ignore_rules(build))
        self._tally = ContextTally(build)
        self._patterns = patterns
        self._folder = folder

    def run(self) -> list[tuple[str, os.DirEntry[str]]]:
        found = self._list_folder(str(self._folder.top), "")
        self._tally.finish()
        return found

    def _list_folder(self, folder: str, prefix: str) -> list[tuple[str, os.DirEntry[str]]]:
        with os.scandir(folder) as scan:
            items = sorted(scan, key=lambda item: item.name)
        found = []
        for item in items:
            path = prefix + item.name
            is_used = self._patterns is None or any(pattern.match(path) for pattern in self._patterns)
            ignoring = [rules for rules in self._rules if rules.is_ignored(path)]
            if not item.is_dir(follow_symlinks=False):
                if is_used and not ignoring and (item.is_symlink() or item.is_file()) and self._may_send(path, item):
                    self._tally.add(path, item.stat(follow_symlinks=False).st_size)
                    found.append((path, item))
                continue
            may_be_used = is_used or any(pattern.may_match_below(path) for pattern in self._patterns or ())
            may_be_kept = all(rules.may_keep_below(path) for rules in ignoring)
            if may_be_used and may_be_kept and self._may_send(path, item):
                self._tally.enter(path)
                content = self._list_folder(item.path, f"{path}/")
                if content or (is_used and not ignoring):
                    found += [(path, item), *content]
        return found

    def _may_send(self, path: str, item: os.DirEntry[str]) -> bool:
        return not self._folder.holds_back(path, item.stat(follow_symlinks=False))


def _describe_entry(path: str, item: os.DirEntry[str], hashes: _FileHashes, *, has_modes: bool) -> Entry:
    if item.is_symlink():
        target = os.readlink(item)  # noqa: PTH115  it keeps the spelling
        return Entry(path, EntryKind.LINK, 0o777, link=target.replace(os.sep, "/"))
    status = item.stat()
    if item.is_dir():
        return Entry(path, EntryKind.FOLDER, stat.S_IMODE(status.st_mode) if has_modes else 0o755)
    size, sha256, portable_sha256, is_program = hashes.describe(path, status)
    mode = stat.S_IMODE(status.st_mode) if has_modes else 0o755 if is_program else 0o644
    return Entry(path, EntryKind.FILE, mode, size, sha256, portable_sha256=portable_sha256)


def _read_pieces(path: Path, build: Build) -> Iterator[bytes]:
    """A script with CRLF cannot start on Linux, so it is converted. So are the Dockerfile and its ignore file."""
    with path.open("rb") as file:
        piece = file.read(PIECE_BYTES)
        if len(piece) < PIECE_BYTES:
            is_recipe = str(path) == build.dockerfile or path.name.endswith(".dockerignore")
            piece = convert_text_for_linux(piece, from_windows=is_recipe)
        while piece:
            yield piece
            piece = file.read(PIECE_BYTES)


class _FileHashes(FileFacts):
    def __init__(self, build: Build) -> None:
        super().__init__("build-sources", [build.context, build.dockerfile, build.image], 4)
        self._build = build

    def describe(self, path: str, status: os.stat_result) -> tuple[int, str, str, bool]:
        """Return the size, the hash, the portable hash, and whether the content is that of a program."""
        facts = self.look_up(path, status, lambda: self._compute(path))
        return int(facts[0]), facts[1], facts[2], facts[3] == "program"

    def _compute(self, path: str) -> list[str]:
        pieces = _read_pieces(Path(self._build.context, path), self._build)
        first = next(pieces, b"")
        size = len(first)
        exact = hashlib.sha256(first)
        is_text = b"\0" not in first
        portable = hashlib.sha256(first.replace(b"\r", b"")) if is_text else exact
        for piece in pieces:
            size += len(piece)
            exact.update(piece)
            if is_text:
                portable.update(piece.replace(b"\r", b""))
        kind = "program" if is_executable(first, 0, from_windows=True) else "data"
        return [str(size), exact.hexdigest(), portable.hexdigest(), kind]
