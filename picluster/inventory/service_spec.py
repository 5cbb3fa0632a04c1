"""What a section `[services.NAME]` says, as a typed value.

The inventory's reader makes one from a section, and the translator from a service of a Compose file.
`picluster.services.inventory` checks it, and makes a `Service` of it by looking up its address and its volumes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field, fields, replace
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Container, Port, Seed
from picluster.core.model.services import STOP_S, WATCH_S, Check, RunMode
from picluster.inventory.value_reader import Table

START_S = 60


@frozen_dataclass
class PlainKey:
    """A key that is one field of `ServiceSpec`. Declaring it there makes it valid, and has it read and sent to the nodes."""

    name: str
    read: Callable[[Table, Any], object]
    """Gets a section that has the key, and the value without it."""
    is_for_apps: bool
    """Whether `[apps.NAME]` has it too, for all of the app's services."""


def _number(name: str, default: int | None, low: int, high: int, *, is_for_apps: bool = False) -> Any:
    key = PlainKey(name, lambda section, usual: section.read_integer(name, low, high, usual or low), is_for_apps)
    return field(default=default, metadata={"key": key})


def _flag(name: str, *, default: bool | None, is_for_apps: bool = False) -> Any:
    key = PlainKey(name, lambda section, usual: section.read_flag(name, default=bool(usual)), is_for_apps)
    return field(default=default, metadata={"key": key})


@frozen_dataclass
class MountSpec:
    """A folder or file that a service uses."""

    volume: str
    """The name of the volume with the folder or file; empty for a path of the node."""
    path: str
    """The path within the volume, or on the node."""
    target: str = ""
    """The path in the container; empty if that is the same as on the node."""
    read_only: bool = False

    def __str__(self) -> str:
        """Return the mount as the key `volumes` has it."""
        source = "/".join(part for part in (self.volume, self.path) if part)
        return f"{source}:{self.target}:{'ro' if self.read_only else ''}".rstrip(":")

    def moved_to(self, volume: str, folder: str) -> MountSpec:
        """Return the mount after its whole volume has become this folder of another volume."""
        return replace(self, volume=volume, path="/".join(part for part in (folder, self.path) if part))


@frozen_dataclass
class ServiceSpec:
    """The keys of one service, before they are checked. A field means the same as the field of that name in `Service`."""

    name: str
    unit: str = ""
    run: RunMode = RunMode.ONCE
    address: str | None = None
    container: Container | None = None
    """The container, whose image may lack the registry. Its `mounts` and `door_ports` are empty, since they follow from the
    fields of this class."""
    ports: tuple[Port, ...] = ()
    has_ports_at_address: bool = False
    """Whether the ports are open at the floating address alone."""
    door_ports: tuple[int, ...] = ()
    """Ports in the container that only the reverse proxy may reach."""
    mounts: tuple[MountSpec, ...] = ()
    layer: MountSpec | None = None
    """The directory for the container's layer."""
    seeds: tuple[Seed, ...] = ()
    packages: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    files: tuple[tuple[str, str], ...] = ()
    node_files: tuple[tuple[str, str], ...] = ()
    """Files that go to the node itself, also if the service is a container."""
    secrets: tuple[tuple[str, str], ...] = ()
    after: tuple[str, ...] = ()
    check: Check | None = None
    """If the container has a `health` command, the check has only the times for it, and no target."""
    memory_mb: int = _number("memory_mb", 0, 0, 1 << 20)
    start_s: int = _number("start_s", START_S, 1, 3_600)
    stop_s: int = _number("stop_s", STOP_S, 1, 600)
    watch_s: int = _number("watch_s", WATCH_S, 0, 3_600)
    dump: str = ""
    app: str = ""
    restart: str = ""
    essential: bool | None = _flag("essential", default=None)
    is_rehearsed: bool | None = _flag("rehearse", default=None)
    is_held: bool = _flag("held", default=False)
    priority: int | None = _number("priority", None, 0, 100, is_for_apps=True)
    local_domain: str | None = None
    dhcp_range: str | None = None

    @property
    def has_restart_policy(self) -> bool:
        """Whether `restart` decides what follows the end of its container. Otherwise systemd does."""
        return bool(self.app and self.container and not self.container.oneshot and self.run is RunMode.ONCE)


PLAIN_KEYS: dict[str, PlainKey] = {one.name: one.metadata["key"] for one in fields(ServiceSpec) if one.metadata}
"""The keys by the names of their fields."""
APP_KEYS = {name: key for name, key in PLAIN_KEYS.items() if key.is_for_apps}


def read_plain_keys(section: Table, base: ServiceSpec, keys: dict[str, PlainKey]) -> dict[str, Any]:
    """Return the values that the section gives to these keys, by field."""
    return {name: key.read(section, getattr(base, name)) for name, key in keys.items() if key.name in section}
