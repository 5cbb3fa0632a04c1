"""Provides the agent's software as wheels that fit a node: picluster itself and the libraries that it imports.

No node needs the internet or a compiler. The wheels are chosen here, once for all nodes of a platform:

    picluster       built from this installation: the nodes run the same version as the controller
    its libraries   in the version that the controller imports; for each platform
                    1  the cached wheel
                    2  the controller's installed copy, if it fits the node's platform
                    3  the package index's wheel for that platform, by the user's pip
                    4  the controller's copy without its compiled parts, which fits every node

Only 3 uses the network, at most once for a platform and version; without a network, a node gets 4. With `--wheels DIRECTORY`
the network is not used: a missing wheel comes from 2 or 4. All wheels are repacked, so that the same content always gives
the same bytes: `picluster.provision.software.wheel_archive`.
"""

from __future__ import annotations

import hashlib
import os
import secrets
import tempfile
from collections.abc import Callable, Mapping
from contextlib import suppress
from importlib import metadata
from pathlib import Path

import picluster
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts
from picluster.provision.software import wheel_archive
from picluster.provision.software.package_index import fetch
from picluster.provision.software.wheels import (
    LIBRARIES,
    OLDEST_PYTHON,
    PLAIN_TAG,
    Library,
    Platform,
    WheelName,
    best,
    newest,
    platform_of,
    why_not,
)
from picluster.provision.steps import Blob

NAME = "picluster-toolkit"
PROGRAMS = b"[console_scripts]\npicluster = picluster.cli.main:main\n"
DATA = ("py.typed", "*/systemd/*", "monitoring/web/files/*")
"""Files of the package that are not Python, but needed on a node, as in pyproject.toml."""
STAYS_HERE = ("lab",)
"""Packages that no node needs."""
BUILT_HERE = "-linux_"
"""In the tag of wheels that were compiled on this machine, against its own libraries."""

Files = dict[str, bytes]
Emit = Callable[[str], None]


def own_wheel(cache: Path | None = None) -> Blob:
    """picluster's wheel, built from this installation. Its version contains a digest of the content:
    0.1.0+src0a1b2c3d4e5f. With `cache`, the same content is compressed only once."""
    files = _read_own_files()
    version = f"{picluster.__version__}+src{_digest(files)[:12]}"
    folder = f"{NAME.replace('-', '_')}-{version}.dist-info"
    needs = [f"{library.name}>={library.at_least}" for library in LIBRARIES]
    python = ">=" + ".".join(map(str, OLDEST_PYTHON))
    files[f"{folder}/METADATA"] = wheel_archive.metadata(NAME, version, python, needs)
    files[f"{folder}/WHEEL"] = wheel_archive.wheel_file((PLAIN_TAG,))
    files[f"{folder}/entry_points.txt"] = PROGRAMS
    return wheel_archive.pack(files) if cache is None else _pack_once(files, cache / "picluster", version)


def _read_own_files() -> Files:
    package = Path(picluster.__file__).parent
    paths = {str(path) for pattern in DATA for path in package.glob(pattern) if path.is_file()}
    for folder, subfolders, names in os.walk(package):
        subfolders[:] = [name for name in subfolders if name != "__pycache__"]
        paths.update(f"{folder}{os.sep}{name}" for name in names if name.endswith(".py") and not name.startswith("."))
    files = {}
    for path in paths:
        name = path.removeprefix(f"{package}{os.sep}").replace(os.sep, "/")
        if name.partition("/")[0] not in STAYS_HERE:
            files[f"{package.name}/{name}"] = Path(path).read_bytes()
    return dict(sorted(files.items()))


