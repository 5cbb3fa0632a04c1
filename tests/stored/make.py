"""Adds new releases to the fixtures: `sudo .venv/bin/python -m tests.stored.make [KIND...]`.

Each script in `writers/` runs once for each release that has its kind of data, with that release's package and test helpers
on the path. What it leaves in its working directory goes into `fixtures/KIND.tar.xz`, in a folder named after the release.
After a release, add it to `RELEASES` and run this. Releases that a fixture has already stay as they are; to write all anew,
delete it first, but never to make a failing test pass.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.stored.archives import FIRST_RELEASES, FIXTURES, TAR, list_releases
from tests.support.releases import RELEASES, unpack_release

WRITERS = Path(__file__).with_name("writers")
APART = ("unshare", "--mount", "--uts", "sh", "-ec", 'hostname desk; mount -t tmpfs tmpfs /srv; exec "$@"', "-")
"""A writer has mounts, a host name and a /srv of its own, so that it stores nothing of this machine."""


def make_fixture(kind: str, scratch: Path) -> None:
    (scratch / kind).mkdir()
    if (FIXTURES / f"{kind}.tar.xz").exists():
        subprocess.run([*TAR, "-xpf", FIXTURES / f"{kind}.tar.xz", "-C", scratch / kind], check=True)
    for release in (release for release in list_releases(kind) if not (scratch / kind / release).exists()):
        if not (program := scratch / release).exists():
            program.mkdir()
            unpack_release(RELEASES[release], program, whole=True)
        (place := scratch / kind / release).mkdir()
        environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(program), "HOME": str(scratch)}
        subprocess.run([*APART, sys.executable, WRITERS / f"{kind}.py"], cwd=place, env=environment, check=True)
    for file in (scratch / kind).rglob("*"):
        content = os.fsencode(file.readlink()) if file.is_symlink() else file.read_bytes() if file.is_file() else b""
        assert os.fsencode(scratch) not in content, f"{file} names a path of this machine"
    subprocess.run(
        [*TAR, "--sort=name", "-cJf", FIXTURES / f"{kind}.tar.xz", *list_releases(kind)], cwd=scratch / kind, check=True
    )


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        for name in sys.argv[1:] or FIRST_RELEASES:
            make_fixture(name, Path(folder))
