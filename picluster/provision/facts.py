"""The facts that are asked of a node, and its answer: one question and one answer for all resources.

The answer is JSON from a machine that may be old, broken or hostile: a missing value is the empty one of its type, and a
value of the wrong type is an error that names it.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields

from picluster.errors import ProvisionError


@dataclass(frozen=True, slots=True)
class Question:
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
    ports: tuple[str, ...] = ()
    """Numbers of TCP ports, or `all`; the answer has the programs that listen there."""


@dataclass(frozen=True, slots=True)
class FileFact:
    """An existing file."""

    digest: str
    """SHA-256 of its content, hexadecimal; empty if it is not a regular file."""
    mode: int
    owner: str
    """`user:group`, by name."""
    content: bytes | None = field(default=None, repr=False)
    """None if it was not requested, or is too long."""


@dataclass(frozen=True, slots=True)
class UnitFact:
    """A systemd unit."""

    load: str
    """`loaded`, `not-found`, `masked` …"""
    enabled: str
    """`enabled`, `disabled`, `static`, `masked` …; empty where systemd reports none."""
    active: str
    """`active`, `inactive`, `failed`, `activating` …"""


@dataclass(frozen=True, slots=True)
class InterfaceFact:
    name: str
    mac: str
    addresses: tuple[str, ...]
    """With prefix length: `192.168.1.21/24`."""
    wireless: bool
    up: bool


@dataclass(frozen=True, slots=True)
class DiskFact:
    """A disk with a serial number."""

    serial: str
    about: str
    """Its model and size: `Samsung PSSD T7, 1.0 TB`."""
    ready: bool = False
    """Whether picluster made its file system."""
    content: str = ""
    """What is on it, for users; empty: nothing."""
    refusal: str = ""
    """Why it must not be formatted, such as `mounted at /mnt`; empty if it may be."""


@dataclass(frozen=True, slots=True)
class ListenerFact:
    """A program that listens at a TCP port."""

    address: str
    port: str
    program: str
    unit: str = ""
    container: str = ""
    """The name of Docker's container that gets the connections."""


@dataclass(frozen=True, slots=True)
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


@dataclass(frozen=True, slots=True)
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
    """`3.11.2`."""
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
    """On the root file system, available without root."""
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
    interfaces: tuple[InterfaceFact, ...] = ()
    agent: AgentFact | None = None
    software: str = ""
    """The version of picluster that is installed for the agent, running or not: `0.2.0+src0a1b2c3d4e5f`."""
    files: dict[str, FileFact] = field(default_factory=dict)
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
    links: dict[str, str] = field(default_factory=dict)
    groups: dict[str, tuple[str, ...]] = field(default_factory=dict)
    missing_modules: tuple[str, ...] = ()
    """Modules that the running kernel neither has built in nor can load."""
    disks: tuple[DiskFact, ...] = ()
    listeners: tuple[ListenerFact, ...] = ()


def missing(facts: Facts, digests: Sequence[str]) -> tuple[str, ...]:
    """The blobs that the node does not have."""
    return tuple(digest for digest in digests if digest not in facts.blobs)


def merged(questions: Iterable[Question]) -> Question:
    """One question that covers all of them, each item once, in the order of first mention. A file that is requested with its
    content is not requested without it."""
    asked: dict[str, dict[str, None]] = {member.name: {} for member in fields(Question)}
    for question in questions:
        for name, known in asked.items():
            known.update(dict.fromkeys(getattr(question, name)))
    for path in asked["files"]:
        asked["secrets"].pop(path, None)
    return Question(**{name: tuple(known) for name, known in asked.items()})


def covers(asked: Question, wanted: Question) -> bool:
    """Whether the first question includes the second. A file with its content includes its digest."""
    seen = {*asked.files, *asked.secrets}
    others = [member.name for member in fields(Question) if member.name not in {"files", "secrets"}]
    return (
        set(wanted.files) <= set(asked.files)
        and set(wanted.secrets) <= seen
        and all(set(getattr(wanted, name)) <= set(getattr(asked, name)) for name in others)
    )


def read_facts(answer: Mapping[str, object]) -> Facts:
    """Facts from the JSON of the node's program: the same names, files' content in base64, blobs as a list, interfaces and
    agent as objects. A missing value, or null, is the empty one of its type. Raises ProvisionError with the name of a value
    of the wrong type. Unknown names are ignored, since the node's program may be newer."""
    read = _Reader(answer, "")
    agent = answer.get("agent")
    return Facts(
        host_name=read.text("host_name"),
        system=read.text("system"),
        release=read.text("release"),
        architecture=read.text("architecture"),
        python=read.text("python"),
        libc=read.text("libc"),
        model=read.text("model"),
        serial=read.text("serial"),
        machine_id=read.text("machine_id"),
        boot_id=read.text("boot_id"),
        uptime_s=read.number("uptime_s"),
        clock_s=read.number("clock_s"),
        memory_bytes=read.whole("memory_bytes"),
        free_bytes=read.whole("free_bytes"),
        used_bytes=read.whole("used_bytes"),
        read_only=read.yes("read_only"),
        command_line=read.text("command_line"),
        time_zone=read.text("time_zone"),
        locale=read.text("locale"),
        synchronised=read.yes("synchronised"),
        cloud_init=read.text("cloud_init"),
        package_lock=read.text("package_lock"),
        packages_broken=read.yes("packages_broken"),
        reboot_required=read.yes("reboot_required"),
        interfaces=tuple(_interface(entry) for entry in read.objects("interfaces")),
        agent=None if agent is None else _agent(read.object_of("agent", agent)),
        software=read.text("software"),
        files={path: _file(entry) for path, entry in read.objects_by_name("files").items()},
        devices=frozenset(read.texts("devices")),
        sizes=read.wholes_by_name("sizes"),
        space=read.wholes_by_name("space"),
        packages=read.texts_by_name("packages"),
        units={name: _unit(entry) for name, entry in read.objects_by_name("units").items()},
        sysctls=read.texts_by_name("sysctls"),
        stamps=read.texts_by_name("stamps"),
        blobs=frozenset(read.texts("blobs")),
        links=read.texts_by_name("links"),
        groups={name: read.texts_of(f"groups.{name}", names) for name, names in read.table("groups").items()},
        missing_modules=read.texts("missing_modules"),
        disks=tuple(_disk(entry) for entry in read.objects("disks")),
        listeners=tuple(_listener(entry) for entry in read.objects("listeners")),
    )


