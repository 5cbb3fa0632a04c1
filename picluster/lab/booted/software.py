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
from picluster.lab.booted.root_system import System, cache_directory_of
from picluster.provision.software.package_index import download_wheel
from picluster.provision.software.wheels import LIBRARIES, Platform

PRINT_VERSIONS_SCRIPT = (
    "import os, sys; print(*sys.version_info[:2], *os.confstr('CS_GNU_LIBC_VERSION').split()[1].split('.')[:2])"
)
COMPILE_SCRIPT = (
    'mount --bind "$1" "$0/mnt"; mount --bind "$2" "$0/srv"; '
    'chroot "$0" /usr/bin/python3 -I -X pycache_prefix=/srv -m compileall -qq /mnt'
)
"""A script for `sh -ec` whose arguments are the root system, the sources, and the directory for compiled files. Compiled
files that are current stay."""


def fetch_wheels(system: System, emit: Callable[[str], None]) -> None:
    """Download the libraries for this system's Python, unless the cache has them. Without a package index the Pis get the
    libraries without their compiled parts, and the next lab tries again."""
    if wheel_directories([system]):
        return
    target = _detect_platform(system)
    with tempfile.TemporaryDirectory(dir=cache_directory_of(system)) as scratch:
        unfinished = Path(scratch) / "wheels"
        for library in LIBRARIES:
            reason = download_wheel(
                library.name, metadata.version(library.name), target, unfinished / str(target), os.environ
            )
            if reason:
                emit(f"the Pis get {library.name} without its compiled parts: {reason}")
                return
        with suppress(OSError):  # another lab was quicker
            unfinished.rename(_wheel_cache_of(system))


def wheel_directories(systems: Collection[System]) -> list[Path]:
    """Return the directories of downloaded wheels, each named after its platform as in the controller's own cache."""
    return [directory for system in systems for directory in _wheel_cache_of(system).glob("*")]


def write_library(library: Path, systems: Collection[System]) -> None:
    """Copy picluster and its libraries into the directory `library`, compiled for the Python of each system."""
    for name in (picluster.__name__, *(library.name for library in LIBRARIES)):
        shutil.copytree(_find_package_directory(name), library / name, ignore=shutil.ignore_patterns("__pycache__", "*.so"))
    for directory in wheel_directories(systems):
        for file in directory.glob("*.whl"):
            with zipfile.ZipFile(file) as wheel:
                wheel.extractall(library, [name for name in wheel.namelist() if name.endswith(".so")])
    for system in systems:
        _compile_library(library, system)


def _compile_library(library: Path, system: System) -> None:
    """Compile the sources in `library` with the system's Python, by way of a cache, into their `__pycache__` folders. Raises
    LabError if the compiler writes anything to standard error."""
    installation = hashlib.sha256(os.fsencode(picluster.__file__)).hexdigest()[:12]
    cache_dir = cache_directory_of(system) / "compiled" / installation
    cache_dir.mkdir(parents=True, exist_ok=True)
    command = [
        "unshare",
        "--mount",
        "sh",
        "-ec",
        COMPILE_SCRIPT,
        str(cache_directory_of(system) / "root"),
        str(library),
        str(cache_dir),
    ]
    process = subprocess.run(command, capture_output=True, text=True, check=False)
    if process.stderr:
        raise LabError(f"cannot compile picluster for the Pis: {process.stderr.strip()}")
    for file in (cache_dir / "mnt").rglob("*.pyc"):
        package = library / file.parent.relative_to(cache_dir / "mnt")
        if package.is_dir():
            (package / "__pycache__").mkdir(exist_ok=True)
            shutil.copyfile(file, package / "__pycache__" / file.name)


def _wheel_cache_of(system: System) -> Path:
    """Return the cache directory for the system's wheels. Its name has the versions of the installed libraries."""
    return cache_directory_of(system) / "-".join(["wheels", *(metadata.version(library.name) for library in LIBRARIES)])


def _detect_platform(system: System) -> Platform:
    """Return the architecture and the versions of Python and glibc of the root system, by running its Python."""
    command = ["chroot", str(cache_directory_of(system) / "root"), "/usr/bin/python3", "-IB", "-c", PRINT_VERSIONS_SCRIPT]
    numbers = [int(number) for number in subprocess.run(command, capture_output=True, check=True).stdout.split()]
    return Platform(platform.machine(), (numbers[0], numbers[1]), (numbers[2], numbers[3]))


def _find_package_directory(name: str) -> Path:
    """Return the directory of an installed Python package. Raises LabError if it is not installed."""
    spec = importlib.util.find_spec(name)
    if spec is None or spec.origin is None:
        raise LabError(f"the Pis need {name}, which is not installed in this Python. Run: pip install {name}")
    return Path(spec.origin).parent
