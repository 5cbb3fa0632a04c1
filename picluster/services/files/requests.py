"""The requests that start `picluster.services.files.system.container_side` on a node."""

import json
import shlex
from collections.abc import Iterable

from picluster.core.model.serialization import to_plain
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, UploadRequest
from picluster.runtime.rules.one_off import OneOff
from picluster.services.files.messages import CopyOrder

PROGRAM = ("/opt/picluster/bin/python3", "-I", "-B", "-m", "picluster.services.files.system.container_side")


class CopyRequest(CommandRequest[bool]):
    """Run a copy on a node. The answer tells whether it has succeeded, and the lines go to the caller as they come."""

    rights = Rights.ROOT
    is_stream = True
    order: CopyOrder
    is_running: bool
    """Whether the container runs. Otherwise the node sets one up with its layer and mounts."""

    def command(self) -> str:
        """Return the shell command that runs the node's side of the copy, with the order as JSON."""
        words = (*PROGRAM, json.dumps(to_plain(self.order)))
        return shlex.join(words if self.is_running else OneOff(self.order.container, words, is_for_files=True).list_words())

    def read(self, reply: Reply) -> bool:
        """Tell whether the copy has succeeded."""
        return reply.code == 0


class UploadFiles(CopyRequest, UploadRequest[bool]):
    """Copy the files of a tar archive into a container."""

    archive: Iterable[bytes]

    def pieces(self) -> Iterable[bytes]:
        """Return the chunks of the tar file, which are sent as the command's input."""
        return self.archive
