"""picluster and its libraries for the Python of a virtual Pi, which need not be the version that runs the lab.

Beside each root system the cache keeps the libraries' wheels for that Python, and what it has compiled. Without them a Pi
would compile every module at each start of a daemon, since its units cannot write to /opt.
"""

from __future__ import annotations

import hashlib
import importlib.util
import os
import platform
import shutil
import subprocess
import tempfile
import zipfile
from collections.abc import Callable, Collection
from contextlib import suppress
from importlib import metadata
from pathlib import Path

import picluster
from picluster.errors import LabError
from picluster.lab.booted.root_system import System, place
from picluster.provision.software.package_index import fetch
from picluster.provision.software.wheels import LIBRARIES, Platform

VERSIONS = "import os, sys; print(*sys.version_info[:2], *os.confstr('CS_GNU_LIBC_VERSION').split()[1].split('.')[:2])"
COMPILE = (
    'mount --bind "$1" "$0/mnt"; mount --bind "$2" "$0/srv"; '
    'chroot "$0" /usr/bin/python3 -I -X pycache_prefix=/srv -m compileall -qq /mnt'
)
"""For `sh -ec`, with the root system, the sources, and the directory for compiled files. Those that are current stay."""


def fetch_wheels(system: System, emit: Callable[[str], None]) -> None:
    """Download the libraries for this system's Python, unless the cache has them. Without a package index the Pis get the
    libraries without their compiled parts, and the next lab tries again."""
    if wheel_directories([system]):
        return
    target = _platform(system)
    with tempfile.TemporaryDirectory(dir=place(system)) as scratch:
        unfinished = Path(scratch) / "wheels"
        for library in LIBRARIES:
            reason = fetch(library.name, metadata.version(library.name), target, unfinished / str(target), os.environ)
            if reason:
                emit(f"the Pis get {library.name} without its compiled parts: {reason}")
                return
        with suppress(OSError):  # another lab was quicker
            unfinished.rename(_wheels(system))


def wheel_directories(systems: Collection[System]) -> list[Path]:
    """The directories of downloaded wheels, each named after its platform as in the controller's own cache."""
    return [directory for system in systems for directory in _wheels(system).glob("*")]


def write_library(library: Path, systems: Collection[System]) -> None:
    """Write picluster and its libraries into this directory, compiled for the Python of each system."""
    for name in (picluster.__name__, *(library.name for library in LIBRARIES)):
        shutil.copytree(_package(name), library / name, ignore=shutil.ignore_patterns("__pycache__", "*.so"))
    for directory in wheel_directories(systems):
        for file in directory.glob("*.whl"):
            with zipfile.ZipFile(file) as wheel:
                wheel.extractall(library, [name for name in wheel.namelist() if name.endswith(".so")])
    for system in systems:
        _compile(library, system)


def _compile(library: Path, system: System) -> None:
    installation = hashlib.sha256(os.fsencode(picluster.__file__)).hexdigest()[:12]
    compiled = place(system) / "compiled" / installation
    compiled.mkdir(parents=True, exist_ok=True)
    command = ["unshare", "--mount", "sh", "-ec", COMPILE, str(place(system) / "root"), str(library), str(compiled)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.stderr:
        raise LabError(f"cannot compile picluster for the Pis: {done.stderr.strip()}")
    for file in (compiled / "mnt").rglob("*.pyc"):
        package = library / file.parent.relative_to(compiled / "mnt")
        if package.is_dir():
            (package / "__pycache__").mkdir(exist_ok=True)
            shutil.copyfile(file, package / "__pycache__" / file.name)


def _wheels(system: System) -> Path:
    return place(system) / "-".join(["wheels", *(metadata.version(library.name) for library in LIBRARIES)])


def _platform(system: System) -> Platform:
    command = ["chroot", str(place(system) / "root"), "/usr/bin/python3", "-IB", "-c", VERSIONS]
    numbers = [int(word) for word in subprocess.run(command, capture_output=True, check=True).stdout.split()]
    return Platform(platform.machine(), (numbers[0], numbers[1]), (numbers[2], numbers[3]))


def _package(name: str) -> Path:
    spec = importlib.util.find_spec(name)
    if spec is None or spec.origin is None:
        raise LabError(f"this Python has no {name}, which the Pis need. Run: pip install {name}")
    return Path(spec.origin).parent
