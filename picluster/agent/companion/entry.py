"""Starts the companion's parts with their adapters: the only module in `picluster.agent.companion` that chooses adapters."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.event_history import History
from picluster.agent.companion.workers import Part, Worker, begin, end
from picluster.agent.configuration import Place
from picluster.agent.requests import SensorReadings
from picluster.agent.system.beside_agent import client_of, read_settled, reloading
from picluster.agent.system.history_file import HistoryFile
from picluster.agent.system.sensors import Sensors
from picluster.agent.system.sensors.calls import is_synchronised
from picluster.core.model.vitals import Vitals
from picluster.core.signal_orders import Order
from picluster.core.system.daemon import Daemon
from picluster.errors import ControlError
from picluster.failover.system.boot_state import this_boot
from picluster.features import parts

Look = Callable[[], Vitals]
PERIOD_S = 5.0
"""Interval between reports. The agent drops readings that are older than half a minute."""


def report_sensors(sensors: Callable[[], Vitals], watch: AgentClient, period_s: float = PERIOD_S) -> None:
    """Report until the companion stops. If no agent answers, that reading is dropped."""
    while not watch.ended:
        vitals = sensors()
        with suppress(ControlError):
            watch.ask(SensorReadings(vitals))
        watch.rest(period_s)


def run_companion(path: Path, history: Path | None = None) -> None:
    """Run until a signal asks to stop. `path` is the agent's configuration file. It names the cluster's key, too, which is
    not read here, since browsers connect to this process. Events are stored in the directory `history`, if it exists.
    Raises InventoryError where the configuration or the inventory cannot be read."""
    daemon = Daemon()
    while work(path, daemon, history) is Order.RELOAD:
        pass


def work(path: Path, daemon: Daemon, history: Path | None = None) -> Order:
    """Run all parts until there is a signal or the files change; the caller then starts them anew with the new files."""
    place, digest = read_settled(path)
    watch = client_of(place)
    kept = opened(history)
    threads_wanted = [*wanted(place, watch, kept.seeing if kept else lambda sensors: sensors)]
    if kept is not None:
        watch.hearers.append(kept.hear)
        threads_wanted.append(Part("history", partial(kept.work, watch)))
    begin((Part("agent", watch.listen),), watch)  # not joined: it has nothing to clean up, and still receives last events
    threads = begin(threads_wanted, watch)
    with reloading(daemon, path, place, digest):
        order = daemon.run()
    if kept is not None:
        kept.awaits_goodbye = order is Order.STOP
    end(threads, watch)
    return order


def wanted(place: Place, watch: AgentClient, seeing: Callable[[Look], Look] = lambda sensors: sensors) -> Iterator[Part]:
    """The parts that this node's inventory asks for. Each is imported only where it is needed, to save memory on a Pi Zero.
    `seeing` wraps the function that reads the sensors."""
    addresses = place.inventory.configuration.addresses
    interfaces = sorted({place.inventory.interface(place.node.name, floating) for floating in addresses})
    yield Part("sensors", partial(report_sensors, seeing(Sensors(interfaces).read), watch))
    for worker in parts("worker", Worker):
        yield from worker.threads(place, watch)


def opened(directory: Path | None) -> History | None:
    """The event history in this directory; None where the directory does not exist."""
    if directory is None or not directory.is_dir():
        return None
    return History(HistoryFile(directory), this_boot(), is_synchronised)
