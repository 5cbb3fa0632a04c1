"""What the controller and the node share about files that the card has lost or spoiled.

A card may confirm a write and lose it at a power cut, also an earlier one. `picluster.services.card.system.verification`
looks for that after each boot, and writes `REPORT`: the damaged `paths`, and the IDs of the damaged image `layers`.
"""

from __future__ import annotations

import base64
import csv
import hashlib
import json
from pathlib import Path

from picluster.provision.remote.node import Node

REPORT = "/run/picluster-damage.json"


def read_damage(node: Node) -> dict[str, list[str]]:
    """Return the report, which is empty if the card has not been verified since the boot."""
    return dict(json.loads(node.read_text(REPORT) or "{}"))


def is_blank(file: Path) -> bool:
    """Return whether the file is missing, unreadable, empty, or nothing but zeros."""
    try:
        with file.open("rb") as stream:
            return not any(block.strip(b"\0") for block in iter(lambda: stream.read(4_096), b""))
    except OSError:
        return True


def is_environment_whole(environment: Path) -> bool:
    """Return whether each file of its packages has the digest that the package's RECORD names (PEP 376)."""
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
    except (OSError, ValueError, csv.Error):
        return False
    return True