def _pack_once(files: Files, cache: Path, version: str) -> Blob:
    """The cache has one file, which is named after its version and its digest. It only saves time, so it may fail."""
    name = f"{NAME.replace('-', '_')}-{version}-{PLAIN_TAG}.whl"
    with suppress(OSError):
        for path in cache.glob("[!.]*"):
            wheel = Blob(path.read_bytes(), name)
            if path.name == f"{version}-{wheel.digest}":
                return wheel
            path.unlink()
    wheel = wheel_archive.pack(files)
    with suppress(ProvisionError):
        _keep(cache, Blob(wheel.data, f"{version}-{wheel.digest}"))
    return wheel


def wheels_for(
    facts: Mapping[str, Facts], directory: Path | None, emit: Emit, environment: Mapping[str, str] = os.environ
) -> dict[str, tuple[Blob, ...]]:
    """All wheels for each node's environment, picluster's own first, by the node's name.

    Nodes that cannot run picluster (`picluster.provision.software.wheels.why_not`) are left out. `emit` receives a line for
    each download and each wheel without compiled parts. `environment` sets the cache (XDG_CACHE_HOME), and is passed to pip.
    Raises ProvisionError if a library is not available.
    """
    platforms = {node: platform_of(node_facts) for node, node_facts in facts.items() if not why_not(node_facts)}
    own = own_wheel(cache_directory(environment))
    source = _Index(cache_directory(environment), emit, environment) if directory is None else _Directory(directory, emit)
    ordered = sorted(set(platforms.values()), key=str)
    chosen = {platform: (own, *(source.wheel(library, platform) for library in LIBRARIES)) for platform in ordered}
    return {node: chosen[platform] for node, platform in platforms.items()}


def cache_directory(environment: Mapping[str, str] = os.environ) -> Path:
    """The directory of cached wheels, with one subdirectory for each platform."""
    base = environment.get("XDG_CACHE_HOME", "")
    return (Path(base) if base else Path.home() / ".cache") / "picluster" / "wheels"


class _Index:
    """Wheels in the versions of this installation, from the cache or the package index."""

    def __init__(self, cache: Path, emit: Emit, environment: Mapping[str, str]) -> None:
        self._cache = cache
        self._emit = emit
        self._environment = environment

    def wheel(self, library: Library, platform: Platform) -> Blob:
        version = _installed_version(library)
        place = self._cache / str(platform)
        kept = _kept(place, library.name, version, platform)
        if kept is not None:
            return kept
        own = _installed(library.name)
        wheel = _fitting(own, library, platform) or self._fetched(library, version, platform, own)
        _keep(place, wheel)
        return wheel

    def _fetched(self, library: Library, version: str, platform: Platform, own: Files | None) -> Blob:
        self._emit(f"downloading {library.name} {version} for {platform}")
        with tempfile.TemporaryDirectory() as empty:
            directory = Path(empty)
            reason = fetch(library.name, version, platform, directory, self._environment)
            name = best(_names(directory), library.name, version, platform.tags)
            if name is not None:
                return wheel_archive.pack(_read(directory / name))
        if own is None:
            raise ProvisionError(_how_to_help(library, version, platform, reason or "pip has downloaded another version"))
        where = self._cache / str(platform)
        self._emit(f"{platform} gets {library.name} {version} without compiled parts: {reason}. To retry, delete {where}")
        return wheel_archive.pack(wheel_archive.plain(own))


class _Directory:
    """Wheels in a directory of the user, in the newest version that it has."""

    def __init__(self, directory: Path, emit: Emit) -> None:
        if not directory.is_dir():
            raise ProvisionError(f"--wheels {directory}: no such directory")
        self._directory = directory
        self._names = _names(directory)
        self._emit = emit

    def wheel(self, library: Library, platform: Platform) -> Blob:
        version = newest(self._names, library)
        if version is None:
            return self._own(library, platform)
        name = best(self._names, library.name, version, platform.tags)
        if name is not None:
            return wheel_archive.pack(_read(self._directory / name))
        self._emit(f"{platform} gets {library.name} {version} without compiled parts: no wheel in {self._directory} fits")
        return wheel_archive.pack(wheel_archive.plain(_read(self._directory / self._any(library, version))))

    def _own(self, library: Library, platform: Platform) -> Blob:
        own = _installed(library.name)
        if own is None:
            reason = f"{self._directory} has no version {library.at_least} or newer"
            raise ProvisionError(_how_to_help(library, _installed_version(library), platform, reason))
        return _fitting(own, library, platform) or wheel_archive.pack(wheel_archive.plain(own))

    def _any(self, library: Library, version: str) -> str:
        wheels = {name: WheelName.read(name) for name in self._names}
        return next(
            name for name, wheel in wheels.items() if wheel and (wheel.library, wheel.version) == (library.name, version)
        )


