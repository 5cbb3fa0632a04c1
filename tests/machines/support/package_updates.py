"""A security archive for virtual Pis: Debian's own packages, packed again under a higher version."""

import re
import subprocess
import tempfile
from pathlib import Path

from picluster.lab.booted import apt_repository, root_system
from picluster.lab.booted.stock_system import REPOSITORY

SOURCE = "deb [trusted=yes] http://{}:{}/security/ ./".format(*REPOSITORY)
ADD_SOURCE = f"echo '{SOURCE}' >/etc/apt/sources.list.d/security.list"
"""A shell line for a Pi."""


def publish(world, number, *names, replaced=None, needs_reboot=False):
    """Offers update `number` of these packages. `replaced` has other contents for some of their programs, by path."""
    archive = world.directory / "packages/security"
    archive.mkdir(exist_ok=True)
    for name in names:
        [original] = root_system.repository_directory_of(root_system.LAB).glob(f"{name}_*.deb")
        with tempfile.TemporaryDirectory() as scratch:
            tree = Path(scratch) / name
            subprocess.run(["dpkg-deb", "--raw-extract", original, tree], check=True)
            control = tree / "DEBIAN/control"
            control.write_text(re.sub(r"(?m)^Version: .*", rf"\g<0>+update{number}", control.read_text()))
            for path, text in (replaced or {}).items():
                if (tree / path).exists():
                    (tree / path).write_text(text)
            if needs_reboot:
                (tree / "DEBIAN/postinst").write_text("#!/bin/sh\ntouch /run/reboot-required\n")
                (tree / "DEBIAN/postinst").chmod(0o755)
            build = ["dpkg-deb", "--build", "-Znone", tree, archive / f"{name}_{number}.deb"]
            subprocess.run(build, check=True, stdout=subprocess.DEVNULL)
    apt_repository.build_repository(archive)
    release = archive / "Release"
    release.write_text(f"Label: Debian-Security\nSuite: stable-security\n{release.read_text()}")
