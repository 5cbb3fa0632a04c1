"""The systemd units of picluster's daemons. Each package has its own in a folder `systemd`."""

from __future__ import annotations

from pathlib import Path

import picluster


def unit_files() -> dict[str, str]:
    """The text of each file, by its name."""
    files = sorted(Path(picluster.__file__).parent.glob("*/systemd/*"))
    return {file.name: file.read_text(encoding="utf-8") for file in files}
