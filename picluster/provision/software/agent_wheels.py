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
from picluster.core.portable.atomic import write_atomically
from picluster.core.system.user_cache import locate_cache
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts
from picluster.provision.software import wheel_archive
from picluster.provision.software.package_index import download_wheel
from picluster.provision.software.wheels import (
    LIBRARIES,
    OLDEST_PYTHON,
    PLAIN_TAG,
    Library,
    Platform,
    WheelName,
    choose_best_wheel,
    find_newest_version,
    platform_of,
)
from picluster.provision.steps import Blob

NAME = "picluster-toolkit"
PROGRAMS = b"[console_scripts]\npicluster = picluster.cli.main:main\n"
DATA = ("py.typed", "*/systemd/*", "inventory/images/*.toml", "monitoring/web/files/*")
"""Files of the package that are not Python, but needed on a node, as in pyproject.toml."""
CONTROLLER_ONLY_PACKAGES = ("lab",)
"""Packages that no node needs."""
LOCAL_BUILD_TAG = "-linux_"
"""The part of a tag that marks a wheel as compiled on this machine, against its own libraries."""

Files = dict[str, bytes]
Emit = Callable[[str], None]


def build_picluster_wheel(cache: Path | None = None) -> Blob:
    """Build picluster's wheel from this installation.

    Its version contains a digest of the content, as in 1.2.0+src0a1b2c3d4e5f. With `cache`, the files are read again
    only after one of them has changed.
    """
    paths = _list_own_files()
    return _pack_own_files(paths) if cache is None else _pack_with_cache(paths, cache / "picluster")


def _pack_own_files(paths: Mapping[str, str]) -> Blob:
    files = {name: Path(path).read_bytes() for name, path in paths.items()}
    version = f"{picluster.__version__}+src{_hash_files(files)[:12]}"
    folder = f"{NAME.replace('-', '_')}-{version}.dist-info"
    requirements = [f"{library.name}>={library.at_least}" for library in LIBRARIES]
    python = ">=" + ".".join(map(str, OLDEST_PYTHON))
    files[f"{folder}/METADATA"] = wheel_archive.build_metadata_file(NAME, version, python, requirements)
    files[f"{folder}/WHEEL"] = wheel_archive.build_wheel_file((PLAIN_TAG,))
    files[f"{folder}/entry_points.txt"] = PROGRAMS
    return wheel_archive.pack(files)


def _list_own_files() -> dict[str, str]:
    """Return the path of each file of this picluster installation that nodes need, by its path in the wheel."""
    package = Path(picluster.__file__).parent
    paths = {str(path) for pattern in DATA for path in package.glob(pattern) if path.is_file()}
    for folder, subfolders, names in os.walk(package):
        subfolders[:] = [name for name in subfolders if name != "__pycache__"]
        paths.update(f"{folder}{os.sep}{name}" for name in names if name.endswith(".py") and not name.startswith("."))
    files = {}
    for path in paths:
        name = path.removeprefix(f"{package}{os.sep}").replace(os.sep, "/")
        if name.partition("/")[0] not in CONTROLLER_ONLY_PACKAGES:
            files[f"{package.name}/{name}"] = path
    return dict(sorted(files.items()))


def _pack_with_cache(paths: Mapping[str, str], cache: Path) -> Blob:
    """The cache holds one file, which is named after the state of the sources, its digest and its version. It only saves
    time, so its errors are ignored."""
    states = [
        (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns) for status in map(os.stat, paths.values())
    ]
    sources = hashlib.sha256(repr((picluster.__version__, paths, states)).encode()).hexdigest()[:16]
    with suppress(OSError):
        for path in cache.glob("[!.]*"):
            version = path.name.rpartition("-")[2]
            wheel = Blob(path.read_bytes(), f"{NAME.replace('-', '_')}-{version}-{PLAIN_TAG}.whl")
            if path.name == f"{sources}-{wheel.digest}-{version}":
                return wheel
            path.unlink()
    wheel = _pack_own_files(paths)
    with suppress(ProvisionError):
        _cache_wheel(cache, Blob(wheel.data, f"{sources}-{wheel.digest}-{wheel.name.split('-')[1]}"))
    return wheel


