"""Reads the files that services need from this machine: files beside the inventory, and secrets.

All are read before any node is contacted, so that missing files are reported before anything is changed.
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from picluster.core.model.containers import Seed
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.portable.host import WINDOWS
from picluster.core.portable.node_files import for_linux, is_executable
from picluster.core.portable.permissions import how_to_close, is_private
from picluster.errors import InventoryError, Mistake, PiclusterError
from picluster.inventory.apps import apps_of
from picluster.provision.node_context import Source
from picluster.provision.secrets import Secrets
from picluster.provision.steps import SMALL_BYTES
from picluster.services.install.seed_archives import seed_archive

Value = TypeVar("Value")

OWN_SECRETS = frozenset(
    {
        *("cluster.key", "controller", "controller.pub", "hosts", "known_hosts", "lock", "history.jsonl", "volumes.pem"),
        *("backup", "authority", "sites", "registries", "notify.json", "had-data"),
    }
)
"""picluster's own secrets, which no service may get: each helps to control the cluster."""
OWN_PLACES = ("/etc/picluster/", "/opt/picluster", "/var/lib/picluster/", "/etc/systemd/system/picluster")


class _UnusableFileError(PiclusterError):
    def __init__(self, problem: str, fix: str) -> None:
        super().__init__(f"{problem}. {fix}")
        self.problem = problem
        self.fix = fix


@dataclass(frozen=True, slots=True)
class ServiceFiles:
    """The contents, by their names in the inventory."""

    files: Mapping[str, Source]
    secrets: Mapping[str, bytes]


def read_service_files(
    inventory: Inventory, path: Path, secrets: Secrets, warn: Callable[[str], None] = lambda _text: None
) -> ServiceFiles:
    """`path` is the inventory's. Raises InventoryError with all mistakes."""
    mistakes = [
        Mistake(str(path), None, f"services.{name}", wrong, fix) for name, wrong, fix in _conflicts(inventory.services)
    ]

    def read(service: Service, key: str, name: str, reader: Callable[[str], Value]) -> dict[str, Value]:
        try:
            return {name: reader(name)}
        except _UnusableFileError as error:
            mistakes.append(Mistake(str(path), None, f"services.{service.name}.{key}", error.problem, error.fix))
            return {}

    files: dict[str, Source] = {}
    private: dict[str, bytes] = {}
    for app in apps_of(inventory).values():
        files |= {
            name: _source(text.encode(errors="surrogateescape"), 0o755 * (name in app.executables))
            for name, text in app.files.items()
        }
        private |= {
            name: for_linux(text.encode(errors="surrogateescape")) if WINDOWS else text.encode(errors="surrogateescape")
            for name, text in app.secrets.items()
        }
    for service in inventory.services:
        for _, name in service.files:
            files |= {} if name in files else read(service, "files", name, lambda source: _file(path.parent / source))
        for _, name in service.secrets:
            private |= {} if name in private else read(service, "secrets", name, lambda source: _secret(secrets, source))
        for _, name in service.certificates:
            if (secrets.directory / name).exists():
                private |= read(service, "certificates", name, lambda source: _secret(secrets, source))
    if mistakes:
        raise InventoryError(mistakes)
    return ServiceFiles(files | dict(_seeds(inventory, path.parent, warn)), private)


def _seeds(inventory: Inventory, folder: Path, warn: Callable[[str], None]) -> Iterator[tuple[str, Source]]:
    for name, seed in {seed_name(seed): seed for service in inventory.services for seed in service.seeds}.items():
        try:
            yield name, Source(seed_archive(folder / seed.source, read_only=seed.read_only), 0o600)
        except PiclusterError as error:
            if seed.read_only or (folder / seed.source).is_file():  # otherwise it is a folder of data
                warn(f"! {seed.source} is not brought to the Pis, since {error}. Use picluster services copy for it")


def seed_name(seed: Seed) -> str:
    """Among `ServiceFiles.files`."""
    return f"seed:{seed.volume}/{seed.path}"


def _file(path: Path) -> Source:
    return _source(*_read(path))


def _source(written: bytes, mode: int) -> Source:
    """The content with the line ends of Linux; it stays executable if it is here."""
    content = for_linux(written)
    return Source(content, 0o755 if is_executable(content, mode) else 0o644)


def _secret(secrets: Secrets, name: str) -> bytes:
    if name in OWN_SECRETS:
        raise _UnusableFileError(f"{name} is a secret of picluster itself", "Give the service a file of its own")
    path = secrets.directory / name
    content, _ = _read(path)
    if not is_private(path):
        raise _UnusableFileError(f"others may read {path}", f"Run: {how_to_close(path)}")
    return for_linux(content) if WINDOWS else content


def _read(path: Path) -> tuple[bytes, int]:
    """The content and the mode. Raises _UnusableFileError."""
    try:
        status = path.stat()
        if not stat.S_ISREG(status.st_mode):
            raise _UnusableFileError(f"{path} is not a regular file", "Name each file separately")
        if status.st_size > SMALL_BYTES:
            limit = f"at most {SMALL_BYTES // 1024} KiB"
            raise _UnusableFileError(
                f"{path} has {status.st_size // 1024} KiB, and may have {limit}", "Install it by a package"
            )
        return path.read_bytes(), status.st_mode
    except OSError as error:
        raise _UnusableFileError(f"{path} cannot be read: {error.strerror}", "Create it, or name another file") from error


def _conflicts(services: tuple[Service, ...]) -> Iterator[tuple[str, str, str]]:
    """Paths on a node that conflict: the service's name, the problem, and the fix. Containers have their own paths."""
    owners: dict[str, tuple[str, str]] = {}
    for service in services:
        for path, source in () if service.container else (*service.files, *service.secrets):
            if path.startswith(OWN_PLACES) or path.endswith(".service.d/picluster.conf"):
                yield service.name, f"{path} belongs to picluster itself", "Choose another path"
            owner, other = owners.setdefault(path, (service.name, source))
            if other != source:
                yield service.name, f"{path} is another file of the service {owner}", "Choose another path for one of them"
