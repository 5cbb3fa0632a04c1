"""Of which mirrors a root file system is made, this machine's own; and that one which is not finished harms nothing here."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from picluster.errors import LabError
from picluster.lab.booted.root_system import build_source_lines, ensure_root_system, find_mounts_below

INDICES = """http://mirror.example/debian/ bookworm main Packages
http://mirror.example/debian/ bookworm main Translations
http://mirror.example/debian/ bookworm-updates main Packages
http://security.example/ bookworm-security main Packages
http://security.example/ bookworm-security main Packages
https://elsewhere.example/ nodistro main Packages
https://elsewhere.example/ bookworm-ish main Translations
"""


def test_the_machines_own_mirrors_of_its_release_and_nothing_from_elsewhere() -> None:
    assert build_source_lines(INDICES, "bookworm") == [
        "deb http://mirror.example/debian/ bookworm main",
        "deb http://mirror.example/debian/ bookworm-updates main",
        "deb http://security.example/ bookworm-security main",
    ]
    assert build_source_lines(INDICES, "trixie") == []


def test_another_release_is_where_this_machines_own_is() -> None:
    assert build_source_lines(INDICES, "bookworm", "trixie") == [
        "deb http://mirror.example/debian/ trixie main",
        "deb http://mirror.example/debian/ trixie-updates main",
        "deb http://security.example/ trixie-security main",
    ]


KILLED = """#!/bin/sh
while [ $# -gt 2 ]; do shift; done
mkdir "$1/shm" && mount --bind {own} "$1/shm" && touch {mounted}
kill -KILL $$
"""
"""As mmdebstrap does, it mounts what is this machine's own into the new system, and is killed before it can undo that."""


@pytest.mark.slow
@pytest.mark.needs("root")
@pytest.mark.skipif(shutil.which("apt-get") is None, reason="it takes Debian or Ubuntu")
def test_what_was_mounted_for_it_outlives_an_end_in_the_midst(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own, mounted, programs = (tmp_path / name for name in ("own", "mounted", "programs"))
    for directory in (own, programs):
        directory.mkdir()
    (own / "file").touch()
    program = programs / "mmdebstrap"
    program.write_text(KILLED.format(own=own, mounted=mounted))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for _ in range(2):
        with pytest.raises(LabError, match="mmdebstrap could not build"):
            ensure_root_system(print)
        assert mounted.exists()
        assert (own / "file").exists()


def test_mounts_are_found_by_their_place() -> None:
    mounts = "\n".join(
        f"{number} 28 0:43 / {place} rw - tmpfs tmpfs rw" for number, place in enumerate(("/", "/a/b", "/a/b/c", "/ab"))
    )
    assert find_mounts_below(Path("/a"), mounts) == ["/a/b/c", "/a/b"]
