"""Starts the agent with its adapters."""

from __future__ import annotations

import gc
import json
import secrets
from collections.abc import Collection, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from random import SystemRandom
from typing import TYPE_CHECKING

from picluster.agent.configuration import AgentConfiguration, Mode, read_configuration
from picluster.agent.control import ControlServer, Reloads
from picluster.agent.daemon import Agent, Ports
from picluster.agent.interface_choice import find_own_floating_addresses
from picluster.agent.journal import EventWriter
from picluster.agent.log_handler import EventLogHandler
from picluster.agent.loop import run_agent_loop
from picluster.agent.messenger import Identity
from picluster.agent.observation.entry import open_beacon, open_datagrams
from picluster.agent.system.control import ControlSocket
from picluster.agent.system.executor_socket import AgentEnd, MakeGate
from picluster.agent.system.order_file import OrderFile, StopLockFiles
from picluster.agent.system.service_processes import ServiceProcesses
from picluster.core.interfaces import AddressKeeper, Clock, TcpClients
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.model.messages import TcpClient
from picluster.core.model.present_addresses import NOTE_NAME, PresentAddresses
from picluster.core.model.services import ORDERS_DIR, ORDERS_FILE_NAME, RunMode
from picluster.core.portable.atomic import write_atomically
from picluster.core.portable.clock import reload_time_zone
from picluster.core.portable.host import LINUX, NAME
from picluster.core.system.clock import BootClock
from picluster.core.system.sd_notify import Supervisor
from picluster.core.system.signals import Signals
from picluster.discovery.fresh_card import sanitize_model, sanitize_serial
from picluster.errors import PiclusterError
from picluster.failover.system.boot_state import FileBootRecord

INSTALLED_CONFIGURATION_DIR = Path("/etc/picluster")
SERIAL_FILE = Path("/proc/device-tree/serial-number")
MODEL_FILE = Path("/proc/device-tree/model")


if TYPE_CHECKING:
    from picluster.agent.system.service_gate import ServiceGate


def run_agent(path: Path, *, urgent: bool = False) -> None:
    """Run the agent with the configuration file at `path` until a signal asks it to stop. With `urgent` it has real-time
    priority and locked memory where the system grants them. Raises PiclusterError where it cannot start."""
    settings = read_configuration(path)
    check_board(settings)
    if settings.mode is Mode.KERNEL and not LINUX:
        raise PiclusterError(f"the agent needs Linux, but this is {NAME}; `picluster up` installs it on the Pis")
    with ExitStack() as cleanup:
        # The lock on the run directory comes first: a second agent must not touch the addresses of the first one.
        callers = ControlSocket(settings.run_dir)
        cleanup.callback(callers.close)
        supervisor = Supervisor()
        cleanup.callback(supervisor.close)
        refused_privileges = become_urgent() if urgent else ()
        signals = Signals()
        identity = Identity(settings.node.name, settings.node.role, secrets.randbits(64))
        journal = EventWriter()
        cleanup.callback(journal.close)
        cleanup.callback(
            EventLogHandler(lambda text: journal.log(Event(EventKind.NOT_COVERED, Severity.WARNING, text))).close
        )
        ports = open_ports(settings, identity, cleanup)
        agent = Agent(settings, ports, identity, SystemRandom(), journal.log)
        cleanup.callback(agent.close)
        agent.listeners.append(lambda logged: supervisor.set_status(logged.event.text))
        reloads = Reloads(partial(reread_configuration, path), partial(reconfigure_agent, agent))
        reload = partial(reloads.request_reload, partial(report_refused_reload, agent))
        write_address_note(settings.run_dir, settings.inventory)
        agent.start()
        if settings.mode is Mode.KERNEL:
            from picluster.agent.system.ruleset_watch import watch_ruleset  # noqa: PLC0415  Linux alone has netlink

            watch_ruleset(settings.run_dir)
        for gap in refused_privileges:
            agent.emit(Event(EventKind.NOT_COVERED, Severity.WARNING, gap))
        # Objects that exist by now stay until the end, so they are excluded from garbage collection. That reduced a full
        # collection from 12 ms to 0.004 ms on a virtual machine. Young generations need no tuning: in 200 s with two peers
        # they were collected seven times, for 0.9 ms at most.
        gc.collect()
        gc.freeze()
        supervisor.notify_ready()
        run_agent_loop(agent, ControlServer(agent, callers, reloads), signals, reload, supervisor.notify_alive)
        supervisor.notify_stopping()


