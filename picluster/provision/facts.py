"""The facts that are asked of a node, and its answer: one question and one answer for all resources."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field, fields
from itertools import chain
from operator import attrgetter

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class FactsQuery:
    """Everything to ask a node, beyond the facts that it always reports."""

    files: tuple[str, ...] = ()
    """Absolute paths; the answer contains small text files."""
    secrets: tuple[str, ...] = ()
    """Absolute paths; the answer contains only digests."""
    folders: tuple[str, ...] = ()
    """Absolute paths; the answer contains owner and mode, among its files. Nothing is read."""
    devices: tuple[str, ...] = ()
    """Paths below /dev; the answer names those that exist."""
    sizes: tuple[str, ...] = ()
    """Files that may be large; the answer contains their sizes."""
    space: tuple[str, ...] = ()
    """Folders, which need not exist yet; the answer contains the free space for each."""
    packages: tuple[str, ...] = ()
    units: tuple[str, ...] = ()
    sysctls: tuple[str, ...] = ()
    """Names with dots: `net.ipv4.ip_forward`."""
    stamps: tuple[str, ...] = ()
    blobs: tuple[str, ...] = ()
    """SHA-256 digests of blobs that the node may have already."""
    links: tuple[str, ...] = ()
    """Symbolic links; the answer contains their targets."""
    groups: tuple[str, ...] = ()
    """Users whose groups are reported."""
    modules: tuple[str, ...] = ()
    """Modules of the kernel; the answer names those that it lacks."""
    disks: tuple[str, ...] = ()
    """Serial numbers; the answer has all disks, and the content of these."""
    environments: tuple[str, ...] = ()
    """Virtual environments of which is asked whether they are damaged."""
    ports: tuple[str, ...] = ()
    """Numbers of TCP ports, or `all`; the answer has the programs that listen there."""
    active_units: tuple[str, ...] = ()
    """Units that the answer leaves out if they are inactive, and for which it has no `enabled`. systemd tells that much
    without loading them, which is far quicker."""


@frozen_dataclass
class FileFact:
    """An existing file."""

    digest: str
    """SHA-256 of its content, hexadecimal; empty if it is not a regular file."""
    mode: int
    owner: str
    """`user:group`, by name."""
    content: bytes | None = field(default=None, repr=False)
    """None if it was not requested, or is too long."""


@frozen_dataclass
class UnitFact:
    """A systemd unit."""

    load: str
    """`loaded`, `not-found`, `masked` …"""
    enabled: str
    """`enabled`, `disabled`, `static`, `masked` …; empty where systemd reports none."""
    active: str
    """`active`, `inactive`, `failed`, `activating` …"""


@frozen_dataclass
class InterfaceFact:
    name: str
    mac: str
    addresses: tuple[str, ...]
    """The IP addresses with their prefix length, such as `192.168.1.21/24`."""
    wireless: bool
    up: bool


@frozen_dataclass
class DiskFact:
    """A disk with a serial number."""

    serial: str
    about: str
    """The disk's model and size, such as `Samsung PSSD T7, 1.0 TB`."""
    ready: bool = False
    """Whether picluster made its file system."""
    content: str = ""
    """A description of what is on the disk, for users. It is empty for an empty disk."""
    refusal: str = ""
    """Why it must not be formatted, such as `mounted at /mnt`; empty if it may be."""


@frozen_dataclass
class ListenerFact:
    """A program that listens at a TCP port."""

    address: str
    port: str
    program: str
    unit: str = ""
    container: str = ""
    """The name of Docker's container that gets the connections."""


@frozen_dataclass
class AgentFact:
    """The status of the agent that runs on the node."""

    version: str
    node: str
    cluster: str
    epoch: int
    configuration: str
    """SHA-256 of the files that the agent has read; empty where it does not report one."""
    holds: tuple[str, ...] = ()
    """The floating addresses that it holds."""
    voters: tuple[str, ...] = ()
    tie_breaker: bool = False
    """Whether the gateway breaks ties."""
    refusal: str = ""
    """Why it has refused its last reload; empty if it has not."""


