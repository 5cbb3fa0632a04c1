"""Containers, ports and volumes of services, as frozen values.

The annotations are not postponed: each daemon reads containers by them when it starts, and would have to compile them.
"""

import enum
import posixpath
import re
import zlib
from collections.abc import Sequence
from dataclasses import field

from picluster.core.frozen import frozen_dataclass

IMAGES = "/var/lib/picluster/images"
"""The directory with a link from each service to its image in Podman's store. The link dangles if somebody has deleted the
image."""
VOLUME_CLIENT = "/opt/picluster/bin/python3 -m picluster.volumes.daemon.client"
"""The command that opens and closes volumes on a node."""
MOUNTS = "/var/lib/picluster/mounts"
"""The files that the inventory adds to containers, by service and by their path in the container. Only root may enter."""
LOCAL_DATA = "/var/lib/picluster-containers"
"""What containers write where their image declares a volume and the inventory has none, by service and path."""
IMAGE_FOLDERS = "_images"
"""The folder in an app's volume for the volumes that only its images declare, by container and path."""
DATABASE_FOLDERS = "_databases"
"""The folder in an app's volume for the folders around databases that are mounted as single files."""
SEEDS = "/var/lib/picluster/seeds"
WORDS_FILE = "/run/secrets/picluster-words"
"""The secret with the value of each `SECRET_WORD`."""
COMMON_DEVICES = (
    *("", "console", "disk", "full", "fuse", "kmsg", "log", "mqueue", "net", "null", "ptmx", "pts", "random", "shm"),
    *("stderr", "stdout", "tty", "urandom", "zero"),
)
"""Every node has these in /dev."""
STICKS = "/dev/serial/by-id/"
"""Each name in this folder is that of one piece of hardware."""
INITIAL_MB = 300
"""The least space that a growing volume takes from a card."""


@frozen_dataclass
class Port:
    """A port on which a service can be reached."""

    number: int
    """The port on the node."""
    inside: int
    """The port in the container. It equals `number` for a service without a container."""
    protocol: str = "tcp"
    """`tcp` or `udp`."""
    at: str = ""
    """The only IP address at which it is open; empty: all addresses of the node."""

    def collides(self, other: "Port") -> bool:
        """Tell whether one node cannot open both ports, since number and protocol are equal and their addresses overlap."""
        return str(self) == str(other) and (self.at == other.at or not self.at or not other.at)

    def __str__(self) -> str:
        return f"{self.number}{'' if self.protocol == 'tcp' else f'/{self.protocol}'}"


@frozen_dataclass
class Volume:
    """A directory with a service's data."""

    name: str
    path: str
    """The directory on the node."""
    nodes: tuple[str, ...]
    copy_s: int = 0
    """The seconds between copies to the other nodes, and so the changes that may be lost when its node dies. With 0 nothing
    is copied, and each node has its own data."""
    size_mb: int = 0
    """The space for a copied volume."""
    mirrored: bool = False
    """Every write is on the disks of both nodes before a program is told that it is done."""
    disks: tuple[tuple[str, str], ...] = ()
    """Pairs of a node and the serial number of its disk for the data. Other nodes keep the data in a file on the card."""
    was: str | None = field(default=None, compare=False)
    """The volume whose data it gets when it begins; empty: the owner wants it to begin empty."""
    grows: bool = False
    """Whether it takes space from the card as it needs it, since no size is written. Then `size_mb` is no limit."""

    @property
    def reserved_mb(self) -> int:
        """The space that the volume takes from a card when it is created."""
        return INITIAL_MB if self.grows else self.size_mb

    def disk_on(self, node: str) -> str:
        """Return the serial number of the node's disk for this volume, or "" if it has none."""
        return dict(self.disks).get(node, "")

    @property
    def is_copied(self) -> bool:
        """Whether the data is copied or mirrored to other nodes, so that it moves with its service."""
        return self.copy_s > 0 or self.mirrored


@frozen_dataclass
class Mount:
    """A path of the node that a container sees."""

    source: str
    """The path on the node."""
    target: str
    """The path in the container."""
    read_only: bool = False


@frozen_dataclass
class Layer:
    """Where a container keeps what it writes outside its mounts (`picluster.services.layers`)."""

    volume: str
    """Empty if each node has a layer of its own on its card."""
    path: str
    """Its directory on the node."""
    settings: str
    """A digest of the settings whose change replaces the layer."""