def collect_agent_wheels(
    facts: Mapping[str, Facts], directory: Path | None, emit: Emit, environment: Mapping[str, str] = os.environ
) -> dict[str, tuple[Blob, ...]]:
    """Return all wheels for each node's environment, picluster's own first, by the node's name. Libraries come from the
    wheels in `directory` or the controller's installed copies; without a directory they are cached, and downloaded if
    necessary.

    `emit` receives a line for each download and each wheel without compiled parts. `environment` sets the cache
    (XDG_CACHE_HOME), and is passed to pip. Raises ProvisionError if a library is not available.
    """
    platforms = {node: platform_of(node_facts) for node, node_facts in facts.items()}
    picluster_wheel = build_picluster_wheel(cache_directory(environment))
    source = (
        _IndexSource(cache_directory(environment), emit, environment)
        if directory is None
        else _DirectorySource(directory, emit)
    )
    distinct_platforms = sorted(set(platforms.values()), key=str)
    wheels_by_platform = {
        platform: (picluster_wheel, *(source.wheel(library, platform) for library in LIBRARIES))
        for platform in distinct_platforms
    }
    return {node: wheels_by_platform[platform] for node, platform in platforms.items()}


def cache_directory(environment: Mapping[str, str] = os.environ) -> Path:
    """Return the directory of cached wheels, which has one subdirectory for each platform."""
    return locate_cache("wheels", environment)


class _IndexSource:
    """Wheels in the versions of this installation, from the cache or the package index."""

    def __init__(self, cache: Path, emit: Emit, environment: Mapping[str, str]) -> None:
        self._cache = cache
        self._emit = emit
        self._environment = environment

    def wheel(self, library: Library, platform: Platform) -> Blob:
        """Return a library's wheel for a platform, from the cache, the controller's installed copy or the package index. A
        new wheel is cached."""
        version = _read_installed_version(library)
        platform_cache = self._cache / str(platform)
        cached_wheel = _read_cached_wheel(platform_cache, library.name, version, platform)
        if cached_wheel is not None:
            return cached_wheel
        installed_files = _read_installed_files(library.name)
        wheel = _pack_if_compatible(installed_files, library, platform) or self._download_wheel(
            library, version, platform, installed_files
        )
        _cache_wheel(platform_cache, wheel)
        return wheel

    def _download_wheel(self, library: Library, version: str, platform: Platform, installed_files: Files | None) -> Blob:
        """Download a library's wheel for a platform. If that fails, return the installed copy without its compiled parts, or
        raise ProvisionError if there is none."""
        self._emit(f"downloading {library.name} {version} for {platform} …")
        with tempfile.TemporaryDirectory() as temporary_directory:
            directory = Path(temporary_directory)
            reason = download_wheel(library.name, version, platform, directory, self._environment)
            name = choose_best_wheel(_list_wheel_names(directory), library.name, version, platform.tags)
            if name is not None:
                return wheel_archive.pack(_read_wheel(directory / name))
        if installed_files is None:
            raise ProvisionError(
                _describe_missing_wheel(library, version, platform, reason or "pip downloaded a different version")
            )
        platform_cache = self._cache / str(platform)
        self._emit(
            f"{platform} gets {library.name} {version} without C extensions: {reason}. To retry, delete {platform_cache}"
        )
        return wheel_archive.pack(wheel_archive.strip_compiled_parts(installed_files))


class _DirectorySource:
    """Wheels in a directory of the user, in the newest version that it has."""

    def __init__(self, directory: Path, emit: Emit) -> None:
        """List the wheels in the directory. Raises ProvisionError if it does not exist."""
        if not directory.is_dir():
            raise ProvisionError(f"--wheels {directory}: no such directory")
        self._directory = directory
        self._names = _list_wheel_names(directory)
        self._emit = emit

    def wheel(self, library: Library, platform: Platform) -> Blob:
        """Return a library's newest wheel from the directory, without compiled parts if none fits the platform. If the
        directory has no usable version, the controller's installed copy is packed."""
        version = find_newest_version(self._names, library)
        if version is None:
            return self._pack_installed_copy(library, platform)
        name = choose_best_wheel(self._names, library.name, version, platform.tags)
        if name is not None:
            return wheel_archive.pack(_read_wheel(self._directory / name))
        self._emit(f"{platform} gets {library.name} {version} without C extensions: no matching wheel in {self._directory}")
        return wheel_archive.pack(
            wheel_archive.strip_compiled_parts(_read_wheel(self._directory / self._find_any_wheel(library, version)))
        )

    def _pack_installed_copy(self, library: Library, platform: Platform) -> Blob:
        """Pack the controller's installed copy of a library, without compiled parts if they do not fit the platform. Raises
        ProvisionError if there is no usable copy."""
        installed_files = _read_installed_files(library.name)
        if installed_files is None:
            reason = f"{self._directory} has no version {library.at_least} or newer"
            raise ProvisionError(_describe_missing_wheel(library, _read_installed_version(library), platform, reason))
        return _pack_if_compatible(installed_files, library, platform) or wheel_archive.pack(
            wheel_archive.strip_compiled_parts(installed_files)
        )

    def _find_any_wheel(self, library: Library, version: str) -> str:
        """Return the file name of a wheel of this library and version in the directory, whatever its platform."""
        wheels = {name: WheelName.parse(name) for name in self._names}
        return next(
            name for name, wheel in wheels.items() if wheel and (wheel.library, wheel.version) == (library.name, version)
        )


