"""Reads the files that services need from this machine: files beside the inventory, and secrets.

All are read before any node is contacted, so that missing files are reported before anything is changed.
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Seed
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.portable.host import WINDOWS
from picluster.core.portable.node_files import convert_text_for_linux, is_executable
from picluster.core.portable.permissions import is_private, suggest_make_private_command
from picluster.core.private_values import HIDDEN
from picluster.errors import InventoryError, Mistake, PiclusterError
from picluster.inventory.apps import apps_of
from picluster.provision.node_context import SourceFile
from picluster.provision.secrets import Secrets
from picluster.provision.steps import MAX_INLINE_BYTES
from picluster.services.containers.private_values import has_hidden_values
from picluster.services.mounted_folders.layout import find_layouts
from picluster.services.mounted_folders.system.source import SeedSource
from picluster.services.outgoing.folder_filter import find_private_files
from picluster.services.outgoing.private_files import OWN_SECRETS

Value = TypeVar("Value")

OWN_PLACES = ("/etc/picluster/", "/opt/picluster", "/var/lib/picluster/", "/etc/systemd/system/picluster")


class _UnusableFileError(PiclusterError):
    def __init__(self, problem: str, fix: str) -> None:
        super().__init__(f"{problem}. {fix}")
        self.problem = problem
        self.fix = fix


@frozen_dataclass
class ServiceFiles:
    """The contents of the services' files and secrets, by their names in the inventory."""

    files: Mapping[str, SourceFile]
    secrets: Mapping[str, bytes]


def read_service_files(
    inventory: Inventory,
    path: Path,
    secrets: Secrets,
    warn: Callable[[str], None] = lambda _text: None,
    fallback: ServiceFiles | None = None,
) -> ServiceFiles:
    """Read the files, secrets, certificates and seeds of all services from this machine.

    `path` is that of the inventory. Missing certificates are left out, and so are seeds that belong to a cluster, of which
    `warn` hears. `fallback` stands in for files and secrets that cannot be read. Raises
    InventoryError with all mistakes.
    """
    contents, mistakes = _read_with_mistakes(inventory, path, secrets, warn, fallback or ServiceFiles({}, {}))
    if mistakes:
        raise InventoryError(mistakes)
    return contents


def read_available_service_files(inventory: Inventory, path: Path, secrets: Secrets) -> ServiceFiles:
    """Like `read_service_files`, but leave out whatever cannot be read."""
    return _read_with_mistakes(inventory, path, secrets, lambda _text: None, ServiceFiles({}, {}))[0]


def _read_with_mistakes(
    inventory: Inventory, path: Path, secrets: Secrets, warn: Callable[[str], None], fallback: ServiceFiles
) -> tuple[ServiceFiles, list[Mistake]]:
    mistakes = [
        Mistake(str(path), None, f"services.{name}", problem, fix)
        for name, problem, fix in (*_find_path_conflicts(inventory.services), *_find_missing_values(inventory.services))
    ]

    def try_read(service: Service, key: str, name: str, reader: Callable[[str], Value]) -> dict[str, Value]:
        """Return `{name: reader(name)}`. If the file is unusable, record a mistake at the service's `key` and return {}."""
        try:
            return {name: reader(name)}
        except _UnusableFileError as error:
            if name not in (fallback.files if key == "files" else fallback.secrets):
                mistakes.append(Mistake(str(path), None, f"services.{service.name}.{key}", error.problem, error.fix))
            return {}

    files: dict[str, SourceFile] = {}
    secret_contents: dict[str, bytes] = {}
    for app in apps_of(inventory).values():
        files |= {
            name: _convert_for_node(text.encode(errors="surrogateescape"), 0o755 * (name in app.executables))
            for name, text in app.files.items()
        }
        secret_contents |= {
            name: convert_text_for_linux(text.encode(errors="surrogateescape"))
            if WINDOWS
            else text.encode(errors="surrogateescape")
            for name, text in app.secrets.items()
        }
    for service in inventory.services:
        for _, name in service.files:
            files |= (
                {} if name in files else try_read(service, "files", name, lambda source: _read_source(path.parent / source))
            )
        for _, name in service.secrets:
            secret_contents |= (
                {}
                if name in secret_contents
                else try_read(service, "secrets", name, lambda source: _read_secret(secrets, source))
            )
        for _, name in service.certificates:
            if (secrets.directory / name).exists():
                secret_contents |= try_read(service, "certificates", name, lambda source: _read_secret(secrets, source))
    files |= dict(_pack_seeds(inventory, path, warn))
    return ServiceFiles({**fallback.files, **files}, {**fallback.secrets, **secret_contents}), mistakes