def clean_up(path: Path) -> None:
    """Remove the addresses and the gate that an agent left on this machine when it ended.

    `path` is the agent's configuration file. The gate of services stays while a service still runs. Raises PiclusterError,
    and changes nothing, where an agent runs.
    """
    settings = read_configuration(path)
    with ExitStack() as cleanup:
        callers = ControlSocket(settings.run_dir)
        cleanup.callback(callers.close)
        keeper, _ = open_keeper(settings, BootClock())
        cleanup.callback(keeper.close)
        addresses = settings.inventory.configuration.addresses
        own = find_own_floating_addresses(addresses, keeper.interfaces() or ())
        keeper.clear_addresses([floating for floating in addresses if floating.name not in own])
        open_tcp_clients(settings).close()
        if settings.mode is Mode.KERNEL and not ServiceProcesses().is_any_running():
            gate = load_service_gate()()
            gate.remove()
            gate.close()


def become_urgent() -> Sequence[str]:
    """Request real-time priority and locked memory. To be called before the first other thread starts. Returns what the
    system refused."""
    from picluster.core.system import realtime  # noqa: PLC0415  Linux alone has it

    return tuple(realtime.enable_realtime())


def open_ports(settings: AgentConfiguration, identity: Identity, cleanup: ExitStack) -> Ports:
    """Open the agent's sockets, files and kernel interfaces, and register each with `cleanup`, which closes them."""
    clock = BootClock()
    boot = FileBootRecord(settings.run_dir, clock)
    datagrams = open_datagrams(settings.node.port, settings.hosts, settings.switch)
    cleanup.callback(datagrams.close)
    board = (sanitize_model(_read_board_property(MODEL_FILE)), sanitize_serial(_read_board_property(SERIAL_FILE)))
    beacon = open_beacon(settings.inventory, identity, datagrams.port, settings.hosts, board)
    cleanup.callback(beacon.close)
    keeper, make_gate = open_keeper(settings, clock)
    cleanup.callback(keeper.close)  # before the beacon, which takes half a second
    executor = AgentEnd(settings.run_dir, make_gate=make_gate)
    cleanup.callback(executor.close)
    clients = open_tcp_clients(settings)
    cleanup.callback(clients.close)
    orders = OrderFile(choose_orders_path(settings), settings.inventory.cluster)
    cleanup.callback(orders.close)
    return Ports(clock, datagrams, beacon, keeper, boot, executor, clients, orders, StopLockFiles(settings.run_dir))


def choose_orders_path(settings: AgentConfiguration) -> Path:
    """Return the path of the file that keeps the orders to stop and start services.

    An agent that is not installed, such as one of the demo, keeps it beside its configuration.
    """
    if settings.directory == INSTALLED_CONFIGURATION_DIR:
        return Path(ORDERS_DIR, ORDERS_FILE_NAME)
    return settings.directory / f"{settings.node.name}.{ORDERS_FILE_NAME}"


def open_tcp_clients(settings: AgentConfiguration) -> TcpClients:
    """Return the adapter that handles clients' TCP connections in the kernel; in loopback mode, one that does nothing."""
    if settings.mode is Mode.LOOPBACK:
        return NoClients()
    from picluster.agent.system.tcp_clients import KernelClients  # noqa: PLC0415  Linux alone has netlink

    return KernelClients()


def load_service_gate() -> type[ServiceGate]:
    """Import and return the class `ServiceGate`. Call it at the start: the first takeover must not wait for the card."""
    from picluster.agent.system.service_gate import ServiceGate  # noqa: PLC0415  Linux alone has netlink

    return ServiceGate


