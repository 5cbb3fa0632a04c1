"""Recognises the files that no app may get, on any machine. All paths are absolute, with `/`.

A cluster's files are known by their content, so that a renamed copy and another cluster are too. An archive, such as a zip
file or the history in `.git`, is not looked into.
"""

from __future__ import annotations

import enum
import posixpath
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.text_encoding import decode
from picluster.core.texts.amounts import join_first_few
from picluster.errors import PiclusterError
from picluster.failover.wire.keys import Keyring

Reader = Callable[[str], bytes | None]
"""Returns the first `LARGEST_FILE_BYTES` of a file, or None if there is no such file."""

LARGEST_FILE_BYTES = 1 << 20
OWN_SECRETS = frozenset(
    {
        *("cluster.key", "controller", "controller.pub", "hosts", "known_hosts", "lock", "history.jsonl", "volumes.pem"),
        *("backup", "authority", "sites", "registries", "notify.json", "had-data", "applied.json"),
    }
)
"""picluster's own secrets, which no service may get: each helps to control the cluster."""
SIGNS = ("cluster.key", "controller", "controller.pub", "volumes.pem")
"""The files by which a folder of secrets is known."""
KEY_TEXT = Keyring.fresh().encode()
KEY_COMMENT = KEY_TEXT.splitlines()[0]
BESIDE_INVENTORY = re.compile(
    r"(?=(\.toml(?![a-z]).*|\.secrets(?![a-z]).*|\.images(?:\.json)?|\.key|-[a-z0-9-]+\.img)\Z)", re.DOTALL
)
"""Matches where a cluster's name ends in the names of its files: backups and editors' drafts, images, and cards."""
MAY_BE_BESIDE_INVENTORY = re.compile(r"\.(?:toml|secrets|im|key)")
"""A faster test that nearly all files fail."""
CLUSTER_SECTION = re.compile(r"^[ \t]*\[cluster\].*+(?:\s*+(?:name\s*=|epoch\s*=|#).*+)++\s*\[", re.MULTILINE)
NODE_SECTION = re.compile(r"^[ \t]*\[nodes[].]", re.MULTILINE)
SHORTEST_TOKEN = 8
"""A shorter value may be in another file by chance."""


class Kind(enum.Enum):
    """Why a file is held back. The values are for people."""

    SECRETS = "secrets of a cluster"
    CLUSTER = "picluster's own files"
    DECLARED = "a secret in a Compose file"
    BUILD_SECRET = "has a secret of a build"  # noqa: S105


class PrivatePathError(PiclusterError):
    """What was to be sent is itself held back."""


@frozen_dataclass
class PrivateFiles:
    """What the inventory and its apps tell about private files. Without that, any cluster's files are still recognised."""

    inventories: frozenset[str] = frozenset()
    """The paths of the inventory, as given and without links."""
    keys: frozenset[bytes] = field(default=frozenset(), repr=False)
    """The contents of the cluster's private keys, which have no other sign once they are copied and renamed."""
    cache: str = ""
    """picluster's cache, which has the layers of built images."""
    declared: Mapping[str, Kind] = field(default_factory=dict, hash=False)
    """The files that the apps' Compose files name as secrets, or take a build secret from."""
    build_values: frozenset[tuple[str, str]] = field(default=frozenset(), repr=False)
    """The variable and the value of each build secret that has no file of its own."""
    projects: frozenset[str] = frozenset()
    """The folders of Compose files, and the contexts of builds."""

    @property
    def key_sizes(self) -> frozenset[int]:
        """Files of these sizes are read, whatever their names."""
        return frozenset(map(len, (KEY_TEXT, *self.keys)))


class ClusterFiles:
    """Tells the files of clusters from others, on the machine whose files `read` returns."""

    def __init__(self, private: PrivateFiles, read: Reader) -> None:
        self._private = private
        self._key_sizes = private.key_sizes
        self._read = read

    def classify(self, path: str, size: int | None) -> Kind | None:
        """`size` is None for a folder or a link. Only what `outgoing.other_machine` fetches may be read."""
        folder, _, name = path.rpartition("/")
        if self._is_secrets_folder(path) if size is None else self._is_key(path, size):
            return Kind.SECRETS
        for match in BESIDE_INVENTORY.finditer(name) if MAY_BE_BESIDE_INVENTORY.search(name) else ():
            if self._is_cluster(f"{folder}/{name[: match.start()].lstrip('.#')}"):
                return Kind.SECRETS if match[1].startswith((".secrets", ".key", "-")) else Kind.CLUSTER
        is_inventory = path in self._private.inventories or (size and "toml" in name and self._is_inventory(path))
        is_cache = path == self._private.cache or path.endswith("/.cache/picluster")
        return Kind.CLUSTER if is_inventory or is_cache else None

    def refuse_top(self, top: str, size: int | None) -> None:
        """Raise PrivatePathError unless this file or folder, which the owner has named, may be sent.

        A folder of secrets also has files that the owner has put there for apps.
        """
        kind = self.classify(top, size)
        inner = top
        while not kind and (folder := posixpath.dirname(inner)) != inner:
            if posixpath.basename(inner) in OWN_SECRETS and self._is_secrets_folder(folder):
                kind = Kind.SECRETS
            inner = folder
        if kind:
            what = "the secrets of a cluster" if kind is Kind.SECRETS else kind.value
            raise PrivatePathError(f"{top} is among {what}, which no app may get. Give the app files of its own")

    def _is_secrets_folder(self, path: str) -> bool:
        """One key alone is no sign: the owner may have copied it into a project."""
        has_login = b" picluster " in (self._read(f"{path}/controller.pub") or b"")
        if (key := self._read(f"{path}/cluster.key")) is None:
            return has_login and self._read(f"{path}/controller") is not None
        is_of_node = KEY_COMMENT in key and self._read(f"{path}/volumes.pem") is not None
        return has_login or is_of_node or ".secrets" in posixpath.basename(path)

    def _is_key(self, path: str, size: int) -> bool:
        content = self._read(path) if size in self._key_sizes or path.endswith(".key") else None
        return content is not None and (content in self._private.keys or content.startswith(KEY_COMMENT))

    def _is_cluster(self, stem: str) -> bool:
        inventory = f"{stem}.toml"
        is_own = any(posixpath.splitext(path)[0] == stem for path in self._private.inventories)
        return is_own or self._is_secrets_folder(f"{stem}.secrets") or self._is_inventory(inventory)

    def _is_inventory(self, path: str) -> bool:
        text = decode(self._read(path) or b"", path, lenient=True).text
        return "[cluster]" in text and bool(CLUSTER_SECTION.search(text) and NODE_SECTION.search(text))


def defines_variable(text: str, variable: str) -> bool:
    """`text` is that of a file such as `.env`."""
    return bool(re.search(rf"^[ \t]*(?:export[ \t]+)?{re.escape(variable)}[ \t]*[=:]", text, re.MULTILINE))


def has_build_secret(text: str, private: PrivateFiles) -> bool:
    """Return whether this file of variables has the value of a build secret. A template such as `.env.example` has not."""
    return any(
        value in text and (len(value) >= SHORTEST_TOKEN or defines_variable(text, variable))
        for variable, value in private.build_values
    )


def describe_held_back(folder: str, held_back: Mapping[str, Kind]) -> Iterator[str]:
    """Yield a line for each kind of file that is left out of this folder."""
    for kind in Kind:
        if paths := sorted(path for path, found in held_back.items() if found is kind):
            yield f"left out of {folder}: {join_first_few(paths, 5)} ({kind.value})"