@frozen_dataclass
class Facts:
    """The state of a node when it answered."""

    host_name: str = ""
    system: str = ""
    """ID in /etc/os-release: `debian`, `raspbian`, `ubuntu`."""
    release: str = ""
    """The release's code name: `bookworm`."""
    architecture: str = ""
    """The distribution's name of it: `arm64`, `armhf`, `amd64`."""
    python: str = ""
    """The version of the node's Python, such as `3.11.2`."""
    libc: str = ""
    """glibc's version, `2.36`, which decides which wheels fit."""
    model: str = ""
    serial: str = ""
    machine_id: str = ""
    boot_id: str = ""
    uptime_s: float = 0.0
    clock_s: float = 0.0
    """Seconds since 1970, by the node's clock."""
    memory_bytes: int = 0
    free_bytes: int = 0
    """The bytes of the root file system that ordinary users can still use."""
    used_bytes: int = 0
    read_only: bool = False
    """Whether the root file system is read-only."""
    command_line: str = ""
    """The running kernel's command line."""
    time_zone: str = ""
    locale: str = ""
    synchronised: bool = False
    """Whether systemd reports a synchronised clock."""
    cloud_init: str = ""
    """`running`, `done`, `disabled` …; empty without cloud-init."""
    package_lock: str = ""
    """The program that holds dpkg's lock; empty if there is none."""
    packages_broken: bool = False
    """Whether dpkg was interrupted."""
    reboot_required: bool = False
    watchdog: str = ""
    """Only on kernels that do not report the watchdog's state: `active` if a program has the device open, else `inactive`.
    It is empty if that is unknown."""
    interfaces: tuple[InterfaceFact, ...] = ()
    agent: AgentFact | None = None
    software: str = ""
    """The version of picluster that is installed for the agent, running or not: `1.2.0+src0a1b2c3d4e5f`."""
    files: dict[str, FileFact] = field(default_factory=dict)
    damaged: frozenset[str] = frozenset()
    """The files, environments and links to images whose content the card has lost or spoiled."""
    devices: frozenset[str] = frozenset()
    sizes: dict[str, int] = field(default_factory=dict)
    """Bytes of existing files, by path."""
    space: dict[str, int] = field(default_factory=dict)
    """Free bytes, by folder."""
    packages: dict[str, str] = field(default_factory=dict)
    """Versions of installed packages, by name."""
    units: dict[str, UnitFact] = field(default_factory=dict)
    sysctls: dict[str, str] = field(default_factory=dict)
    stamps: dict[str, str] = field(default_factory=dict)
    blobs: frozenset[str] = frozenset()
    build_contexts: frozenset[str] = frozenset()
    """The names of the folders with source in the build cache."""
    links: dict[str, str] = field(default_factory=dict)
    groups: dict[str, tuple[str, ...]] = field(default_factory=dict)
    missing_modules: tuple[str, ...] = ()
    """Modules that the running kernel neither has built in nor can load."""
    disks: tuple[DiskFact, ...] = ()
    listeners: tuple[ListenerFact, ...] = ()
    software_python: str = ""
    """The version of Python for which `software` was installed, such as `3.11`."""

    @property
    def python_change(self) -> str:
        """A sentence if a system upgrade has replaced the Python of the installed software; otherwise empty."""
        present = ".".join(self.python.split(".")[:2])
        has_changed = self.software_python not in ("", present) and present
        return f"Python has changed from {self.software_python} to {present}" if has_changed else ""


def merge_queries(questions: Iterable[FactsQuery]) -> FactsQuery:
    """Combine queries for facts into one that has each entry once, in the order of first mention. A file whose content is
    requested is not also requested as a digest."""
    queries = list(questions)
    entries_by_field = {
        member.name: dict.fromkeys(chain.from_iterable(map(attrgetter(member.name), queries)))
        for member in fields(FactsQuery)
    }
    for path in entries_by_field["files"]:
        entries_by_field["secrets"].pop(path, None)
    return FactsQuery(**{name: tuple(entries) for name, entries in entries_by_field.items()})


def is_query_covering(sent_query: FactsQuery, needed_query: FactsQuery) -> bool:
    """Return whether the first query asks for every fact that the second needs. A request for a file's content includes its
    digest."""
    paths_with_digest = {*sent_query.files, *sent_query.secrets}
    other_fields = [member.name for member in fields(FactsQuery) if member.name not in {"files", "secrets"}]
    return (
        set(needed_query.files) <= set(sent_query.files)
        and set(needed_query.secrets) <= paths_with_digest
        and all(set(getattr(needed_query, name)) <= set(getattr(sent_query, name)) for name in other_fields)
    )
