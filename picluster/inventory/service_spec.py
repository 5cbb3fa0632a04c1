"""What a section `[services.NAME]` says, as a typed value.

The inventory's reader makes one from a section, and the translator from a service of a Compose file.
`picluster.services.inventory` checks it, and makes a `Service` of it by looking up its address and its volumes.
"""

from __future__ import annotations

from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Container, Port, Seed
from picluster.core.model.services import STOP_S, Check, RunMode

START_S = 60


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
    memory_mb: int = 0
    start_s: int = START_S
    stop_s: int = STOP_S
    watch_s: int = 15
    dump: str = ""
    app: str = ""
    restart: str = ""
    essential: bool | None = None
    is_rehearsed: bool | None = None
    is_held: bool = False
    priority: int | None = None
    local_domain: str | None = None
    dhcp_range: str | None = None

    @property
    def has_restart_policy(self) -> bool:
        """Whether `restart` decides what follows the end of its container. Otherwise systemd does."""
        return bool(self.app and self.container and not self.container.oneshot and self.run is RunMode.ONCE)
