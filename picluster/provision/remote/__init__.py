"""The program that runs on a node as root, over SSH, even before picluster is installed there: standard library only.

It calls functions for the controller (`picluster.provision.nodes.requests.call`), which stand in the folder `remote` of
their feature. Nothing is installed for it. The controller starts `COMMAND` on the node and sends `payload()`, the text of
`program` and of what that imports. Any other module travels with the first call that needs it. So both ends always have
the same version. The node keeps only the bytecode, in memory, for the next session that sends the same text.

    controller                                   node
    COMMAND, by sudo                   ──▶
                                       ◀──       picluster ready
    the payload: its length in a line,
    then as many bytes                 ──▶       `standalone_loader` provides the modules, `program` reads requests
    {"function": "MODULE:NAME",
     "arguments": {…}, "sources": …}   ──▶
    the bytes of the call's blobs      ──▶       the arguments have their sizes
                                       ◀──       {"kind": "begin", "step": n}, {"kind": "done", …}, if it works in steps
                                       ◀──       {"kind": "wait", "text": …}, {"kind": "output", "text": …}
                                       ◀──       {"kind": "result", "value": …}, or "failed" or "busy"
                                       ◀──       {"kind": "end"}

A session answers one request after another until its input ends, so facts and changes need only one login. Between a request
and its `end` the controller sends nothing; if its input ends then, the controller has disconnected, and the session stops
after the present step. The next run repeats what is missing.
"""

from __future__ import annotations

import base64
import functools
import json
import zlib
from collections.abc import Mapping
from typing import Any

__all__ = ["COMMAND", "RequestEncoder", "payload"]

OLD_PYTHON = "its Python is %d.%d, but picluster needs 3.11 or newer. Install Debian 12 (bookworm) or later"
BOOT = (
    "import gc,json,os,sys,zlib;gc.disable();i=sys.stdin.buffer;v=sys.version_info[:2];"
    'print("picluster ready",flush=True);s=json.loads(zlib.decompress(i.read(int(i.readline()))));'
    f'v<(3,11) and sys.exit(print(json.dumps(dict(kind="failed",error="{OLD_PYTHON}"%v))));'
    'exec(s["picluster.provision.software.standalone_loader"]);sys.meta_path.insert(0,ModuleFinder(s));'
    "import picluster.provision.remote.program as p;os._exit(p.main(i,sys.stdout.buffer))"
)
"""One line without single quotes, which any Python 3 can read. The process is short and flushes its output, so it skips
garbage collection and cleanup, which would take a fifth of the time of a question."""

COMMAND = ("python3", "-IS", "-c", BOOT)
"""`-I`: nothing is imported from the working directory, which is a user's home. `-S`: installed packages are not needed, and
searching for them takes a third of Python's start."""

FIRST_MODULES: tuple[str, ...] = (
    "picluster.provision.software.standalone_loader",
    f"{__name__}.program",
)


def payload() -> bytes:
    return _pack_modules(FIRST_MODULES, ())


class RequestEncoder:
    """Writes the requests of one session. Each gets the `sources` of those of its `modules` that the node lacks."""

    def __init__(self) -> None:
        self._sent: tuple[str, ...] = FIRST_MODULES

    def encode(self, request: Mapping[str, Any]) -> bytes:
        lacking = tuple(name for name in request.get("modules", ()) if name not in self._sent)
        if lacking and (packed := _pack_modules(lacking, self._sent)):
            request = {**request, "sources": base64.b64encode(packed).decode()}
            self._sent += lacking
        return json.dumps(request).encode() + b"\n"


@functools.cache
def _pack_modules(modules: tuple[str, ...], sent: tuple[str, ...]) -> bytes:
    """Return compressed JSON with the source of the modules and their imports by name, without all that `sent` brought.
    It is empty if nothing is left."""
    from picluster.provision.software.standalone import collect_sources  # noqa: PLC0415  daemons load this package

    known = collect_sources(*sent)
    sources = {name: source for name, source in sorted(collect_sources(*modules).items()) if name not in known}
    return zlib.compress(json.dumps(sources).encode()) if sources else b""
