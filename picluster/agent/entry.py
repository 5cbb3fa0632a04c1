"""Starts the agent with its adapters."""

from __future__ import annotations

import gc
import secrets
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import SystemRandom
from typing import TYPE_CHECKING

from picluster.agent.configuration import AgentConfiguration, Mode, read_configuration
from picluster.agent.control import Control
from picluster.agent.daemon import Agent, Ports
from picluster.agent.hosting.no_clients import NoClients
from picluster.agent.journal import Journal
from picluster.agent.log_handler import EventLogHandler
from picluster.agent.loop import run
from picluster.agent.messenger import Identity
from picluster.agent.observation.entry import open_beacon, open_datagrams
from picluster.agent.reloads import Reloads
from picluster.agent.system.control import ControlSocket
from picluster.agent.system.executor_socket import AgentEnd, MakeGate
from picluster.agent.system.order_file import OrderFile
from picluster.agent.system.service_processes import ServiceProcesses
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.services import ORDERS_DIR, ORDERS_FILE_NAME
from picluster.core.portable.host import LINUX, NAME
from picluster.core.ports import AddressKeeper, Clock, TcpClients
from picluster.core.system.clock import BootClock
from picluster.core.system.sd_notify import Supervisor
from picluster.core.system.signals import Signals
from picluster.errors import PiclusterError
from picluster.failover.system.boot_state import FileBootRecord

if TYPE_CHECKING:
    from picluster.agent.system.service_gate import ServiceGate

INSTALLED = Path("/etc/picluster")
SERIAL_FILE = Path("/proc/device-tree/serial-number")


def run_agent(path: Path, *, urgent: bool = False) -> None:
    """Run the agent of this machine until a signal asks it to stop. With `urgent` it has real-time priority and locked
    memory where the system grants them. Raises PiclusterError where it cannot start."""
    settings = read_configuration(path)
    check_board(settings)
    if settings.mode is Mode.KERNEL and not LINUX:
        raise PiclusterError(f"an agent needs Linux, and this is {NAME}; `picluster up` installs it on the Pis")
    with ExitStack() as last:
        # The lock on the run directory comes first: a second agent must not touch the addresses of the first one.
        callers = ControlSocket(settings.run_dir)
        last.callback(callers.close)
        supervisor = Supervisor()
        last.callback(supervisor.close)
        refused = become_urgent() if urgent else ()
        signals = Signals()
        identity = Identity(settings.node.name, settings.node.role, secrets.randbits(64))
        journal = Journal()
        last.callback(journal.close)
        last.callback(EventLogHandler(lambda text: journal.log(Event(EventKind.NOT_COVERED, Severity.WARNING, text))).close)
        ports = open_ports(settings, identity, last)
        agent = Agent(settings, ports, identity, SystemRandom(), journal.log)
        last.callback(agent.close)
        agent.listeners.append(lambda logged: supervisor.status(logged.event.text))
        reloads = Reloads(partial(read_configuration, path), agent.reconfigure)
        reload = partial(reloads.ask, partial(report_refusal, agent))
        agent.start()
        for gap in refused:
            agent.emit(Event(EventKind.NOT_COVERED, Severity.WARNING, gap))
        # Objects that exist by now stay until the end, so they are excluded from garbage collection. That reduced a full
        # collection from 12 ms to 0.004 ms on a virtual machine. Young generations need no tuning: in 200 s with two peers
        # they were collected seven times, for 0.9 ms at most.
        gc.collect()
        gc.freeze()
        supervisor.ready()
        run(agent, Control(agent, callers, reloads), signals, reload, supervisor.alive)
        supervisor.stopping()


def clean_up(path: Path) -> None:
    """Remove the addresses and the gate that an agent left on this machine when it ended. Raises PiclusterError, and changes
    nothing, where an agent runs."""
    settings = read_configuration(path)
    with ExitStack() as last:
        callers = ControlSocket(settings.run_dir)
        last.callback(callers.close)
        keeper, _ = open_keeper(settings, BootClock())
        last.callback(keeper.close)
        keeper.clean_slate(settings.inventory.configuration.addresses)
        open_clients(settings).close()
        if settings.mode is Mode.KERNEL and not ServiceProcesses().any():
            gate = load_service_gate()()
            gate.remove()
            gate.close()


