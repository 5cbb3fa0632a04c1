"""The units of scheduled commands, for each node that can run their app."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace

from picluster.agent.install.companion import UNITS
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import Service
from picluster.core.timed_commands import TimedCommand
from picluster.inventory.apps import apps_of
from picluster.provision import restarts
from picluster.provision.node_context import NodeContext
from picluster.provision.resources import HEADING, Resource
from picluster.services.install.node_services import PART
from picluster.services.install.service_resources import ServiceFile, file_entry, unit_entry
from picluster.services.timers.places import COMMANDS, RUNNER, name_unit
from picluster.services.timers.schedule import parse_schedule


def list_timer_resources(context: NodeContext, service: Service) -> Iterator[Resource]:
    for timed in _list_commands(context, service):
        command, unit, timer = _build_files(timed, context.node.name)
        yield from (command, unit, timer, restarts.Service(PART, timer.unit, (timer,)))


def list_timer_entries(context: NodeContext, service: Service) -> Iterator[str]:
    """Yield the entries of the node's list for the service's scheduled commands, so that `Leftovers` removes only others."""
    for timed in _list_commands(context, service):
        for file in _build_files(timed, context.node.name):
            yield from (unit_entry(file.unit), file_entry(file.path))


def _list_commands(context: NodeContext, service: Service) -> Iterator[TimedCommand]:
    """Yield the service's scheduled commands, each with a time zone: nodes with different ones would run it at different
    times."""
    app = apps_of(context.inventory).get(service.app)
    for timed in app.timers if app else ():
        if timed.service == service.name:
            yield replace(timed, time_zone=timed.time_zone or context.inventory.system.time_zone or "UTC")


def _build_files(timed: TimedCommand, node: str) -> tuple[ServiceFile, ServiceFile, ServiceFile]:
    unit = name_unit(timed.full_name, "service")
    timer = name_unit(timed.full_name, "timer")
    path = f"{COMMANDS}/{timed.full_name}.json"
    heading = f"{HEADING}[Unit]\nDescription=picluster: the timed command {timed.name} of {timed.app}\n\n"
    # Without the last two settings, its starts would fill the journal.
    settings = f"[Service]\nType=oneshot\nExecStart={RUNNER} {path} {node}\nLogLevelMax=notice\nSyslogLevel=warning\n"
    calendars = "".join(
        f"OnCalendar={times}\n" for times in parse_schedule(timed.schedule).format_calendars(timed.time_zone)
    )
    times = f"[Timer]\n{calendars}AccuracySec=100ms\n\n[Install]\nWantedBy=timers.target\n"
    meaning = f'{timed.app} runs {timed.name} at "{timed.schedule}", in the time zone {timed.time_zone}'
    return (
        ServiceFile(PART, path, json.dumps(to_plain(timed)).encode(), 0o600, secret=True, unit=timer),
        ServiceFile(PART, f"{UNITS}/{unit}", (heading + settings).encode(), unit=unit),
        ServiceFile(PART, f"{UNITS}/{timer}", (heading + times).encode(), meaning=meaning, unit=timer),
    )