def open_keeper(settings: AgentConfiguration, clock: Clock) -> tuple[AddressKeeper, MakeGate | None]:
    """Return the address keeper for the mode, and a factory for the gate of services, which is None in loopback mode."""
    if settings.mode is Mode.LOOPBACK:
        from picluster.failover.system.loopback_keeper import LoopbackAddressKeeper  # noqa: PLC0415  one of the two is enough

        return LoopbackAddressKeeper(settings.node.name, settings.loopback_ports, clock), None
    from picluster.failover.system.address_keeper import KernelAddressKeeper  # noqa: PLC0415  Linux alone has netlink
    from picluster.failover.system.gate import Gate, KnownGeneration  # noqa: PLC0415  as above

    generation = KnownGeneration()
    return KernelAddressKeeper(clock, gate=partial(Gate, known=generation)), partial(load_service_gate(), generation)


def _read_board_property(file: Path) -> str:
    """Return a text of the device tree; empty on a machine that has none."""
    return file.read_text(encoding="ascii", errors="replace").strip("\0\n ") if file.exists() else ""


def check_board(settings: AgentConfiguration, serial_file: Path = SERIAL_FILE) -> None:
    """Raise PiclusterError if this board's serial number is not that in the inventory: its card was copied or swapped. Does
    nothing if the inventory or the board gives no serial number.

    The board's number is read from `serial_file`.
    """
    expected = settings.node.serial
    if expected is None or not serial_file.exists():
        return
    serial = _read_board_property(serial_file)
    if serial.lstrip("0").lower() != expected.lstrip("0").lower():
        raise PiclusterError(
            f"this board's serial number is {serial}, but the inventory expects {expected} for {settings.node.name}: the "
            "card was copied or moved to another Pi. If this board is the right one, correct `serial` in the inventory"
        )


def reread_configuration(path: Path) -> AgentConfiguration:
    reload_time_zone()
    return read_configuration(path)


def reconfigure_agent(agent: Agent, settings: AgentConfiguration) -> None:
    agent.reconfigure(settings)
    write_address_note(settings.run_dir, settings.inventory)


def report_refused_reload(agent: Agent, refusal: str) -> None:
    """Emit an event if a reload was refused, since no caller waits for an answer after SIGHUP.

    `refusal` is the reason. It is empty if the reload was accepted, and then nothing happens.
    """
    if refusal:
        text = f"the new configuration was rejected, so the old one stays in use: {refusal}"
        agent.emit(Event(EventKind.RECONFIGURED, Severity.BAD, text))


def write_address_note(run_dir: Path, inventory: Inventory) -> None:
    """If that fails, containers use the addresses in their units, and not those of an earlier note."""
    entries = {}
    for service in inventory.services:
        floating = inventory.configuration.find_address(service.address or "")
        if service.container and service.run is RunMode.ONCE and floating and floating.address.version == 4:
            fixed = [ports.at for ports in service.container.network.unmanaged_ports if ports.at]
            entries[service.name] = PresentAddresses(str(floating.address), service.container.door, fixed)
    with suppress(OSError):
        if entries:
            write_atomically(run_dir / NOTE_NAME, json.dumps(entries).encode(), 0o644)
            return
    with suppress(OSError):
        (run_dir / NOTE_NAME).unlink()


class NoClients:
    """A `picluster.core.interfaces.TcpClients` for agents whose addresses are not in a kernel."""

    def list_connections(self, addresses: Collection[FloatingAddress]) -> Mapping[str, Collection[TcpClient]]:
        """Return an empty list of clients for each address."""
        return {floating.name: () for floating in addresses}

    def tickle(self, floating: FloatingAddress, client: TcpClient) -> None:
        """Do nothing, since there are no connections to reset."""

    def keep_waiting(self, floating: FloatingAddress, service: str, ports: Collection[int]) -> None:
        """Do nothing, since there are no connections to hold back."""

    def let_in(self, service: str) -> None:
        """Do nothing, since no connections were held back."""

    def close(self) -> None:
        """Do nothing, since nothing is open."""
