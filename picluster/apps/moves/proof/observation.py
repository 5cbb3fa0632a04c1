"""What apps see and answer in one place. The values are the same under Docker and on the Pis."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from picluster.core.frozen import frozen_dataclass
from picluster.services.health.answers import Answer


@frozen_dataclass
class Unknown:
    """Stands for what could not be observed. It never counts as equal."""

    reason: str


@dataclass(frozen=True, slots=True, order=True)
class Part:
    """Names a container in both places."""

    app: str
    name: str
    """The name of the container's service in the Compose file."""

    def __str__(self) -> str:
        return self.app if self.name == self.app else f"{self.app}/{self.name}"


@frozen_dataclass
class FileView:
    size: int
    modified_s: int
    is_inherited: bool
    """Tells whether the file was there before its container started."""


@frozen_dataclass
class MountView:
    kind: str
    """This is `folder`, `file`, `special file` or `missing`."""
    is_read_only: bool = False
    is_in_memory: bool = False
    files: Mapping[str, FileView] = field(default_factory=dict)
    """A sample of its files, by their paths in it. A file that is mounted alone has the empty path."""


@dataclass(frozen=True, slots=True, order=True)
class Endpoint:
    host: str
    port: int = 0
    """The port, or 0 if only the host's name is looked up."""

    def __str__(self) -> str:
        return f"{self.host}:{self.port}" if self.port else self.host


@frozen_dataclass
class InsideView:
    """Holds what a running container sees."""

    age_s: float
    mounts: Mapping[str, MountView | Unknown] = field(default_factory=dict)
    listening: frozenset[tuple[int, str]] = frozenset()
    """These are the ports and protocols at which its programs listen, other than on the loopback."""
    links: Mapping[Endpoint, bool | Unknown] = field(default_factory=dict)
    """Tells whether each name resolves, or each port answers."""
    connections: frozenset[Endpoint] = frozenset()
    """The IP addresses and ports to which the container's programs have opened connections."""
    digests: Mapping[str, str] = field(default_factory=dict)
    """The digests of small files in the mounts that nothing writes, by their paths in the container."""


@frozen_dataclass
class ContainerView:
    works: bool
    is_starting: bool = False
    inside: InsideView | Unknown | None = None
    """This is None if the container has no process."""


@frozen_dataclass
class Entrance:
    """Describes how clients come in: by a published port, or by a route with one scheme."""

    app: str
    """This is empty for a route to something that does not move."""
    label: str
    old: Endpoint
    new: Endpoint
    scheme: str = ""
    """This is `http` or `https`. Without a scheme, nothing is sent."""
    name: str = ""
    """This is the host name of a route."""
    path: str = "/"
    needs_switch_of: str = ""
    """The name of a Docker host, if this entrance counts only when the move stops or starts that host's proxy."""
    is_guarded: bool = False
    """The proxy itself may refuse a visitor, also while the app is down."""
    is_dns: bool = False
    """A name server is asked by UDP."""


@frozen_dataclass
class Observation:
    """What the containers see, and what their ports and routes answer, at one time."""

    containers: Mapping[Part, ContainerView | Unknown] = field(default_factory=dict)
    answers: Mapping[Entrance, Answer | Unknown] = field(default_factory=dict)

    def list_running_apps(self) -> set[str]:
        """Return the apps that have a running container, or one whose state is unknown."""
        return {part.app for part, view in self.containers.items() if isinstance(view, Unknown) or view.inside}

    def find_inside_view(self, part: Part) -> InsideView | None:
        """Return what the container saw from inside, or None if it did not run or could not be observed."""
        container = self.containers.get(part)
        inside = container.inside if isinstance(container, ContainerView) else None
        return inside if isinstance(inside, InsideView) else None


@frozen_dataclass
class PartQuestions:
    """Lists what has to stay the same for a container."""

    mounts: tuple[str, ...] = ()
    ports: frozenset[tuple[int, str]] = frozenset()
    links: tuple[Endpoint, ...] = ()
    replaced_mounts: frozenset[str] = frozenset()
    """The mounts that a start on the Pis fills from the owner's files, after the copy was verified. Nothing writes there."""
    fixed_mounts: tuple[str, ...] = ()
    """In an export, the mounts that nothing writes. Docker keeps its own version of those, which may differ."""


@frozen_dataclass
class Questions:
    """All that is compared before and after a move."""

    parts: Mapping[Part, PartQuestions] = field(default_factory=dict)
    entrances: tuple[Entrance, ...] = ()
    apps_without_data: frozenset[str] = frozenset()
    """These apps leave data behind on purpose, so their pages may change."""
    needs_each_scheme: bool = True
    """Sites answer by HTTP and HTTPS. The owner's own proxy need not have both."""
