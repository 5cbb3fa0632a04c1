"""Packs a module, and those of picluster that it imports, into one file that the system's Python runs.

Such a program needs nothing in /opt/picluster. So it works before that is installed, during an upgrade, and when it is
damaged, and one rename replaces it. Its modules may use only the standard library, and packages' `__init__` files are left
out. Each import adds to the time of its start.
"""

from __future__ import annotations

import hashlib
import re
from functools import cache
from pathlib import Path

import picluster

SHEBANG = "#!/usr/bin/python3 -IBSuXutf8"
"""Isolated from variables and installed packages, without writing bytecode or buffering output, and always in UTF-8."""
LOADER = "picluster.provision.software.standalone_loader"
IMPORT = re.compile(r"^ *from (picluster[\w.]*) import (?:\(([^)]*)\)|(.*))", re.MULTILINE)


@cache
def build_standalone_program(entry: str) -> str:
    """Return the text of a program that exits with the result of `main(arguments)` in the module `entry`."""
    sources = collect_sources(entry)
    table = "".join(f"\n'{name}': '''{_escape(source)}''',\n" for name, source in sorted(sources.items()))
    digest = hashlib.sha256(table.encode()).hexdigest()
    call = f"run_program('{entry}', '{digest}', {{\n{table}}})"
    return f"{SHEBANG}\n# Installed by picluster, which replaces it.\n{_read_source(LOADER)}\n\n{call}\n"


def collect_sources(*entries: str) -> dict[str, str]:
    """Return the text of the modules and of all that they import from picluster, also inside functions."""
    sources: dict[str, str] = {}
    pending = list(entries)
    while pending:
        name = pending.pop()
        if name in sources or not _locate(name).is_file():
            continue
        sources[name] = _read_source(name)
        pending += _list_imports(sources[name])
    return sources


@cache
def _list_imports(source: str) -> list[str]:
    imported = []
    for module, *members in IMPORT.findall(source):
        is_package = not _locate(module).is_file()
        imported += [f"{module}.{member}" for member in re.findall(r"\w+", "".join(members))] if is_package else [module]
    return imported


def _locate(module: str) -> Path:
    return Path(picluster.__file__).parents[1].joinpath(*module.split(".")).with_suffix(".py")


def _read_source(module: str) -> str:
    return _locate(module).read_text(encoding="utf-8")


def _escape(source: str) -> str:
    return source.replace("\\", "\\\\").replace("'''", r"\'\'\'")
