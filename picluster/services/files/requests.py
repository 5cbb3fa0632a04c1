"""The requests that start `picluster.services.files.system.container_side` on a node."""

import json
import shlex
from collections.abc import Iterable

from picluster.core.model.serialization import plain
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, UploadRequest
from picluster.services.files.messages import Order

PROGRAM = ("/opt/picluster/bin/python3", "-I", "-B", "-m", "picluster.services.files.system.container_side")


class CopyRequest(CommandRequest[bool]):
    """The answer tells whether it has succeeded. The lines go to the caller as they come."""

    rights = Rights.ROOT
    is_stream = True
    order: Order

    def command(self) -> str:
        return shlex.join([*PROGRAM, json.dumps(plain(self.order))])

    def read(self, reply: Reply) -> bool:
        return reply.code == 0


class UploadFiles(CopyRequest, UploadRequest[bool]):
    archive: Iterable[bytes]

    def pieces(self) -> Iterable[bytes]:
        return self.archive
