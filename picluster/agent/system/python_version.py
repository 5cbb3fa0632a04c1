"""Notices that a system upgrade has replaced the Python for which picluster was installed."""

from __future__ import annotations

import re
from pathlib import Path


def describe_changed_python(environment: Path) -> str:
    """Return the cause and the fix if the virtual environment's interpreter has another version now, or else "".

    The running process cannot tell by its own version, since it may be older than the upgrade.
    """
    built = next(environment.glob("lib/python3.*/site-packages/picluster_toolkit-*.dist-info"), None)
    present = re.fullmatch(r"python(3\.\d+)", (environment / "bin/python3").resolve().name)
    if built is None or present is None or built.parents[1].name == present[0]:
        return ""
    return f"Python has changed from {built.parents[1].name.removeprefix('python')} to {present[1]}. Run: picluster up"
