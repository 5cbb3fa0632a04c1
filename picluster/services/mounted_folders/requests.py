"""The requests about a mounted folder, for the node that has its volume open."""

from __future__ import annotations

import json
from abc import abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Seed, Volume
from picluster.errors import ProvisionError
from picluster.provision.nodes.requests import Reply, UploadRequest
from picluster.runtime.rules.seed_listing import Listing
from picluster.services.builds.requests import LOADER_COMMAND, pack_program

PROGRAM = "picluster.services.mounted_folders.system.program"
Value = TypeVar("Value")


@frozen_dataclass
class FolderStatus:
    """How a folder on a node relates to one version of the owner's files."""

    is_installed: bool = False
    """Whether the container has that version, so that its next start applies it."""
    is_open: bool = False
    """Whether the volume is in use there. Otherwise nothing more is known."""
    is_applied: bool = False
    hidden: tuple[str, ...] = ()
    held_back: tuple[str, ...] = ()
    """These two are known once it is applied, and the rest until then. See `picluster.runtime.rules.seed_merge.Merge`."""
    is_first: bool = False
    conflicts: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    """The files that have to be uploaded."""
    deleted_bytes: int = 0
    free_bytes: int = 0


class _Order(UploadRequest[Value]):
    @abstractmethod
    def describe_order(self) -> Mapping[str, object]: ...

    def command(self) -> str:
        return LOADER_COMMAND

    def pieces(self) -> Iterator[bytes]:
        yield pack_program(PROGRAM) + json.dumps(self.describe_order()).encode() + b"\n"

    def read_answer(self, reply: Reply) -> dict[str, object]:
        reply.check()
        with suppress(ValueError):
            return dict(json.loads(reply.problem))
        raise ProvisionError(reply.problem)


class InspectFolder(_Order[FolderStatus]):
    """Without a `listing`, the answer says nothing of the merge."""

    volume: Volume
    seed: Seed
    archive_digest: str
    listing: Listing | None = None

    def describe_order(self) -> Mapping[str, object]:
        return {
            "do": "inspect",
            "volume": self.volume.path,
            "is_copied": self.volume.is_copied,
            "path": self.seed.path,
            "archive": self.seed.archive,
            "archive_digest": self.archive_digest,
            "listing": self.listing.serialize().decode() if self.listing else "",
        }

    def read(self, reply: Reply) -> FolderStatus:
        return Reply(0, self.read_answer(reply)).read(FolderStatus)


class UploadFolder(InspectFolder):
    """Put files of the listing, and then the listing, into the volume's store. The folder itself stays as it is."""

    files: Sequence[tuple[str, float]] = ()
    """Their paths, and when they were modified."""
    contents: Iterable[bytes] = ()

    def describe_order(self) -> Mapping[str, object]:
        return {**super().describe_order(), "do": "upload", "files": self.files}

    def pieces(self) -> Iterator[bytes]:
        yield from super().pieces()
        yield from self.contents


class CompareImages(_Order[list[str]]):
    """See `picluster.services.mounted_folders.system.image_changes.find_hidden_changes`."""

    old: str
    new: str
    mounts: Mapping[str, str]

    def describe_order(self) -> Mapping[str, object]:
        return {"do": "compare-images", "old": self.old, "new": self.new, "mounts": self.mounts}

    def read(self, reply: Reply) -> list[str]:
        paths = self.read_answer(reply)["paths"]
        return list(map(str, paths)) if isinstance(paths, list) else []
