"""Finds the manual and the recipes that come with picluster.

In the repository they are symbolic links from the package to folders beside it. Git for Windows, and programs that unpack a
ZIP file there, write a small text file with the link's target instead. `setup.py` follows those when it installs.
"""

from __future__ import annotations

from pathlib import Path

PACKAGE = Path(__file__).parents[2]
LONGEST_LINK = 100


def bundled(name: str) -> Path:
    """The file or folder of that name in the package. It need not exist."""
    path = PACKAGE / name
    if path.is_file() and path.stat().st_size <= LONGEST_LINK and (target := path.read_bytes()).startswith(b"../"):
        return (PACKAGE / target.decode().strip()).resolve()
    return path