@frozen_dataclass
class Seed:
    """A folder or a file in a volume that has the owner's files until containers write there."""

    volume: str
    path: str
    """The path within the volume."""
    source: str
    """The path of the owner's files, relative to the folder of the inventory."""
    read_only: bool = False
    """Whether no container can write there."""
    archive: str = ""
    """Where the node has the files."""


@frozen_dataclass
class Tmpfs:
    """A folder of a container that is kept in memory."""

    target: str
    flags: tuple[str, ...] = ()
    """Mount options, such as `size=64m`."""


@frozen_dataclass
class UnmanagedMount:
    """A mount that Podman makes as it is written. picluster neither prepares its source, nor counts it as data."""

    source: str
    """A path of the node, a volume of Podman, or nothing."""
    target: str
    flags: tuple[str, ...] = ()
    """Mount options, such as `rshared`."""
    kind: str = ""
    """Podman's type of mount, such as `bind`. If it is empty, the source decides."""


@frozen_dataclass
class Device:
    """A device of the node, as a container sees it."""

    source: str
    target: str = ""
    permissions: str = ""


@frozen_dataclass
class PortRange:
    """Consecutive ports that Podman publishes."""

    number: int
    """The first port on the node. With 0, Podman chooses it."""
    inside: int
    """The first port in the container."""
    count: int = 1
    protocol: str = "tcp"
    at: str = ""
    """The only IP address at which they are open; empty for all addresses of the node."""

    @property
    def can_be_redirected(self) -> bool:
        """Whether calls to an old machine can be sent to these ports: fixed ones of TCP or UDP, open at all addresses."""
        return bool(self.number) and not self.at and self.protocol in ("tcp", "udp")

    @property
    def is_loopback(self) -> bool:
        return self.at.startswith("127.") or self.at == "::1"


@frozen_dataclass
class Host:
    """A name that a container can resolve."""

    name: str
    address: str


@frozen_dataclass
class Links:
    """What connects a container to those of other apps (`picluster.services.links`). No unit or version depends on it."""

    names: tuple[tuple[str, str], ...] = ()
    """The networks that it shares with other apps, with each name that it has there."""
    calls: tuple[tuple[str, int], ...] = ()
    """The hosts of other apps that its settings name, each with a port or 0."""
    old_address: str = ""
    """The address of the machine on which Docker ran it."""
    old_ports: tuple[int, ...] = ()
    """The TCP ports that it had in that machine's network, without declaring them."""


class NetworkMode(enum.Enum):
    BRIDGE = "bridge"
    """The container has a network of its own."""
    HOST = "host"
    CONTAINER = "container"
    """The container uses the network of another one."""
    NONE = "none"


@frozen_dataclass
class Network:
    """How a container is connected, and which names it knows."""

    mode: NetworkMode = NetworkMode.BRIDGE
    owner: str = ""
    """The service whose network is used in the mode `CONTAINER`."""
    podman_networks: tuple[str, ...] = ()
    """Networks that the inventory asks of Podman in place of the default one. picluster knows nothing about them."""
    address: str = ""
    """The container's fixed IPv4 address."""
    mac_address: str = ""
    hostname: str = ""
    hosts: tuple[Host, ...] = ()
    implied_hosts: tuple[Host, ...] = ()
    """More hosts, which Docker gives unasked. They do not count for a version, whose stored hash must not change."""
    is_address_implied: bool = False
    """Whether the container has a fixed address only for the sake of `implied_hosts`."""
    dns_servers: tuple[str, ...] = ()
    dns_search: tuple[str, ...] = ()
    dns_options: tuple[str, ...] = ()
    is_internal: bool = False
    """Whether the container may reach only the containers among its `hosts`."""
    unmanaged_ports: tuple[PortRange, ...] = ()
    """Ports besides those of the service, such as ports on the loopback. No check and no site uses them."""
    links: Links = Links()

    @property
    def all_hosts(self) -> tuple[Host, ...]:
        """All host names that the container gets: the declared ones, and those that Docker would add unasked."""
        return (*self.hosts, *self.implied_hosts)

    @property
    def is_default_bridge(self) -> bool:
        """Whether the container is on Podman's default bridge network."""
        return self.mode is NetworkMode.BRIDGE and not self.podman_networks


@frozen_dataclass
class Namespaces:
    """The modes of a container's namespaces, such as `host`. Empty ones have Podman's default."""

    ipc: str = ""
    uts: str = ""
    pid: str = ""
    user: str = ""
    uid_maps: tuple[str, ...] = ()

    @property
    def has_own_hostname(self) -> bool:
        """Whether the container has a private UTS namespace, and so a host name of its own."""
        return self.uts in ("", "private")


