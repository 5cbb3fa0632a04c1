"""The program that runs on a node as root, over SSH, before picluster is installed there: standard library, Python 3.9 or
newer.

Nothing is installed for it. The controller starts `COMMAND` on the node and sends `payload()`, the text of this package's
modules and of the few that they import; they exist only in that process's memory.

    controller                                   node
    COMMAND, by sudo                   ──▶
                                       ◀──       picluster ready
    the payload: its length in a line,
    then as many bytes                 ──▶       `standalone_loader` provides the modules, `program` reads requests
    {"do": "facts", "question": {…}}   ──▶
                                       ◀──       {"kind": "facts", "facts": {…}}
                                       ◀──       {"kind": "end"}
    {"do": "apply", "steps": […], …}   ──▶
    {"blob": DIGEST, "size": n}, bytes
    {"end": true}                      ──▶
                                       ◀──       {"kind": "begin", "step": 0} … {"kind": "done", "step": 0, "changed": true}
                                       ◀──       {"kind": "end"}

A session answers one request after another until its input ends, so facts and changes need only one login. Between a request
and its `end` the controller sends nothing; if its input ends then, the controller has disconnected, and the session stops
after the present step. The next run repeats what is missing.

Python loads a module of this package only when it is needed (PEP 451), so facts do not wait for the compilation of the code
that installs packages. On the controller and in tests, the same modules are imported as usual.
"""

from __future__ import annotations

import functools
import json
import re
import zlib
from pathlib import Path

__all__ = ["COMMAND", "payload"]

BOOT = (
    "import gc,json,os,sys,zlib;gc.disable();i=sys.stdin.buffer;"
    'print("picluster ready",flush=True);s=json.loads(zlib.decompress(i.read(int(i.readline()))));'
    'exec(s["picluster.provision.software.standalone_loader"]);sys.meta_path.insert(0,ModuleFinder(s,{}));'
    "import picluster.provision.remote.program as p;os._exit(p.main(i,sys.stdout.buffer))"
)
"""One line without single quotes. The process is short and flushes its output, so it skips garbage collection and cleanup,
which would take a fifth of the time of a question."""

COMMAND = ("python3", "-IS", "-c", BOOT)
"""`-I`: nothing is imported from the working directory, which is a user's home. `-S`: installed packages are not needed, and
searching for them takes a third of Python's start."""

MODULE_DOCSTRING = re.compile(r'\A"""[^"]*"""')
"""The docstring at the beginning of a module."""
DOCSTRING = re.compile(r'^( *)"""[^"]*"""$', re.MULTILINE)
"""Any other docstring. An empty string replaces it, since it may be the whole body of a class."""
COMMENT = re.compile(r"(^ *|  )# [^\n\"']*$", re.MULTILINE)
"""A comment without quotes. A `#` that a quote follows may be inside a string, so it stays."""


@functools.cache
def payload() -> bytes:
    """Return this package's modules for sending to a node, as compressed JSON that maps each name to its source. Docstrings
    and comments are blanked, so that line numbers stay the same."""
    from picluster.provision.software.standalone import LOADER, collect_sources  # noqa: PLC0415  daemons load this package

    package = Path(__file__).parent
    modules = (".".join((__name__, *path.relative_to(package).with_suffix("").parts)) for path in package.rglob("[!_]*.py"))
    sources = {name: _strip_documentation(source) for name, source in sorted(collect_sources(LOADER, *modules).items())}
    return zlib.compress(json.dumps(sources).encode())


def _strip_documentation(source: str) -> str:
    """Return the source without its comments and docstrings, with the same line numbers. A docstring that contains a double
    quote stays."""
    source = COMMENT.sub("", source)
    return DOCSTRING.sub(
        lambda match: f'{match[1]}""' + "\n" * match[0].count("\n"),
        MODULE_DOCSTRING.sub(lambda match: "\n" * match[0].count("\n"), source),
    )
