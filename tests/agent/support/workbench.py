"""An agent on the workbench: every port is in memory and writes down, in one common record, what it was asked to do.

The peers are puppets. They talk as agents do, sealed and with a link of their own, but say only what the test tells them to.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import ip_interface
from pathlib import Path
from random import Random

from picluster.agent.configuration import AgentConfiguration
from picluster.agent.daemon import Agent, Ports
from picluster.agent.messenger import Identity, Messenger
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.interfaces import ALL_DESCRIPTORS, LinkChanged, Observation
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.events import Event, EventKind, LoggedEvent
from picluster.core.model.executor_messages import Answer, Guard, Request, Status
from picluster.core.model.inventory import FloatingAddress, Inventory, IPAddress, Role
from picluster.core.model.local_network import DiscoveredAgent, NetworkInterface
from picluster.core.model.messages import Bundle, Claim, DataReports, Grant, Heartbeat, Message, Release, Services, TcpClient
from picluster.core.model.services import MaintenanceOrder, ServiceOrder, ServiceReport, ServiceState
from picluster.errors import KernelError
from picluster.failover.wire import Codec, Keyring
from picluster.failover.wire.fragments import split_into_fragments
from picluster.inventory import load

MS = 1_000_000
SECOND = 1_000_000_000
STRANGER = Endpoint("192.0.2.66", 7654)
"""Somebody who is not a node of the cluster."""
HOMES = {f"pi{number}": Endpoint(f"10.77.0.{10 + number}", 7654) for number in range(1, 6)}
KEYRING = Keyring.parse(Keyring.fresh())
INVENTORY = """
[cluster]
name = "bench"
epoch = {epoch}
[quorum]
voters = [{voters}]
[addresses.web]
address = "10.77.0.100"
candidates = ["pi1", "pi2", "pi3"]
[nodes.pi1]
address = "10.77.0.11"
[nodes.pi2]
address = "10.77.0.12"
[nodes.pi3]
address = "10.77.0.13"
{more}
"""
TWO_ADDRESSES = '[addresses.dns]\naddress = "10.77.0.101"\n'
UPTIME_NS = 3_600 * SECOND


def inventory(epoch: int = 1, voters: Iterable[str] = ("pi1", "pi2", "pi3"), more: str = "") -> Inventory:
    named = ", ".join(f'"{voter}"' for voter in voters)
    return load(INVENTORY.format(epoch=epoch, voters=named, more=more), "bench.toml")


class Clock:
    def __init__(self) -> None:
        self.ns = UPTIME_NS

    def now_ns(self) -> int:
        return self.ns


@dataclass
class Datagrams:
    record: list[object]
    port: int = 7654
    waiting: list[tuple[Endpoint, bytes]] = field(default_factory=list)
    sent: list[tuple[Endpoint, bytes]] = field(default_factory=list)
    closed: bool = False

    def filenos(self) -> tuple[int, ...]:
        return (101,)

    def send(self, to: Endpoint, data: bytes) -> None:
        self.sent.append((to, data))
        self.record.append(("sent", to, data))

    def receive(self, _readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[tuple[Endpoint, bytes]]:
        waiting, self.waiting = self.waiting, []
        return waiting

    def close(self) -> None:
        self.closed = True


@dataclass
class Beacon:
    waiting: list[DiscoveredAgent] = field(default_factory=list)
    left_out: frozenset[IPAddress] = frozenset()
    renewals: int = 0
    names: Mapping[str, str] = field(default_factory=dict)
    taken: tuple[tuple[str, str], ...] = ()

    def announce_again(self) -> None:
        self.renewals += 1

    def leave_out(self, addresses: Collection[IPAddress]) -> None:
        self.left_out = frozenset(addresses)

    def announce_names(self, addresses: Mapping[str, str]) -> None:
        self.names = addresses

    def taken_names(self) -> tuple[tuple[str, str], ...]:
        return self.taken

    def fileno(self) -> int:
        return 102

    def sightings(self) -> list[DiscoveredAgent]:
        waiting, self.waiting = self.waiting, []
        return waiting

    def close(self) -> None:
        """There is no network to say goodbye to."""


@dataclass
class Keeper:
    """Refuses what `refuse` names: `hold`, `let_go`, `forget`, `announce`, `probe`; is too late where `late`."""

    record: list[object]
    refuse: set[str] = field(default_factory=set)
    late: bool = False
    held: set[str] = field(default_factory=set)
    waiting: list[Observation] = field(default_factory=list)
    gaps: tuple[str, ...] = ()
    rightless: str = ""
    changed: bool = False
    links: tuple[NetworkInterface, ...] = (NetworkInterface("eth0", up=True, addresses=(ip_interface("10.77.0.11/24"),)),)
    guarded: dict[str, tuple[IPAddress, str]] = field(default_factory=dict)
    looks: bool = False
    """Whether addresses can be looked up on the wire here."""

    def _do(self, what: str, name: str) -> None:
        if what in self.refuse:
            self.record.append((f"{what} refused", name))
            raise KernelError(f"the kernel refuses to {what}")
        self.record.append((what, name))

    def describe_inability(self) -> str:
        return self.rightless

    def list_missing_protections(self) -> tuple[Reason, ...]:
        return tuple(Reason(Code.OTHER, (gap,)) for gap in self.gaps)

    def interfaces(self) -> tuple[NetworkInterface, ...]:
        return self.links

    def own_addresses_changed(self) -> bool:
        changed, self.changed = self.changed, False
        return changed

    def clear_addresses(self, addresses: Iterable[FloatingAddress]) -> None:
        self.record.append(("clean slate", *(floating.name for floating in addresses)))
        self.guarded |= {floating.name: (floating.address, floating.interface) for floating in addresses}

    def restore_gate(self) -> None:
        """Nobody removes it."""

    def prepare(self, floating: FloatingAddress) -> None:
        """What is seen of it is `hold`."""

    def begin_renewals(self, _until_ns) -> None:
        pass

    def hold(self, floating: FloatingAddress, _until_ns: int) -> bool:
        if self.late:
            self.record.append(("hold too late", floating.name))
            return False
        self._do("hold", floating.name)
        self.held.add(floating.name)
        return True

    def let_go(self, floating: FloatingAddress) -> None:
        self._do("let_go", floating.name)
        self.held.discard(floating.name)

    def forget(self, floating: FloatingAddress) -> None:
        self._do("forget", floating.name)
        self.guarded.pop(floating.name, None)

    def announce(self, floating: FloatingAddress) -> None:
        self._do("announce", floating.name)

    def probe(self, floating: FloatingAddress) -> None:
        self._do("probe", floating.name)

    def look_up(self, floating: FloatingAddress) -> bool:
        if self.looks:
            self.record.append(("look up", floating.name))
        return self.looks

    def ask_gateway(self, gateway: IPAddress, interface: str, number: int) -> None:
        self.record.append(("ask gateway", str(gateway), interface, number))

    def filenos(self) -> tuple[int, ...]:
        return (103,)

    def observations(self, readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[Observation]:
        if self.filenos()[0] not in readable:
            return []
        waiting, self.waiting = self.waiting, []
        return waiting

    def close(self) -> None:
        self.record.append(("close",))


@dataclass
class Boot:
    record: list[object]
    clock: Clock
    known_us: dict[str, int] = field(default_factory=dict)
    full: bool = False
    stands_by: bool = False
    orders: tuple[ServiceOrder, ...] = ()
    maintained: tuple[MaintenanceOrder, ...] = ()

    def longest_term_us(self) -> int | None:
        return max(self.known_us.values(), default=None)

    def terms_us(self) -> dict[str, int]:
        return dict(self.known_us)

    def remember_term(self, term_us: int, address: str = "") -> None:
        if self.full:
            raise OSError(28, "No space left on device")
        if term_us > max(self.known_us.get(address, 0), self.known_us.get("", 0)):
            self.record.append(("remember", term_us, *([address] if address else [])))
            self.known_us[address] = term_us

    def standby(self) -> bool:
        return self.stands_by

    def remember_standby(self, standby: bool) -> None:
        if self.full:
            raise OSError(28, "No space left on device")
        self.stands_by = standby

    def service_orders(self) -> tuple[ServiceOrder, ...]:
        return self.orders

    def remember_service_orders(self, orders: Iterable[ServiceOrder]) -> None:
        if self.full:
            raise OSError(28, "No space left on device")
        self.orders = tuple(orders)

    def maintenance(self) -> tuple[MaintenanceOrder, ...]:
        return self.maintained

    def remember_maintenance(self, orders: Iterable[MaintenanceOrder]) -> None:
        if self.full:
            raise OSError(28, "No space left on device")
        self.maintained = tuple(orders)

    def uptime_ns(self) -> int:
        return self.clock.now_ns()


class Executor:
    """Hears everything, and answers what a test gives it."""

    def __init__(self) -> None:
        self.present = True
        self.asked: list[Request] = []
        self.running: set[str] = set()
        self.known: dict[str, ServiceReport] = {}
        self.waiting: list[Answer] = []

    def fileno(self) -> int:
        return 104

    def ask_together(self, requests) -> None:
        for request in requests:
            self.ask(request)

    def runs(self, service: str) -> bool:
        return service in self.running

    def ask(self, request: Request) -> bool:
        if self.present:
            self.asked.append(request)
            if isinstance(request, Guard):
                states = {True: ServiceState.STOPPED, False: ServiceState.RUNNING}
                running = (ServiceReport(task.name, states[task.stopped], for_s=60) for task in request.tasks)
                self.waiting.append(Status(tuple(self.known.get(one.service, one) for one in running)))
        return self.present

    def say(self, report: ServiceReport) -> None:
        """So it is from now on."""
        self.known[report.service] = report
        self.waiting.append(Status(tuple(self.known.values())))

    def answers(self) -> list[Answer]:
        waiting, self.waiting = self.waiting, []
        return waiting

    def close(self) -> None: ...


class Clients:
    """Has the connections that a test gives it, and notes what is done to clients."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.open: list[TcpClient] = []
        self.tickled: list[tuple[int, str, TcpClient]] = []
        self.waiting: dict[str, tuple[int, ...]] = {}

    def list_connections(self, addresses):
        return {floating.name: self.open for floating in addresses}

    def tickle(self, floating, client) -> None:
        self.tickled.append((self._clock.ns, floating.name, client))

    def keep_waiting(self, _floating, service, ports) -> None:
        self.waiting[service] = tuple(ports)

    def let_in(self, service) -> None:
        del self.waiting[service]


