"""The requests about a mounted folder, for the node that has its volume open."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import TypeVar

from picluster.core.model.serialization import from_plain
from picluster.errors import ProvisionError
from picluster.provision.nodes.requests import Reply, UploadRequest
from picluster.services.builds.requests import LOADER_COMMAND, pack_program
from picluster.services.mounted_folders.protocol import FolderOrder, FolderStatus, ImageComparison

PROGRAMS = "picluster.services.mounted_folders.system"
Value = TypeVar("Value")


class SendFolderOrder(UploadRequest[FolderStatus]):
    order: FolderOrder
    contents: Iterable[bytes] = ()

    def command(self) -> str:
        return LOADER_COMMAND

    def pieces(self) -> Iterator[bytes]:
        yield pack_program(f"{PROGRAMS}.program", self.order)
        yield from self.contents

    def read(self, reply: Reply) -> FolderStatus:
        return _read_answer(FolderStatus, reply)


class CompareImages(UploadRequest[list[str]]):
    """The answer has the first few changed files that a mount hides, by their paths in the container."""

    order: ImageComparison

    def command(self) -> str:
        return LOADER_COMMAND

    def pieces(self) -> Iterator[bytes]:
        yield pack_program(f"{PROGRAMS}.image_changes", self.order)

    def read(self, reply: Reply) -> list[str]:
        return _read_answer(list[str], reply)


def _read_answer(kind: type[Value], reply: Reply) -> Value:
    reply.check()
    with suppress(TypeError, ValueError):
        return from_plain(kind, json.loads(reply.problem))
    raise ProvisionError(reply.problem)