def become_urgent() -> Sequence[str]:
    """Request real-time priority and locked memory. To be called before the first other thread starts. Returns what the
    system refused."""
    from picluster.core.system import realtime  # noqa: PLC0415  Linux alone has it

    return tuple(realtime.become_urgent())


def open_ports(settings: AgentConfiguration, identity: Identity, last: ExitStack) -> Ports:
    """The agent's ports. If one cannot be opened, `last` closes those before it."""
    clock = BootClock()
    boot = FileBootRecord(settings.run_dir, clock)
    datagrams = open_datagrams(settings.node.port, settings.hosts, settings.switch)
    last.callback(datagrams.close)
    beacon = open_beacon(settings.inventory, identity, datagrams.port, settings.hosts)
    last.callback(beacon.close)
    keeper, make_gate = open_keeper(settings, clock)
    last.callback(keeper.close)  # before the beacon, which takes half a second
    executor = AgentEnd(settings.run_dir, make_gate=make_gate)
    last.callback(executor.close)
    clients = open_clients(settings)
    last.callback(clients.close)
    orders = OrderFile(orders_path(settings), settings.inventory.cluster)
    last.callback(orders.close)
    return Ports(clock, datagrams, beacon, keeper, boot, executor, clients, orders)


def orders_path(settings: AgentConfiguration) -> Path:
    """An agent that is not installed, such as one of the demo, keeps its orders beside its configuration."""
    if settings.directory == INSTALLED:
        return Path(ORDERS_DIR, ORDERS_FILE_NAME)
    return settings.directory / f"{settings.node.name}.{ORDERS_FILE_NAME}"


def open_clients(settings: AgentConfiguration) -> TcpClients:
    if settings.mode is Mode.LOOPBACK:
        return NoClients()
    from picluster.agent.system.tcp_clients import KernelClients  # noqa: PLC0415  Linux alone has netlink

    return KernelClients()


def load_service_gate() -> type[ServiceGate]:
    """At the start, since the first takeover must not wait for the card."""
    from picluster.agent.system.service_gate import ServiceGate  # noqa: PLC0415  Linux alone has netlink

    return ServiceGate


def open_keeper(settings: AgentConfiguration, clock: Clock) -> tuple[AddressKeeper, MakeGate | None]:
    """Return the address keeper for the mode, and what makes the gate of services beside it."""
    if settings.mode is Mode.LOOPBACK:
        from picluster.failover.system.loopback_keeper import LoopbackAddressKeeper  # noqa: PLC0415  one of the two is enough

        return LoopbackAddressKeeper(settings.node.name, settings.loopback_ports, clock), None
    from picluster.failover.system.address_keeper import KernelAddressKeeper  # noqa: PLC0415  Linux alone has netlink
    from picluster.failover.system.gate import Gate, KnownGeneration  # noqa: PLC0415  as above

    known = KnownGeneration()
    return KernelAddressKeeper(clock, gate=partial(Gate, known=known)), partial(load_service_gate(), known)


def check_board(settings: AgentConfiguration, serial_file: Path = SERIAL_FILE) -> None:
    """Raises PiclusterError where the inventory has another serial number for this node: its card was copied or swapped."""
    expected = settings.node.serial
    if expected is None or not serial_file.exists():
        return
    found = serial_file.read_text(encoding="ascii", errors="replace").strip("\0\n ")
    if found.lstrip("0").lower() != expected.lstrip("0").lower():
        raise PiclusterError(
            f"this board's serial number is {found}, and the inventory expects {expected} for {settings.node.name}: the "
            "card was copied, or put into another Pi. If this board is the right one, correct `serial` in the inventory"
        )


def report_refusal(agent: Agent, refusal: str) -> None:
    """After SIGHUP no caller waits for an answer, so it becomes an event."""
    if refusal:
        text = f"the new configuration was refused, and the old one stays in use: {refusal}"
        agent.emit(Event(EventKind.RECONFIGURED, Severity.BAD, text))