def _installed_version(library: Library) -> str:
    try:
        return metadata.version(library.name)
    except metadata.PackageNotFoundError as error:
        fix = f"{library.name}>={library.at_least}"
        raise ProvisionError(
            f"{library.name}, which the nodes need, is not installed here. Run: pip install '{fix}'"
        ) from error


def _installed(library: str) -> Files | None:
    """The files of an installed library as in its wheel; None if they differ from it: a distribution's package has no
    digests, and an editable installation has its files elsewhere."""
    files = {}
    distribution = metadata.distribution(library)
    for file in distribution.files or ():
        path = str(file)
        if path.startswith("../") or wheel_archive.is_of_installer(path):
            continue  # scripts are generated from the metadata
        try:
            files[path] = Path(str(distribution.locate_file(file))).read_bytes()
        except OSError:
            return None
        if file.hash is None or (file.hash.mode, file.hash.value) != ("sha256", wheel_archive.digest_of(files[path])):
            return None
    return files if f"{library}/__init__.py" in files else None


def _fitting(files: Files | None, library: Library, platform: Platform) -> Blob | None:
    """The files as a wheel, if it fits the platform, and has compiled parts where the library offers some."""
    if files is None:
        return None
    second_best = (BUILT_HERE, PLAIN_TAG) if library.compiled else (BUILT_HERE,)
    tags = {tag for tag in wheel_archive.tags_of(files) if not any(word in tag for word in second_best)}
    return None if tags.isdisjoint(platform.tags) else wheel_archive.pack(files)


def _kept(place: Path, library: str, version: str, platform: Platform) -> Blob | None:
    """The cached wheel; a damaged one is deleted."""
    name = best(_names(place), library, version, platform.tags)
    if name is None:
        return None
    data = (place / name).read_bytes()
    try:
        wheel_archive.unpack(data)
    except ValueError:
        (place / name).unlink(missing_ok=True)
        return None
    return Blob(data, name)


def _keep(place: Path, wheel: Blob) -> None:
    """Written atomically, since other processes may read it."""
    beside = place / f".{wheel.name}.{secrets.token_hex(4)}"
    try:
        place.mkdir(parents=True, exist_ok=True, mode=0o700)
        beside.write_bytes(wheel.data)
        beside.replace(place / wheel.name)
    except OSError as error:
        with suppress(OSError):
            beside.unlink()
        raise ProvisionError(f"wheels cannot be cached: {error}. Set XDG_CACHE_HOME to another directory") from error


def _read(path: Path) -> Files:
    try:
        return wheel_archive.unpack(path.read_bytes())
    except (OSError, ValueError) as error:
        raise ProvisionError(f"{path} cannot be read: {error}. Download it again") from error


def _names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.glob("*.whl"))


def _digest(files: Mapping[str, bytes]) -> str:
    """A digest of paths and contents, in order, each with its length."""
    digest = hashlib.sha256()
    for path, content in files.items():
        digest.update(f"{path}\n{len(content)}\n".encode() + content)
    return digest.hexdigest()


def _how_to_help(library: Library, version: str, platform: Platform, reason: str) -> str:
    command = f"pip download --no-deps --only-binary=:all: --dest WHEELS {library.name}=={version}"
    why = f"{library.name} {version} is not available for {platform}: {reason}"
    return f"{why}. On a machine with internet, run `{command}`, then use that directory here: --wheels WHEELS"
