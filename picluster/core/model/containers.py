"""Containers, ports and volumes of services, as frozen values."""

from __future__ import annotations

import re
import zlib
from collections.abc import Sequence
from dataclasses import dataclass, field

IMAGES = "/var/lib/picluster/images"
"""For each service a link to its image in Podman's store; it leads nowhere if somebody has deleted the image."""
VOLUME_CLIENT = "/opt/picluster/bin/python3 -m picluster.volumes.daemon.client"
"""On nodes it opens and closes volumes."""
MOUNTS = "/var/lib/picluster/mounts"
"""The files that the inventory adds to containers, by service and by their path in the container. Only root may enter."""
LOCAL_DATA = "/var/lib/picluster-containers"
"""What containers write where their image declares a volume and the inventory names none, by service and path."""
IMAGE_FOLDERS = "_images"
"""In the volume of an app, the same by container and path."""
SEEDS = "/var/lib/picluster/seeds"
READ_ONLY_SEED = "picluster.read-only"
"""A header of the archive of a `Seed`."""
INITIAL_MB = 300
"""The least space that a growing volume takes from a card."""


@dataclass(frozen=True, slots=True)
class Port:
    """A port on which a service can be reached."""

    number: int
    """On the node."""
    inside: int
    """In the container; elsewhere the same."""
    protocol: str = "tcp"
    """`tcp` or `udp`."""
    at: str = ""
    """The only IP address at which it is open; empty: all addresses of the node."""

    def collides(self, other: Port) -> bool:
        """Whether one node cannot open both."""
        return str(self) == str(other) and (self.at == other.at or not self.at or not other.at)

    def __str__(self) -> str:
        return f"{self.number}{'' if self.protocol == 'tcp' else f'/{self.protocol}'}"


@dataclass(frozen=True, slots=True)
class Volume:
    """A directory with a service's data."""

    name: str
    path: str
    """On the node."""
    nodes: tuple[str, ...]
    copy_s: int = 0
    """The changes of how many seconds may be lost when its node dies: so often the other nodes get them. 0: nothing is
    copied, and each node has its own data."""
    size_mb: int = 0
    """The space for a copied volume."""
    mirrored: bool = False
    """Every write is on the disks of both nodes before a program is told that it is done."""
    disks: tuple[tuple[str, str], ...] = ()
    """For some nodes the serial number of the disk that has the data; on the others it is in a file on the card."""
    was: str | None = field(default=None, compare=False)
    """The volume whose data it gets when it begins; empty: the owner wants it to begin empty."""
    grows: bool = False
    """Whether it takes space from the card as it needs it, since no size is written. Then only nodes with 0.5.0 or earlier
    use `size_mb`."""

    @property
    def reserved_mb(self) -> int:
        """The space that it takes from a card when it is created."""
        return INITIAL_MB if self.grows else self.size_mb

    def disk_on(self, node: str) -> str:
        """The serial number of the disk; empty where the node has none for this volume."""
        return dict(self.disks).get(node, "")

    @property
    def is_copied(self) -> bool:
        """Whether the data moves with its service."""
        return self.copy_s > 0 or self.mirrored


@dataclass(frozen=True, slots=True)
class Mount:
    """A path of the node that a container sees."""

    source: str
    """On the node."""
    target: str
    """In the container."""
    read_only: bool = False


@dataclass(frozen=True, slots=True)
class Seed:
    """A folder or a file in a volume that has the owner's files until containers write there."""

    volume: str
    path: str
    """Within the volume."""
    source: str
    """From the folder of the inventory."""
    read_only: bool = False
    """Whether no container can write there."""
    archive: str = ""
    """Where the node has the files."""


@dataclass(frozen=True, slots=True)
class Container:
    """How Podman runs a service."""

    image: str
    """With its registry: `docker.io/library/eclipse-mosquitto:2`."""
    command: tuple[str, ...] = ()
    """Replaces the command of the image."""
    host_network: bool = False
    """Whether it uses the node's network, and not one of its own."""
    environment: tuple[tuple[str, str], ...] = ()
    mounts: tuple[Mount, ...] = ()
    options: tuple[str, ...] = ()
    """More options for `podman run`."""
    ready: tuple[str, ...] = ()
    """A command in the container. The start is complete when it has exited with 0."""
    oneshot: bool = False
    """Whether it prepares something and exits. The start is complete when it has exited with 0."""
    health: tuple[str, ...] = ()
    """A command in the container that its unit repeats, for the service's check."""
    network_of: str = ""
    """The service whose container's network it uses."""
    shares: tuple[str, ...] = ()
    """Paths of the node that must be on a mounted file system, such as a share of a NAS, before it starts."""
    door_ports: tuple[int, ...] = ()
    """The numbers of those of its service's ports that only the front door may reach."""
    door: str = ""
    """The front door's IP address, if it has any such port."""


def is_within(path: str, folder: str) -> bool:
    """Whether the path is that folder, or below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def mount_units(paths: Sequence[str]) -> list[str]:
    """Of all folders at which these may be mounted (man 5 systemd.unit, "String escaping"). They are only wanted: a unit
    whose requirement fails does not start, and tells no reason."""
    units = []
    for path in paths:
        escaped = re.sub(rb"^\.|[^\w:./]", lambda found: b"\\x%02x" % found[0][0], path.strip("/").encode())
        parts = escaped.decode().split("/")
        units += [f"{'-'.join(parts[:length])}.mount" for length in range(1, len(parts) + 1)]
    return list(dict.fromkeys(units))


def mirror_number(volume: str) -> int:
    """Of the device and the port of a mirrored volume: the same on both nodes, whatever other volumes there are."""
    return 100 + zlib.crc32(volume.encode()) % 400


def unit_of(service: str) -> str:
    """The unit that runs the container of this service."""
    return f"container-{service}.service"


def service_of(unit: str) -> str:
    """The service whose container this unit runs; empty where it runs none."""
    name = unit.removeprefix("container-").removesuffix(".service")
    return name if unit_of(name) == unit else ""


def disk_label(serial: str) -> str:
    """The label of the file system on a disk for volumes. Each volume is a subvolume with its own name."""
    return f"picluster-{serial}"


def copies_note(volume: str) -> str:
    """The name of the replicator's note how many copies there are. One with the name of the volume tells why services cannot
    use it here."""
    return f"{volume}.copies"


def health_file(service: str) -> str:
    """Where the unit of a container notes why its `health` command fails; it is empty while that passes."""
    return f"/run/picluster-health.{service}"


def image_folder(app: str, service: str, path: str) -> str:
    """Within the app's volume, the folder for a VOLUME of the image that the Compose file does not mount."""
    return f"{IMAGE_FOLDERS}/{service.removeprefix(f'{app}-')}{path}"


def place_of(service: str, path: str) -> str:
    """Where a node keeps a file that the service's container sees at `path`."""
    return f"{MOUNTS}/{service}{path}"
