"""What the controller and the node share about files that the card has lost or spoiled.

A card may confirm a write and lose it at a power cut, also an earlier one. `picluster.services.card.system.verification`
looks for that after each boot, and writes `REPORT`: the damaged `paths`, and the IDs of the damaged image `layers`.
"""

from __future__ import annotations

import base64
import csv
import hashlib
import json
import marshal
from collections.abc import Iterator
from importlib.util import MAGIC_NUMBER
from pathlib import Path

from picluster.provision.remote.node import Node

REPORT = "/run/picluster-damage.json"
COMPILED_LIST = "compiled-files"
"""The file in a virtual environment that has a line `HEADER DIGEST PATH` for each compiled module."""
HEADER_BYTES = 16
"""The header of a compiled module names the version of Python, and the time and size of the source (PEP 552)."""


def read_damage(node: Node) -> dict[str, list[str]]:
    """Return the report, which is empty if the card has not been verified since the boot."""
    return dict(json.loads(node.read_if_possible(REPORT) or "{}"))


def is_blank(file: Path) -> bool:
    """Return whether the file is missing, unreadable, empty, or nothing but zeros."""
    try:
        with file.open("rb") as stream:
            return not any(block.strip(b"\0") for block in iter(lambda: stream.read(4_096), b""))
    except OSError:
        return True


def is_environment_whole(environment: Path) -> bool:
    """Return whether each file of its packages has the digest that the package's RECORD names (PEP 376), and the compiled
    modules, which are what Python runs, are intact."""
    packages = list(environment.glob("lib/*/site-packages/*.dist-info"))
    scripts = [path for path in environment.glob("bin/*") if not path.is_symlink()]
    if not packages or any(map(is_blank, (environment / "pyvenv.cfg", *scripts, *(path / "RECORD" for path in packages)))):
        return False
    try:
        for package in packages:
            for path, expected, *_ in filter(None, csv.reader((package / "RECORD").read_text("utf-8").splitlines())):
                if expected and not path.partition("/")[0].endswith(".data"):
                    digest = hashlib.sha256((package.parent / path).read_bytes()).digest()
                    if expected != f"sha256={base64.urlsafe_b64encode(digest).decode().rstrip('=')}":
                        return False
        _check_compiled_modules(environment)
    except (OSError, ValueError, csv.Error):
        return False
    return True


def record_compiled_modules(environment: Path) -> None:
    lines = (
        f"{content[:HEADER_BYTES].hex()} {hashlib.sha256(content).hexdigest()} {path}\n"
        for path, content in _read_compiled_modules(environment)
    )
    (environment / COMPILED_LIST).write_text("".join(lines), encoding="utf-8")


def _read_compiled_modules(environment: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the path and content of each compiled module that this Python would accept. It compiles the others anew."""
    for file in environment.glob("lib/*/site-packages/**/*.pyc"):
        if (content := file.read_bytes()).startswith(MAGIC_NUMBER):
            yield str(file.relative_to(environment)), content


def _check_compiled_modules(environment: Path) -> None:
    """Raise ValueError if a compiled module differs from its record. One that Python has compiled later has none, and only
    has to load."""
    record = environment / COMPILED_LIST
    lines = record.read_text("utf-8").splitlines() if not is_blank(record) else ()
    digests = {(path, header): digest for header, digest, path in (line.split(" ", 2) for line in lines)}
    for path, content in _read_compiled_modules(environment):
        expected = digests.get((path, content[:HEADER_BYTES].hex()))
        if expected is None:
            try:
                marshal.loads(content[HEADER_BYTES:])  # noqa: S302  Python itself would load it
            except (EOFError, TypeError, SystemError) as error:
                raise ValueError(f"{path} does not load") from error
        elif expected != hashlib.sha256(content).hexdigest():
            raise ValueError(f"{path} has changed")
