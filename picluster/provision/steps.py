"""The steps that a node can execute: `picluster.provision.remote` runs them in order, and stops at the first failure.

Every step can be repeated without harm, so an interrupted run is simply started again.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, fields
from functools import cached_property
from typing import Any, ClassVar, cast

from picluster.core.model.inventory import MAX_INVENTORY_BYTES

MAX_INLINE_BYTES = 64 * 1024
"""The size of the largest file of a service, and of the pieces of an archive. Only the inventory may be larger."""


@dataclass(frozen=True)
class Blob:
    """Bytes that are sent beside the steps, at most once to a node, which stores them under their SHA-256."""

    data: bytes = field(repr=False)
    name: str = ""
    """The name that messages use, such as `zeroconf-0.149.17-….whl`."""

    @cached_property
    def digest(self) -> str:
        """The hexadecimal SHA-256 of the content. It is cached, since software has megabytes and every node needs it."""
        return hashlib.sha256(self.data).hexdigest()

    @property
    def size(self) -> int:
        """The length of the content in bytes."""
        return len(self.data)

    def pieces(self) -> Iterator[bytes]:
        """Yield the content in pieces for sending. A blob in memory is a single piece."""
        yield self.data


@dataclass(frozen=True)
class StoredBlob(Blob):
    """A blob that is too large to keep in memory. Its content may be fetched just before it is sent."""

    data: bytes = field(default=b"", repr=False)
    sha256: str = ""
    length: int = 0
    read: Callable[[], Iterator[bytes]] = field(default=lambda: iter(()), repr=False, compare=False)

    @cached_property
    def digest(self) -> str:
        """The hexadecimal SHA-256 of the content, which is known without reading it."""
        return self.sha256

    @property
    def size(self) -> int:
        """The length of the content in bytes, which is known without reading it."""
        return self.length

    def pieces(self) -> Iterator[bytes]:
        """Read the content piece by piece from where it is stored."""
        return self.read()


class Step:
    """One action. Its fields are sent to the node."""

    __slots__ = ()
    do: ClassVar[str]
    """The step's name in `picluster.provision.remote.apply`."""
    secret = False
    """Whether it contains secrets, which must not be shown."""

    @property
    def blobs(self) -> tuple[Blob, ...]:
        """The blobs that the node must receive before it runs this step. By default there are none."""
        return ()


@dataclass(frozen=True)
class Write(Step):
    """Write a file with content, owner and mode, atomically and synced. A replaced file is kept for `reset`."""

    do = "write"
    path: str
    content: bytes = field(repr=False)
    mode: int = 0o644
    owner: str = "root:root"
    secret: bool = False

    def __post_init__(self) -> None:
        """Raise ValueError if the content is too large to be sent within a step."""
        if len(self.content) > MAX_INVENTORY_BYTES:
            raise ValueError(f"{self.path}: {len(self.content)} bytes exceed the limit for a step")


@dataclass(frozen=True)
class Remove(Step):
    """Remove a file; it is kept for `reset`."""

    do = "remove"
    path: str


@dataclass(frozen=True)
class Restore(Step):
    """Restore the file that picluster replaced first, or remove it if there was none."""

    do = "restore"
    path: str


@dataclass(frozen=True)
class MakeDirectory(Step):
    """Create a directory, or correct its mode and owner."""

    do = "directory"
    path: str
    mode: int = 0o755
    owner: str = "root:root"
    as_it_is: bool = False
    """Whether an existing one keeps its mode and owner."""


@dataclass(frozen=True)
class MakeLink(Step):
    """Create a symbolic link, or replace it atomically."""

    do = "link"
    path: str
    target: str


@dataclass(frozen=True)
class InstallPackages(Step):
    """Install the distribution's packages. Waits for dpkg's lock and reports it; completes an interrupted dpkg."""

    do = "packages"
    names: tuple[str, ...]
    wished: tuple[str, ...] = ()
    """Packages that are skipped, and remembered, if they do not exist."""