@frozen_dataclass
class Limits:
    """What all processes of a container may use together. 0 means no limit."""

    memory_mb: int = 0
    memory_and_swap_mb: int = 0
    """The limit for memory and swap together. As with Docker, 0 means twice the memory, and -1 no limit."""
    cpus: float = 0.0
    cpu_shares: int = 0
    cpu_set: str = ""
    processes: int = 0


@frozen_dataclass
class Ulimit:
    """A limit for each process (man 2 setrlimit). -1 means no limit."""

    name: str
    soft: int
    hard: int


@frozen_dataclass
class PodmanOption:
    """An option of `podman run`."""

    name: str
    """The option's long name, with the hyphens. A word that is no option is kept whole here."""
    value: str | None = None

    def __str__(self) -> str:
        return self.name if self.value is None else f"{self.name}={self.value}"


@frozen_dataclass
class Spelling:
    """How the owner's files have ordered and spelled a container's settings. It has no effect on the container.

    The digests of versions on nodes and in backups are taken of its options as words, and so depend on this.
    """

    options: tuple[str, ...] = ()
    """All its words, if an inventory has the key `options`. The other fields are for Compose files."""
    limits: tuple[tuple[str, str], ...] = ()
    """Fields of `Limits`, each with its text, such as `1g`."""
    extra_hosts: int = 0
    """How many hosts come from `extra_hosts`."""
    tmpfs_volumes: int = 0
    """How many tmpfs come from `volumes`."""
    secret_labels: tuple[int, ...] = ()
    """The positions that the last `secret_options` had among the labels and annotations."""
    bare_labels: tuple[str, ...] = ()
    """The labels and annotations that have no equals sign."""


@frozen_dataclass
class Container:
    """How Podman runs a service. `picluster.services.containers.podman_command` turns it into Podman's words."""

    image: str
    """The image with its registry, such as `docker.io/library/eclipse-mosquitto:2`."""
    command: tuple[str, ...] = ()
    """Replaces the command of the image."""
    entrypoint: tuple[str, ...] | None = None
    """Replaces the entry point of the image, also if it is empty."""
    environment: tuple[tuple[str, str], ...] = ()
    environment_files: tuple[str, ...] = ()
    """Files of the node with more variables."""
    unset_variables: tuple[str, ...] = ()
    user: str = ""
    groups: tuple[str, ...] = ()
    working_directory: str = ""
    time_zone: str = ""
    stop_signal: str = ""
    has_init: bool = False
    has_terminal: bool = False
    keeps_input_open: bool = False
    labels: tuple[tuple[str, str], ...] = ()
    annotations: tuple[tuple[str, str], ...] = ()

    mounts: tuple[Mount, ...] = ()
    layer: Layer | None = None
    """Without this, each start begins with the files of the image."""
    tmpfs: tuple[Tmpfs, ...] = ()
    unmanaged_mounts: tuple[UnmanagedMount, ...] = ()
    shares: tuple[str, ...] = ()
    """Paths of the node that must be on a mounted file system, such as a share of a NAS, before it starts."""
    image_volume_mode: str = ""
    """What Podman does with each VOLUME of the image. If it is empty, picluster gives each a folder."""
    is_read_only: bool = False
    shared_memory_mb: int | None = None
    devices: tuple[Device, ...] = ()
    """The container also gets the devices of its service, under their own names."""
    implied_devices: tuple[str, ...] = ()
    """The service's devices that only the container's mounts name. They do not count for a version a second time."""

    network: Network = Network()
    door_ports: tuple[int, ...] = ()
    """The numbers of those of its service's ports that only the reverse proxy may reach."""
    door: str = ""
    """The reverse proxy's IP address, if it has any such port."""

    is_privileged: bool = False
    added_capabilities: tuple[str, ...] = ()
    dropped_capabilities: tuple[str, ...] = ()
    security_options: tuple[str, ...] = ()
    sysctls: tuple[tuple[str, str], ...] = ()
    namespaces: Namespaces = Namespaces()
    limits: Limits = Limits()
    ulimits: tuple[Ulimit, ...] = ()
    oom_score_adjustment: int | None = None

    ready: tuple[str, ...] = ()
    """A command in the container. The start is complete when it has exited with 0."""
    oneshot: bool = False
    """Whether it prepares something and exits. The start is complete when it has exited with 0."""
    health: tuple[str, ...] = ()
    """A command in the container that its unit repeats, for the service's check."""
    podman_health: tuple[PodmanOption, ...] = ()
    """The settings of a health check that Podman runs itself."""
    like_docker: bool = False
    """Whether it gets Docker's defaults, name server and stop time, and no time limit for its start."""

    secret_options: tuple[str, ...] = ()
    """A `SECRET_WORD` for each entry point, label or annotation that has a password."""
    private_settings: tuple[str, ...] = ()
    """What has a value from `.env` or an `env_file`: keys of `picluster.core.private_values`, and paths of its `files`."""
    unknown_options: tuple[PodmanOption, ...] = ()
    """Options for which there is no field, or whose value cannot be read. Podman gets them as they are."""
    spelling: Spelling = field(default=Spelling(), compare=False, repr=False)

    @property
    def uses_host_network(self) -> bool:
        """Whether the container uses the node's network, and not one of its own."""
        return self.network.mode is NetworkMode.HOST

    @property
    def network_owner(self) -> str:
        """The service whose container's network this container shares, or "" if there is none."""
        return self.network.owner

    @property
    def has_prepared_network(self) -> bool:
        """Whether the container is on Podman's default bridge before its program starts. With a user namespace, it is
        not."""
        return self.network.is_default_bridge and not self.namespaces.user and not self.namespaces.uid_maps

    @property
    def mount_targets(self) -> frozenset[str]:
        """All paths in the container at which something is mounted."""
        mounts: tuple[Mount | Tmpfs | UnmanagedMount, ...] = (*self.mounts, *self.tmpfs, *self.unmanaged_mounts)
        return frozenset(posixpath.normpath(mount.target) for mount in mounts)

    def without_unit_settings(self) -> "Container":
        """Return only the settings that the daemons of a node act on. The others matter to its unit alone."""
        return Container(
            "",
            mounts=self.mounts,
            shares=self.shares,
            network=Network(self.network.mode, self.network.owner),
            door_ports=self.door_ports,
            door=self.door,
            ready=self.ready,
            oneshot=self.oneshot,
            health=self.health,
        )


