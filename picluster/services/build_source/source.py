"""The input of a build, its limits, and the digest that tells whether it has changed.

Git on Windows checks the same source out with other line ends and without modes. So a digest has two halves,
`PORTABLE-SYSTEM-EXACT`. The first ignores these differences. The second counts only between systems of one kind, where
`chmod +x` is an edit.
"""

from __future__ import annotations

import enum
import hashlib
import json
import posixpath
import re
import stat
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size
from picluster.core.texts.amounts import join_first_few
from picluster.errors import Mistake, PiclusterError
from picluster.inventory.images.builds import Build
from picluster.services.build_source.dockerfile import Dockerfile, Resolver, list_read_paths, needs_expansion
from picluster.services.build_source.ignore_rules import WILDCARD
from picluster.services.outgoing.private_files import Kind, describe_held_back

MOST_ENTRIES = 200_000
MOST_BYTES = 20_000_000_000
"""A Pi holds a context about three times: as it is, as a layer in the build cache, and in the image."""
MOST_DEPTH = 100
LARGEST_RECIPE_BYTES = 1_000_000
"""For a Dockerfile and for an ignore file."""
NAMED_DEPTH = 4
"""How far down the largest folder is looked for."""


class ContextTally:
    """Counts what a build would get. The methods raise PiclusterError.

    It refuses a context that no Pi could build from, before any of its files is read.
    """

    def __init__(self, build: Build) -> None:
        self._build = build
        self._sizes: dict[str, int] = {}

    def add(self, path: str, size: int) -> None:
        """Count a file or a link."""
        self._sizes[path] = size
        if len(self._sizes) > MOST_ENTRIES:
            largest, count = self._find_largest(lambda _size: 1)
            self._refuse(f"has more than {MOST_ENTRIES:,} files, at least {count:,} of them in {largest}")

    def enter(self, folder: str) -> None:
        if folder.count("/") >= MOST_DEPTH:
            self._refuse(f"has folders that are nested more than {MOST_DEPTH} deep, in {folder.partition('/')[0]}")
        self.add(f"{folder}/", 0)

    def finish(self) -> None:
        if (total := sum(self._sizes.values())) > MOST_BYTES:
            largest, size = self._find_largest(lambda size: size)
            amounts = f"{format_size(total)}, and the limit is {format_size(MOST_BYTES)}"
            self._refuse(f"has {amounts}. {format_size(size)} of it is in {largest}")

    def _find_largest(self, weigh: Callable[[int], int]) -> tuple[str, int]:
        """Return the largest folder or file at the top, or the folder within it that has nearly all of its weight."""
        weights = Counter[str]()
        for path, size in self._sizes.items():
            parts = path.split("/", NAMED_DEPTH)[:-1] or [path if weigh(size) > 1 else "its top folder"]
            for length in range(1, len(parts) + 1):
                weights["/".join(parts[:length])] += weigh(size)
        top_weight = max(weights.values())
        largest = max(
            (path for path, weight in weights.items() if weight > 0.9 * top_weight), key=lambda path: path.count("/")
        )
        return largest, weights[largest]

    def _refuse(self, problem: str) -> None:
        raise PiclusterError(
            f"{self._build.app} cannot be built because {self._build.context} {problem}. Add what the build does not need "
            "to .dockerignore there"
        )


BY_PRODUCTS = re.compile(r"(?:^|/)(\.git|__pycache__|\.DS_Store|Thumbs\.db)(?:/|$)")
"""They differ between copies of one source. They are sent, as with Docker, but count only if the Dockerfile names them."""
VARIABLES_FILE = re.compile(r"(?:\.env|(?:^|/)\.env\.(?!example|sample|template|dist)[^/]+)$")
MEANINGFUL_BITS = stat.S_IXUSR | stat.S_IROTH
"""The others depend on the umask."""


class MissingSourceError(PiclusterError):
    """This computer lacks the context or the Dockerfile of a build."""


class EntryKind(enum.StrEnum):
    FILE = "file"
    FOLDER = "folder"
    LINK = "link"


@frozen_dataclass
class Entry:
    """One thing in a build's context, as the Pi gets it."""

    path: str
    """Relative to the context, with `/`."""
    kind: EntryKind
    mode: int
    size: int = 0
    sha256: str = ""
    link: str = ""
    """The target of a symbolic link."""
    portable_sha256: str = ""
    """The hash of the content, without carriage returns if it is text."""


@frozen_dataclass
class Source:
    build: Build
    dockerfile: Dockerfile
    entries: tuple[Entry, ...]
    """What the Dockerfile uses of the context. A folder comes before its content."""
    digest: str
    """Compare it with `is_same_input`."""
    is_whole_context: bool
    held_back: Mapping[str, Kind] = field(default_factory=dict, hash=False)
    """What the Dockerfile would use too, but no image may have."""

    def describe_secrets(self) -> Iterator[str]:
        """Yield lines for the plan: which files stay out of the image, and which files of variables may get into it."""
        yield from describe_held_back(self.build.context, self.held_back)
        files = (entry.path for entry in self.entries if entry.kind is EntryKind.FILE and entry.size)
        if paths := [path for path in files if VARIABLES_FILE.search(path)]:
            yield (
                f"sent from {self.build.context}, as by Docker: {join_first_few(paths)} (to keep passwords out of the "
                "image, use .dockerignore)"
            )


def list_missing_paths(source: Source, platform: str) -> Iterator[Mistake]:
    """Yield each plain path that the Dockerfile reads, and the context lacks. A pattern need not match anything."""
    dockerfile = source.dockerfile
    present = {"", *(entry.path for entry in source.entries)}
    links = [entry.path for entry in source.entries if entry.kind is EntryKind.LINK]
    for stage in Resolver(dockerfile, platform).list_needed_stages():
        for instruction in dockerfile.stages[stage].instructions:
            for word in (word for word in list_read_paths(instruction) if not needs_expansion(word)):
                path = posixpath.normpath(f"/{word}").lstrip("/")
                if not (path in present or WILDCARD.search(path) or any(path.startswith(f"{link}/") for link in links)):
                    fix = "Create it, or correct this line. If it exists, take it out of .dockerignore"
                    yield Mistake(dockerfile.name, instruction.line, "", f"the build's context has no {word}", fix)


def compute_digest(build: Build, dockerfile: Dockerfile, entries: Sequence[Entry], *, has_modes: bool) -> str:
    """Neither the image's name, nor the source's place, nor the value of a secret is part of it."""
    named = " ".join(dockerfile.list_context_paths() or ())
    counted = [entry for entry in entries if not (match := BY_PRODUCTS.search(entry.path)) or match[1] in named]
    settings = (dockerfile.text, build.arguments, build.target, build.labels, build.network)
    secrets = sorted(secret.name for secret in build.secrets)
    portable = _hash((settings, secrets, [(one.path, one.kind, one.portable_sha256, one.link) for one in counted]))
    exact = _hash([(one.sha256, one.mode & MEANINGFUL_BITS) for one in counted if one.kind is not EntryKind.LINK])
    return f"{portable}-{'posix' if has_modes else 'windows'}-{exact}"


def _hash(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()[:32]


def is_same_input(first_digest: str, second_digest: str) -> bool:
    first = first_digest.split("-")
    second = second_digest.split("-")
    return first == second or (len(first) == len(second) and first[0] == second[0] and first[1:2] != second[1:2])