def _pack_seeds(inventory: Inventory, path: Path, warn: Callable[[str], None]) -> Iterator[tuple[str, SourceFile]]:
    for name, source in list_seed_sources(inventory, path).items():
        try:
            yield name, SourceFile(source.pack(warn), 0o600)
        except PiclusterError as error:
            warn(f"! A mounted folder is not copied to the Pis: {error}")


def list_seed_sources(inventory: Inventory, path: Path) -> dict[str, SeedSource]:
    """Return the local files of each seed, by its `seed_name`. `path` is that of the inventory."""
    seeds = {seed_name(seed): seed for service in inventory.services for seed in service.seeds}
    private = find_private_files(path, apps_of(inventory).values()) if seeds else None
    layouts = find_layouts(inventory.services, path.parent.resolve().as_posix())
    return {
        name: SeedSource(path.parent / seed.source, read_only=seed.read_only, private=private, layout=layouts[seed])
        for name, seed in seeds.items()
    }


def seed_name(seed: Seed) -> str:
    """Return the key of the seed's archive in `ServiceFiles.files`."""
    return f"seed:{seed.volume}/{seed.path}"


def _read_source(path: Path) -> SourceFile:
    """Read a local file, and return its content and mode as a node gets them. Raises _UnusableFileError."""
    return _convert_for_node(*_read_small_file(path))


def _convert_for_node(local_content: bytes, mode: int) -> SourceFile:
    """Return the content with the line ends of Linux, and with mode 755 if it is executable here, or else 644."""
    content = convert_text_for_linux(local_content)
    return SourceFile(content, 0o755 if is_executable(content, mode) else 0o644)


def _read_secret(secrets: Secrets, name: str) -> bytes:
    """Return the named secret. Raises _UnusableFileError if it is picluster's own, unreadable, or readable by others."""
    if name in OWN_SECRETS:
        raise _UnusableFileError(f"{name} is one of picluster's own secrets", "Give the service a file of its own")
    path = secrets.directory / name
    content, _ = _read_small_file(path)
    if not is_private(path):
        raise _UnusableFileError(f"{path} is readable by other users", f"Run: {suggest_make_private_command(path)}")
    return convert_text_for_linux(content) if WINDOWS else content


def _read_small_file(path: Path) -> tuple[bytes, int]:
    """Return a file's content and mode. Raises _UnusableFileError if it is too large, unreadable or no regular file."""
    try:
        status = path.stat()
        if not stat.S_ISREG(status.st_mode):
            raise _UnusableFileError(f"{path} is not a regular file", "List each file separately")
        if status.st_size > MAX_INLINE_BYTES:
            limit = f"{MAX_INLINE_BYTES // 1024} KiB"
            raise _UnusableFileError(
                f"{path} is {status.st_size // 1024} KiB, but the limit is {limit}", "Install it from a package"
            )
        return path.read_bytes(), status.st_mode
    except OSError as error:
        raise _UnusableFileError(f"{path} cannot be read: {error.strerror}", "Create it, or specify another file") from error


def _find_missing_values(services: tuple[Service, ...]) -> Iterator[tuple[str, str, str]]:
    """Yield service name, problem and fix for each container that would get a placeholder for a value."""
    for service in services:
        if has_hidden_values(service.container):
            problem = f"one of its values is {HIDDEN}, as in the inventory of a node"
            fix = "Write the real value into the inventory. If it is there, turn on the service's Pis, or run picluster up"
            yield service.name, problem, fix


def _find_path_conflicts(services: tuple[Service, ...]) -> Iterator[tuple[str, str, str]]:
    """Yield service name, problem and fix for each file whose path on a node belongs to picluster or another service.

    Containers have their own paths, and are skipped.
    """
    owners: dict[str, tuple[str, str]] = {}
    for service in services:
        for path, source in () if service.container else (*service.files, *service.secrets):
            if path.startswith(OWN_PLACES) or path.endswith(".service.d/picluster.conf"):
                yield service.name, f"{path} belongs to picluster itself", "Choose another path"
            owner, other_source = owners.setdefault(path, (service.name, source))
            if other_source != source:
                yield (
                    service.name,
                    f"{path} is already used for a different file by the service {owner}",
                    "Choose another path for one of them",
                )