def is_within(path: str, folder: str) -> bool:
    """Tell whether the path is the folder itself, or below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def list_mount_units(paths: Sequence[str]) -> list[str]:
    """Return the names of systemd's mount units for these paths and their parents (man 5 systemd.unit, "String escaping").

    Use them with `Wants=` only: a unit whose requirement fails does not start, and tells no reason.
    """
    units = []
    for path in paths:
        escaped = re.sub(rb"^\.|[^\w:./]", lambda match: b"\\x%02x" % match[0][0], path.strip("/").encode())
        parts = escaped.decode().split("/")
        units += [f"{'-'.join(parts[:length])}.mount" for length in range(1, len(parts) + 1)]
    return list(dict.fromkeys(units))


def derive_mirror_number(volume: str) -> int:
    """Derive the number for the DRBD device and port of a mirrored volume from its name. So it is the same on both nodes,
    whatever other volumes there are."""
    return 100 + zlib.crc32(volume.encode()) % 400


def container_unit_name(service: str) -> str:
    return f"container-{service}.service"


def service_of_unit(unit: str) -> str:
    """Return the service whose container this systemd unit runs, or "" if it runs none."""
    name = unit.removeprefix("container-").removesuffix(".service")
    return name if container_unit_name(name) == unit else ""


def disk_label(serial: str) -> str:
    """Return the label of the file system on a disk for volumes. Each volume is a subvolume with its own name."""
    return f"picluster-{serial}"


def copies_note_name(volume: str) -> str:
    """Return the name of the file in which the replicator notes how many copies of the volume there are.

    Another note, named after the volume alone, tells why services cannot use the volume on this node.
    """
    return f"{volume}.copies"


def health_file(service: str) -> str:
    """Return the path at which a container's unit notes why its `health` command fails. The file is empty while that
    passes."""
    return f"/run/picluster-health.{service}"


def image_folder(app: str, service: str, path: str) -> str:
    """Return the folder, within the app's volume, for a VOLUME of the image that the Compose file does not mount."""
    return f"{IMAGE_FOLDERS}/{service.removeprefix(f'{app}-')}{path}"


def database_folder(service: str, path: str) -> str:
    """Return the folder, within a volume, that stands for a container's folder around a database. None is within another."""
    return f"{DATABASE_FOLDERS}/{service}/{path.strip('/').replace('/', '--')}"


def mounted_file_path(service: str, path: str) -> str:
    """Return the path at which a node keeps a file that the service's container sees at `path`."""
    return f"{MOUNTS}/{service}{path}"
