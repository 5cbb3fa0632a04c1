"""The messages between the agent and the executor of one node: a datagram each, over a Unix socket.

`SendData` and its answer are exchanged with the replicator instead.
"""

from __future__ import annotations

import json
from typing import get_args

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_MS
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.model.services import ServiceReport
from picluster.core.model.timing import STOPPING_MS


@frozen_dataclass
class Task:
    """What the executor has to know of a service."""

    name: str
    unit: str
    after: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    """Paths of devices that it needs; where one is missing it cannot run."""
    once: bool = True
    """Whether it may not run twice. The executor starts and stops only these services, and reports the state of all."""
    memory_mb: int = 0
    stopped: bool = False
    """Whether a user stopped it: it is not started, and stopped where it runs."""
    stop_s: int = 20
    """How long it may take to stop."""
    image: str = ""
    """A path that exists as long as Podman has the service's image; empty: it needs none."""
    volumes: tuple[str, ...] = ()
    """The names of the service's copied volumes."""
    restart: str = ""
    """The restart policy of the inventory. If there is one, the executor restarts the service, and the agent remembers its
    failures."""
    serves: bool = False
    """Whether clients use it."""
    shares: tuple[str, ...] = ()
    """Paths that have to be on a mounted file system."""
    priority: int | None = None
    """The priority in the queue of starts, in which only apps wait (`picluster.services.rules.queues`)."""
    start_ms: int = 0
    """How long its app took in a rehearsal here."""
    used_mb: int = 0
    """The memory that it used on the node that ran it last."""
    may_pause: bool = False
    """Whether it is paused, and not killed, when its lease is late (`picluster.services.rules.pauses`)."""
    app: str = ""
    """The app that the service is a part of."""


@frozen_dataclass
class Guard:
    """All services that may run here, whether or not their addresses are held."""

    tasks: tuple[Task, ...]
    maintenance: bool = False
    """Whether the node is in maintenance: services are stopped only where their lease ends, and none is started."""


@frozen_dataclass
class Hold:
    """The address is held here until `until_ns` (CLOCK_BOOTTIME), and these services run with it."""

    address: str
    until_ns: int
    tasks: tuple[Task, ...]
    maintenance: bool = False
    alone_since_ns: int = 0
    """No other node has held the address since then."""


@frozen_dataclass
class ServiceLease:
    """The last `Hold` for one service, as the agent records it for the daemons that have missed it."""

    until_ns: int
    alone_since_ns: int
    may_pause: bool = False

    def continues(self, life_end_ns: int) -> bool:
        """Tell whether no other node has held the address since the earlier lease that let the service run until
        `life_end_ns`."""
        return self.alone_since_ns <= life_end_ns + STOPPING_MS * NS_PER_MS

    def prolong(self, life_end_ns: int) -> int:
        """Return until when the service may run with this lease, if it could run until `life_end_ns` before.

        The time is not extended if another node has held the address between. A permit that the executor has withdrawn stays
        0.
        """
        if not life_end_ns or not self.continues(life_end_ns):
            return life_end_ns
        return max(life_end_ns, self.until_ns - STOPPING_MS * NS_PER_MS)


@frozen_dataclass
class Extend:
    """The address is held until `until_ns`, while its services stop."""

    address: str
    until_ns: int


@frozen_dataclass
class Leave:
    """Stop the services of the address before `until_ns`, and answer with this number."""

    address: str
    number: int
    until_ns: int
    tasks: tuple[Task, ...]
    is_taken: bool = False
    """Whether another node holds the address already."""


@frozen_dataclass
class Drain:
    """Let requests to the address end, by stopping this unit, and answer with this number."""

    address: str
    number: int
    unit: str


@frozen_dataclass
class Restart:
    """Restart the service, whether it runs or has failed."""

    service: str


@frozen_dataclass
class Left:
    """All services of the address have ended here: the answer to the `Leave` with this number."""

    address: str
    number: int


@frozen_dataclass
class Drained:
    """The answer to the `Drain` with this number."""

    address: str
    number: int


@frozen_dataclass
class Status:
    """The state of the guarded services."""

    reports: tuple[ServiceReport, ...]


@frozen_dataclass
class SendData:
    """Send these volumes to the next holder of the address, and answer with this number."""

    address: str
    number: int
    heir: str
    volumes: tuple[str, ...]


@frozen_dataclass
class DataSent:
    """An answer to the `SendData` with this number."""

    address: str
    number: int
    done: bool
    text: str = ""
    """The progress; when it is done, the problem, if there was one."""


Request = Guard | Hold | Extend | Leave | Drain | Restart | SendData
Answer = Left | Drained | Status | DataSent
KINDS: dict[str, type[Request | Answer]] = {kind.__name__: kind for kind in (*get_args(Request), *get_args(Answer))}


def encode_executor_message(message: Request | Answer) -> bytes:
    """Encode a message as a datagram: JSON with the name of its class and its fields."""
    return json.dumps([type(message).__name__, to_plain(message)], separators=(",", ":")).encode()


def decode_executor_message(datagram: bytes) -> Request | Answer:
    """Decode a datagram into its message. Raises ValueError for anything that `encode_executor_message` does not produce."""
    try:
        kind, fields = json.loads(datagram)
        return from_plain(KINDS[kind], fields)
    except (TypeError, KeyError, ValueError, AttributeError, RecursionError) as error:
        raise ValueError(f"not a valid agent or executor message: {error}") from error