def unbundle(message: Message) -> tuple[Message, ...]:
    return message.messages if isinstance(message, Bundle) else (message,)


class Puppet:
    """A peer of the agent. It believes, and is believed, as any other node; it votes yes unless told to be `mute`."""

    def __init__(self, bench: Bench, name: str, incarnation: int) -> None:
        self.name = name
        self.bench = bench
        self.mute = False
        self.datagrams = Datagrams([])
        identity = Identity(name, Role.MEMBER, incarnation)
        self.messenger = Messenger(identity, bench.inventory, KEYRING, self.datagrams, bench.chance)
        self.heard: list[Message] = []
        self.state = Heartbeat(Role.MEMBER, 1, True, False, False, 0, "1", 0)

    def beat(self) -> None:
        """A heartbeat to everybody, as `state` says."""
        for peer, link in self.messenger.links.items():
            hearings = self.messenger.list_hearings(self.bench.clock.ns)
            self.say(replace(self.state, challenge=link.challenge, hearings=hearings), peer)

    def say(self, message: Message, to: str = "pi1") -> None:
        for piece in split_into_fragments(message) if isinstance(message, Services | DataReports) else (message,):
            self.messenger.send(self.bench.clock.ns, to, piece)

    def listen(self) -> None:
        for received in self.messenger.receive(self.bench.clock.ns):
            self.heard += (messages := unbundle(received.message))
            grants = [Grant(claim.address, claim.number, claim.ask) for claim in messages if isinstance(claim, Claim)]
            self.messenger.send_together(self.bench.clock.ns, received.sender, [] if self.mute else grants)

    def heard_of(self, kind: type[Message]) -> list[Message]:
        return [message for message in self.heard if isinstance(message, kind)]


