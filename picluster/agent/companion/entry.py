"""Starts the companion's parts with their adapters: the only module in `picluster.agent.companion` that chooses adapters."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.event_history import EventHistory
from picluster.agent.companion.workers import CompanionPart, Worker, start_parts, stop_parts
from picluster.agent.configuration import NodeSettings
from picluster.agent.requests import CompanionParts, SensorReadings
from picluster.agent.system.agent_followers import make_agent_client, read_settings_with_digest, reload_on_change
from picluster.agent.system.history_file import HistoryFile
from picluster.agent.system.sensors import Sensors
from picluster.agent.system.sensors.calls import is_synchronised
from picluster.core.model.vitals import Vitals
from picluster.core.signal_orders import Order
from picluster.core.system.daemon import Daemon
from picluster.errors import ControlError, PiclusterError
from picluster.failover.system.boot_state import read_kernel_boot_id
from picluster.features import load_feature_parts

ReadSensors = Callable[[], Vitals]
PERIOD_S = 5.0
"""Interval between reports. The agent drops readings that are older than half a minute."""
STATUS_PERIOD_S = 20.0
"""The longest time between two reports on the companion's parts, which the agent drops after half a minute too."""
STATUS_PAUSE_S = 0.25
SOFTWARE_PERIOD_S = 300.0


def report_sensors(sensors: Callable[[], Vitals], client: AgentClient, period_s: float = PERIOD_S) -> None:
    """Send sensor readings to the agent at intervals until the companion stops. A reading is dropped if no agent answers.

    `sensors` is called for each reading, and `period_s` is the pause between two.
    """
    while not client.ended:
        vitals = sensors()
        with suppress(ControlError):
            client.ask(SensorReadings(vitals))
        client.rest(period_s)


def report_parts(client: AgentClient, digest: str) -> None:
    """Tell the agent which parts work, until the companion stops: after each event, which may be a change of a part or the
    start of an agent, and at intervals."""
    while not client.ended:
        client.rest(STATUS_PAUSE_S)  # events come in bursts, and the built-in LEDs open meanwhile
        with suppress(ControlError):
            client.ask(CompanionParts(client.parts.build_status(digest)))
        client.wait(STATUS_PERIOD_S)


def describe_changed_python(environment: Path) -> str:
    """Return the cause and the fix if the virtual environment's interpreter has another version now, or else "".

    The running process cannot tell by its own version, since it may be older than the upgrade.
    """
    built = next(environment.glob("lib/python3.*/site-packages/picluster_toolkit-*.dist-info"), None)
    present = re.fullmatch(r"python(3\.\d+)", (environment / "bin/python3").resolve().name)
    if built is None or present is None or built.parents[1].name == present[0]:
        return ""
    return f"Python has changed from {built.parents[1].name.removeprefix('python')} to {present[1]}. Run: picluster up"


def check_software(client: AgentClient) -> None:
    """Raise PiclusterError as soon as the system has another Python. `up` then builds the software for it."""
    while not client.ended:
        if change := describe_changed_python(Path(sys.prefix)):
            raise PiclusterError(change)
        client.rest(SOFTWARE_PERIOD_S)


def run_companion(path: Path, history: Path | None = None) -> None:
    """Run the companion until a signal asks it to stop, and restart its parts whenever its files change.

    `path` is the agent's configuration file. It names the cluster's key too, which is not read here, since browsers connect
    to this process. Events are stored in the directory `history`, if it exists. Raises InventoryError if the configuration
    or the inventory cannot be read.
    """
    daemon = Daemon()
    while run_parts(path, daemon, history) is Order.RELOAD:
        pass


def run_parts(path: Path, daemon: Daemon, history: Path | None = None) -> Order:
    """Run all parts of the companion until there is a signal or the files change. Returns whether to stop or to reload.

    `path` is the agent's configuration file. If `history` is an existing directory, the agent's events are written there
    too.
    """
    settings, digest = read_settings_with_digest(path)
    client = make_agent_client(settings)
    event_history = open_event_history(history)
    parts_to_run = [
        *list_companion_parts(settings, client, event_history.wrap_sensors if event_history else lambda sensors: sensors)
    ]
    parts_to_run.append(CompanionPart("status", partial(report_parts, client, digest)))
    parts_to_run.append(CompanionPart("software check", partial(check_software, client)))
    if event_history is not None:
        client.listeners.append(event_history.receive_message)
        parts_to_run.append(CompanionPart("history", partial(event_history.keep_writing, client)))
    start_parts(
        (CompanionPart("agent", client.listen),), client
    )  # not joined: it has nothing to clean up, and still receives last events
    threads = start_parts(parts_to_run, client)
    with reload_on_change(daemon, path, settings, digest):
        order = daemon.run()
    if event_history is not None:
        event_history.awaits_stop_event = order is Order.STOP
    stop_parts(threads, client)
    return order


def list_companion_parts(
    settings: NodeSettings, client: AgentClient, wrap_sensors: Callable[[ReadSensors], ReadSensors] = lambda sensors: sensors
) -> Iterator[CompanionPart]:
    """Yield the parts of the companion that this node's inventory asks for.

    Each is imported only where it is needed, to save memory on a Pi Zero. `wrap_sensors` wraps the function that reads the
    sensors.
    """
    addresses = settings.inventory.configuration.addresses
    interfaces = sorted({settings.inventory.interface(settings.node.name, floating) for floating in addresses})
    sensors = Sensors(interfaces, states=client.parts)
    yield CompanionPart("sensors", partial(report_sensors, wrap_sensors(sensors.read), client))
    for worker in load_feature_parts("worker", Worker):
        yield from worker.threads(settings, client)


def open_event_history(directory: Path | None) -> EventHistory | None:
    """Return the event history in this directory; None if there is no such directory."""
    if directory is None or not directory.is_dir():
        return None
    return EventHistory(HistoryFile(directory), read_kernel_boot_id(), is_synchronised)