class _Reader:
    """One object of the answer: each method returns a member, or raises an error if its type is wrong."""

    def __init__(self, values: Mapping[str, object], place: str) -> None:
        self._values = values
        self._place = place

    def text(self, name: str) -> str:
        found = self._values.get(name)
        return "" if found is None else self._text_of(name, found)

    def number(self, name: str) -> float:
        found = self._values.get(name)
        if found is None:
            return 0.0
        if isinstance(found, bool) or not isinstance(found, int | float):
            raise self._wrong(name, "a number", found)
        return float(found)

    def whole(self, name: str) -> int:
        found = self._values.get(name)
        if found is None:
            return 0
        if isinstance(found, bool) or not isinstance(found, int):
            raise self._wrong(name, "a whole number", found)
        return found

    def yes(self, name: str) -> bool:
        found = self._values.get(name)
        if found is not None and not isinstance(found, bool):
            raise self._wrong(name, "true or false", found)
        return bool(found)

    def content(self, name: str) -> bytes | None:
        """None if the member is missing."""
        found = self._values.get(name)
        if found is None:
            return None
        try:
            return base64.b64decode(self._text_of(name, found), validate=True)
        except (binascii.Error, ValueError):
            raise self._wrong(name, "base64", found) from None

    def texts(self, name: str) -> tuple[str, ...]:
        return self.texts_of(name, self._values.get(name))

    def texts_of(self, name: str, found: object) -> tuple[str, ...]:
        return tuple(self._text_of(name, entry) for entry in self._list_of(name, found))

    def table(self, name: str) -> Mapping[str, object]:
        found = self._values.get(name)
        if found is None:
            return {}
        if not isinstance(found, Mapping):
            raise self._wrong(name, "an object", found)
        return found

    def texts_by_name(self, name: str) -> dict[str, str]:
        return {key: self._text_of(f"{name}.{key}", value) for key, value in self.table(name).items()}

    def wholes_by_name(self, name: str) -> dict[str, int]:
        inner = self.object_of(name, self.table(name))
        return {key: inner.whole(key) for key in self.table(name)}

    def objects(self, name: str) -> Iterator[_Reader]:
        for number, found in enumerate(self._list_of(name, self._values.get(name))):
            yield self.object_of(f"{name}[{number}]", found)

    def objects_by_name(self, name: str) -> dict[str, _Reader]:
        return {key: self.object_of(f"{name}.{key}", value) for key, value in self.table(name).items()}

    def object_of(self, name: str, found: object) -> _Reader:
        if not isinstance(found, Mapping):
            raise self._wrong(name, "an object", found)
        return _Reader(found, f"{self._place}{name}.")

    def _list_of(self, name: str, found: object) -> Sequence[object]:
        if found is None:
            return ()
        if not isinstance(found, list | tuple):
            raise self._wrong(name, "a list", found)
        return found

    def _text_of(self, name: str, found: object) -> str:
        if not isinstance(found, str):
            raise self._wrong(name, "text", found)
        return found

    def _wrong(self, name: str, kind: str, found: object) -> ProvisionError:
        """Names the type and not the value, which may be long or hostile."""
        fix = "Check that the node's python3 is the distribution's"
        problem = f"{self._place}{name} is {type(found).__name__}, expected {kind}"
        return ProvisionError(f"invalid answer of the node: {problem}. {fix}")


def _file(read: _Reader) -> FileFact:
    return FileFact(read.text("digest"), read.whole("mode"), read.text("owner"), read.content("content"))


def _unit(read: _Reader) -> UnitFact:
    return UnitFact(read.text("load"), read.text("enabled"), read.text("active"))


def _interface(read: _Reader) -> InterfaceFact:
    return InterfaceFact(read.text("name"), read.text("mac"), read.texts("addresses"), read.yes("wireless"), read.yes("up"))


def _disk(read: _Reader) -> DiskFact:
    texts = (read.text("serial"), read.text("about"))
    return DiskFact(*texts, read.yes("ready"), read.text("content"), read.text("refusal"))


def _listener(read: _Reader) -> ListenerFact:
    return ListenerFact(*(read.text(member.name) for member in fields(ListenerFact)))


def _agent(read: _Reader) -> AgentFact:
    texts = (read.text("version"), read.text("node"), read.text("cluster"))
    quorum = (read.texts("voters"), read.yes("tie_breaker"))
    return AgentFact(*texts, read.whole("epoch"), read.text("configuration"), read.texts("holds"), *quorum)