class Bench:
    """pi1's agent, and puppets for the other nodes."""

    def __init__(self, more: str = "", *, full: bool = False, gaps: tuple[str, ...] = ()) -> None:
        self.record: list[object] = []
        self.chance = Random(7)
        self.clock = Clock()
        self.inventory = inventory(more=more)
        self.datagrams, self.beacon = Datagrams(self.record), Beacon()
        self.keeper = Keeper(self.record, gaps=gaps)
        self.boot = Boot(self.record, self.clock, full=full)
        self.executor = Executor()
        self.clients = Clients(self.clock)
        ports = Ports(self.clock, self.datagrams, self.beacon, self.keeper, self.boot, self.executor, self.clients)
        self.settings = self.settings_with(self.inventory)
        self.agent = Agent(self.settings, ports, Identity("pi1", Role.MEMBER, 1001), self.chance, self._log)
        self.codec = Codec("bench", KEYRING)
        self.puppets = {name: Puppet(self, name, 2000 + number) for number, name in enumerate(("pi2", "pi3"))}

    @staticmethod
    def settings_with(newer: Inventory) -> AgentConfiguration:
        node = newer.node("pi1")
        assert node is not None
        return AgentConfiguration(node, newer, Path("/nowhere"), keyring=KEYRING)

    def _log(self, event: Event) -> LoggedEvent:
        self.record.append(event)
        return LoggedEvent("12:00:00.0", event)

    @property
    def events(self) -> list[Event]:
        return [entry for entry in self.record if isinstance(entry, Event)]

    def told(self, kind: EventKind) -> list[Event]:
        return [event for event in self.events if event.kind is kind]

    def actions(self, *names: str) -> list[object]:
        """What was asked of the keeper, of these kinds; with `sent release` for each release that left."""
        return [action for action in self.history() if action[0] in names]

    def history(self) -> list[tuple[str, ...]]:
        """The record in words: actions, `("sent release", to)`, `("told took", address)`."""
        words: list[tuple[str, ...]] = []
        for entry in self.record:
            if isinstance(entry, Event):
                words.append((f"told {entry.kind.value}", entry.address))
            elif isinstance(entry, tuple) and entry[0] == "sent":
                envelope = self.codec.decode(entry[2])
                words += ((f"sent {type(part).__name__.lower()}", envelope.receiver) for part in unbundle(envelope.message))
            elif isinstance(entry, tuple):
                words.append(tuple(str(part) for part in entry))
        return words

    # ── time ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def step(self) -> None:
        """One turn of the agent, and of the wire between it and the puppets."""
        self.agent.turn()
        self.carry()

    def observe(self, observation: Observation) -> None:
        """The keeper has this to tell, and the agent takes a turn."""
        if isinstance(observation, LinkChanged):
            self.keeper.links = tuple(
                replace(link, up=observation.up) if link.name == observation.interface else link
                for link in self.keeper.links
            )
        self.keeper.waiting.append(observation)
        self.step()

    def carry(self) -> None:
        """What has been sent arrives."""
        sent, self.datagrams.sent = self.datagrams.sent, []
        for to, data in sent:
            for name, puppet in self.puppets.items():
                if HOMES[name] == to:
                    puppet.datagrams.waiting.append((HOMES["pi1"], data))
        for name, puppet in self.puppets.items():
            puppet.listen()
            mine, puppet.datagrams.sent = puppet.datagrams.sent, []
            for to, data in mine:
                if to == HOMES["pi1"]:
                    self.datagrams.waiting.append((HOMES[name], data))
                elif to in HOMES.values():
                    other = next(peer for peer, home in HOMES.items() if home == to)
                    if other in self.puppets:
                        self.puppets[other].datagrams.waiting.append((HOMES[name], data))

    def run(self, milliseconds: int, *, beating: bool = True) -> None:
        """Let so much time pass, 5 ms a step; the puppets beat every 100 ms."""
        for _ in range(milliseconds // 5):
            self.clock.ns += 5 * MS
            if beating and self.clock.ns % (100 * MS) == 0:
                for puppet in self.puppets.values():
                    puppet.beat()
            self.step()

    def forget(self) -> None:
        self.record.clear()

    def ready(self) -> Bench:
        """Started, with everybody believing each other."""
        self.agent.start()
        self.run(320)
        assert set(self.agent.messenger.list_live_peers(self.clock.ns)) == {"pi2", "pi3"}
        assert all("pi1" in puppet.messenger.list_live_peers(self.clock.ns) for puppet in self.puppets.values())
        return self

    def holding(self) -> Bench:
        """The agent holds all addresses, and renews them."""
        self.ready()
        longest_ms = max(one.timing.lease_ms if one.timing else 0 for one in self.inventory.configuration.addresses)
        self.run(2_000 + 2 * longest_ms)
        assert self.keeper.held == {floating.name for floating in self.inventory.configuration.addresses}
        self.forget()
        return self


def releases(puppet: Puppet) -> list[Release]:
    return [message for message in puppet.heard if isinstance(message, Release)]