def _read_installed_version(library: Library) -> str:
    """Return the library's version on the controller. Raises ProvisionError if it is not installed."""
    try:
        return metadata.version(library.name)
    except metadata.PackageNotFoundError as error:
        requirement = f"{library.name}>={library.at_least}"
        raise ProvisionError(
            f"{library.name}, which the nodes need, is not installed here. Run: pip install '{requirement}'"
        ) from error


def _read_installed_files(library: str) -> Files | None:
    """Return the files of an installed library as they were in its wheel, or None if that cannot be verified. A
    distribution's package has no digests, and an editable installation has its files elsewhere."""
    files = {}
    distribution = metadata.distribution(library)
    for file in distribution.files or ():
        path = str(file)
        if path.startswith("../") or wheel_archive.is_added_by_installer(path):
            continue  # scripts are generated from the metadata
        try:
            files[path] = Path(str(distribution.locate_file(file))).read_bytes()
        except OSError:
            return None
        if file.hash is None or (file.hash.mode, file.hash.value) != ("sha256", wheel_archive.hash_for_record(files[path])):
            return None
    return files if f"{library}/__init__.py" in files else None


def _pack_if_compatible(files: Files | None, library: Library, platform: Platform) -> Blob | None:
    """Pack the files as a wheel if they fit the platform, and have compiled parts where the library offers some. Otherwise
    return None."""
    if files is None:
        return None
    unwanted_tags = (LOCAL_BUILD_TAG, PLAIN_TAG) if library.compiled else (LOCAL_BUILD_TAG,)
    tags = {tag for tag in wheel_archive.read_tags(files) if not any(unwanted in tag for unwanted in unwanted_tags)}
    return None if tags.isdisjoint(platform.tags) else wheel_archive.pack(files)


def _read_cached_wheel(cache: Path, library: str, version: str, platform: Platform) -> Blob | None:
    """Return the cached wheel that fits best, or None if there is none. A damaged wheel is deleted, and gives None too."""
    name = choose_best_wheel(_list_wheel_names(cache), library, version, platform.tags)
    if name is None:
        return None
    wheel = Blob((cache / name).read_bytes(), name)
    verified = cache / f".{wheel.digest}.verified"
    if verified.exists():
        return wheel
    try:
        wheel_archive.unpack(wheel.data)
    except ValueError:
        (cache / name).unlink(missing_ok=True)
        return None
    with suppress(OSError):  # it only saves time
        verified.touch()
    return wheel


def _cache_wheel(cache: Path, wheel: Blob) -> None:
    """Write a wheel into the cache atomically, since other processes may read it. Raises ProvisionError."""
    temporary_file = cache / f".{wheel.name}.{secrets.token_hex(4)}"
    try:
        cache.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_atomically(cache / wheel.name, wheel.data, draft=temporary_file)
    except OSError as error:
        raise ProvisionError(f"wheels cannot be cached: {error}. Set XDG_CACHE_HOME to another directory") from error


def _read_wheel(path: Path) -> Files:
    """Return the verified files of the wheel at this path. Raises ProvisionError if it is unreadable or damaged."""
    try:
        return wheel_archive.unpack(path.read_bytes())
    except (OSError, ValueError) as error:
        raise ProvisionError(f"{path} cannot be read: {error}. Download it again") from error


def _list_wheel_names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.glob("*.whl"))


def _hash_files(files: Mapping[str, bytes]) -> str:
    """Return one SHA-256 of the paths, lengths and contents of the files, in their order."""
    digest = hashlib.sha256()
    for path, content in files.items():
        digest.update(f"{path}\n{len(content)}\n".encode() + content)
    return digest.hexdigest()


def _describe_missing_wheel(library: Library, version: str, platform: Platform, reason: str) -> str:
    """Return the message that a library is not available, with the commands to download it on another machine."""
    command = f"pip download --no-deps --only-binary=:all: --dest WHEELS {library.name}=={version}"
    problem = f"{library.name} {version} is not available for {platform}: {reason}"
    return f"{problem}. On a machine with internet access, run `{command}`, then use --wheels WHEELS here"
