"""Sends the program that builds to a node, with an order of `picluster.services.builds.protocol`."""

from __future__ import annotations

import json
import shlex
import zlib
from collections.abc import Iterable, Iterator, Mapping

from picluster.provision.nodes.requests import Reply, UploadRequest
from picluster.provision.software.standalone import build_standalone_program

PROGRAM = "picluster.services.builds.system.program"
LOADER = "import sys, zlib; i = sys.stdin.buffer; exec(zlib.decompress(i.read(int(i.readline()))))"
LOADER_COMMAND = shlex.join(["python3", "-IBS", "-Xutf8", "-c", LOADER, "/"])


def pack_program(module: str) -> bytes:
    """Return the beginning of the input for `LOADER_COMMAND`. The program reads the rest."""
    program = zlib.compress(build_standalone_program(module).encode())
    return b"%d\n" % len(program) + program


class SendBuildOrder(UploadRequest[int]):
    """The node's answers go to `on_line`. This returns the program's exit code."""

    is_stream = True
    order: Mapping[str, object]
    data: Iterable[bytes] = ()

    def command(self) -> str:
        return LOADER_COMMAND

    def pieces(self) -> Iterator[bytes]:
        yield pack_program(PROGRAM) + json.dumps(self.order).encode() + b"\n"
        yield from self.data

    def read(self, reply: Reply) -> int:
        return reply.code
