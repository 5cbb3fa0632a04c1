"""Opens what the releases have stored. `make.py` says how it gets into `fixtures/`."""

import subprocess
from pathlib import Path

from tests.support.releases import RELEASES

FIXTURES = Path(__file__).with_name("fixtures")
FIRST_RELEASES = {"digests": "0.9.0", "updates": "0.3.0"}


def list_releases(kind: str) -> list[str]:
    names = list(RELEASES)
    return names[names.index(FIRST_RELEASES[kind]) :]


def unpack(kind: str, release: str, place: Path, part: str = "") -> Path:
    """Return the folder with a new copy of what the release has written, or of one part of it."""
    member = Path(release, part)
    subprocess.run(["tar", "-xpJf", FIXTURES / f"{kind}.tar.xz", "-C", place, member], check=True)
    return place / member