@dataclass(frozen=True)
class ChangeUnit(Step):
    """Enable, disable, start, restart, reload or stop a systemd unit."""

    do = "unit"
    name: str
    enabled: bool | None = None
    """Whether the unit starts at boot. None leaves that as it is."""
    state: str = ""
    """The wanted state: `started`, `restarted`, `reloaded` or `stopped`. An empty string leaves the unit as it is."""


@dataclass(frozen=True)
class RefreshUnit(Step):
    """Have systemd read the files of a unit that the executor starts and stops. If the unit runs, it is `restarted`,
    `reloaded` or `stopped`. Fails if there is no such unit."""

    do = "refresh_unit"
    name: str
    state: str = ""


@dataclass(frozen=True)
class SetSysctl(Step):
    """A setting of the running kernel; the file that keeps it after a reboot is a `Write`."""

    do = "sysctl"
    name: str
    value: str


@dataclass(frozen=True)
class SetHostName(Step):
    """Sets /etc/hostname, the line of 127.0.1.1 in /etc/hosts and the running kernel's name together: if they differ, every
    sudo waits for a name server."""

    do = "host_name"
    name: str


@dataclass(frozen=True)
class MakeEnvironment(Step):
    """A virtual environment without pip, with these wheels unpacked into it. It is built in a temporary directory and then
    renamed."""

    do = "environment"
    path: str
    wheels: tuple[Blob, ...]
    program: str
    """The console script that must succeed in it (`NAME --version`) before it is used."""

    @property
    def blobs(self) -> tuple[Blob, ...]:
        """The wheels, which the node must receive before it runs this step."""
        return self.wheels


@dataclass(frozen=True)
class LoadImage(Step):
    """Give Podman a container image. `service` is the one that uses it, which makes it stay
    (`picluster.provision.remote.steps.images`)."""

    do = "image"
    service: str
    reference: str
    number: str
    """The image's ID, which is the hexadecimal SHA-256 of its configuration."""
    manifest: bytes = field(repr=False)
    parts: tuple[Blob, ...]

    @property
    def blobs(self) -> tuple[Blob, ...]:
        """The image's configuration and layers, which the node must receive before it runs this step."""
        return self.parts


@dataclass(frozen=True)
class RemoveImages(Step):
    """Remove images that picluster brought and no service uses any more."""

    do = "remove_images"
    service: str = ""
    """A service that left the inventory; empty: none."""


@dataclass(frozen=True)
class DeleteStores(Step):
    """Delete all that is in these stores of `picluster.core.node_stores`."""

    do = "delete_stores"
    patterns: tuple[str, ...]


@dataclass(frozen=True)
class DiscardDamage(Step):
    """Remove the images and records that the node has reported as damaged (`picluster.provision.remote.card.repair`)."""

    do = "discard_damage"
    services: tuple[str, ...] = ()
    """The services whose damaged images may go, since later steps replace them or nothing needs them. All others stay."""


@dataclass(frozen=True)
class FormatDisk(Step):
    """Make the file system for volumes on a disk, unless it is there. The node refuses if the disk is in use, or if its
    content is not the one that the user has seen."""

    do = "format_disk"
    serial: str
    content: str


@dataclass(frozen=True)
class Run(Step):
    """Run a command without a shell. Repeating the command must do no harm."""

    do = "run"
    words: tuple[str, ...]

    def __init__(self, *command: str) -> None:
        """Store the program and its arguments."""
        object.__setattr__(self, "words", command)


@dataclass(frozen=True)
class Stamp(Step):
    """Record that an effect took place, such as a reload: the last step of a change that requires one."""

    do = "stamp"
    name: str
    value: str


def encode_step(step: Step) -> dict[str, object]:
    """Return the step as a JSON object for the node."""
    values = {member.name: getattr(step, member.name) for member in fields(cast("Any", step)) if member.name != "secret"}
    return {"do": step.do, **{name: _encode_field(value) for name, value in values.items()}}


def _encode_field(value: object) -> object:
    """Convert a step's field for JSON: bytes become base64, a blob its digest and name, and a sequence a list."""
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, Blob):
        return {"digest": value.digest, "name": value.name}
    return [_encode_field(item) for item in value] if isinstance(value, tuple | list) else value
