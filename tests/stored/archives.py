"""Opens what the releases have stored. `make.py` says how it gets into `fixtures/`."""

import lzma
import subprocess
from pathlib import Path

from tests.support.releases import RELEASES

FIXTURES = Path(__file__).with_name("fixtures")
FIRST_RELEASES = {
    "digests": "0.9.0",
    "updates": "0.3.0",
    "volumes": "0.2.0",
    "backups": "0.2.0",
    "folders": "0.5.0",
    "layers": "0.7.0",
    "notes": "0.6.0",
}
TAR = ("tar", "--sparse", "--numeric-owner", "--xattrs", "--xattrs-include=*")


def list_releases(kind: str) -> list[str]:
    names = list(RELEASES)
    return names[names.index(FIRST_RELEASES[kind]) :]


def unpack(kind: str, release: str, place: Path, part: str = "") -> Path:
    """Return the folder with a new copy of what the release has written, or of one part of it."""
    member = Path(release, part)
    archive = lzma.decompress((FIXTURES / f"{kind}.tar.xz").read_bytes())  # a minimal Debian has no xz
    subprocess.run([*TAR, "-xpf", "-", "-C", place, member], input=archive, check=True)
    return place / member
