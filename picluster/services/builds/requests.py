"""Sends the program that builds to a node, with an order of `picluster.services.builds.protocol`."""

from __future__ import annotations

import json
import shlex
import zlib
from collections.abc import Iterable, Iterator

from picluster.provision.nodes.requests import Reply, UploadRequest
from picluster.provision.software.standalone import build_standalone_program
from picluster.services.builds.protocol import BuildOrder, SurveyOrder

PROGRAM = "picluster.services.builds.system.program"
LOADER = "import sys, zlib; i = sys.stdin.buffer; exec(zlib.decompress(i.read(int(i.readline()))))"
LOADER_COMMAND = shlex.join(["python3", "-IBS", "-Xutf8", "-c", LOADER, "/"])


def pack_program(module: str, order: tuple[object, ...]) -> bytes:
    """Return the beginning of the input for `LOADER_COMMAND`. The program reads the order as a line of JSON."""
    program = zlib.compress(build_standalone_program(module).encode())
    return b"%d\n" % len(program) + program + json.dumps(order).encode() + b"\n"


class SendBuildOrder(UploadRequest[int]):
    """The node's answers go to `on_line`. This returns the program's exit code."""

    is_stream = True
    order: SurveyOrder | BuildOrder
    data: Iterable[bytes] = ()

    def command(self) -> str:
        return LOADER_COMMAND

    def pieces(self) -> Iterator[bytes]:
        yield pack_program(PROGRAM, (type(self.order).__name__, self.order))
        yield from self.data

    def read(self, reply: Reply) -> int:
        return reply.code
