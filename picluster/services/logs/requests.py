"""Asks a node for the lines of services. The login may read them without sudo, as it may the journal."""

from __future__ import annotations

import base64
import inspect
import json
import shlex
import zlib

from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.services.logs.remote import reader
from picluster.services.logs.remote.reader import Query

LOADER = "import base64, sys, zlib; exec(zlib.decompress(base64.b64decode(sys.argv.pop())))"


def format_reader_command(query: Query) -> str:
    """Return a shell command that contains the log reader's source, and runs it with this query.

    The program is encoded, since shells differ in how they quote a backslash.
    """
    program = base64.b64encode(zlib.compress(inspect.getsource(reader).encode())).decode()
    return shlex.join(["python3", "-I", "-S", "-c", LOADER, json.dumps(query), program])


class StreamServiceLog(CommandRequest[int]):
    """Print the output of `picluster.services.logs.remote.reader`. The answer is its exit code."""

    rights = Rights.JOURNAL
    is_stream = True
    query: Query

    def command(self) -> str:
        return format_reader_command(self.query)

    def read(self, reply: Reply) -> int:
        """Return the log reader's exit code."""
        return reply.code
