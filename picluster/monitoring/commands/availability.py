"""Show the uptime, outages and moves of each floating address, or of each service with --services.

    picluster availability                  show the whole recorded history
    picluster availability --since 7d       show the last week; 2h, yesterday and 2026-12-10 work too
    picluster availability --svg home.svg   also save a picture

Availability is the percentage of recorded time that an address had a holder. The records are read from the
nodes over SSH. For how long they are kept, see docs/reference/retention.md.

Exit code 0: all nodes were read; 1: only some; 2: none.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_message
from picluster.core.console.glyphs import choose_glyphs
from picluster.core.console.options import Completion, flag, option
from picluster.core.console.time_arguments import TIME_EXAMPLES, parse_past_time
from picluster.core.measures import US_PER_S
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryWord
from picluster.inventory.value_reader import suggest_option
from picluster.monitoring.history.availability import Availability, as_json, measure_address
from picluster.monitoring.history.events import format_local_time
from picluster.monitoring.history.journals import READ_HISTORY_S, fetch_node_history, merge_histories
from picluster.monitoring.history.service_availability import measure_service
from picluster.monitoring.history.timeline import draw_timeline, draw_timelines_svg, summarise_availability
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import describe_outcomes, exit_code_of_outcomes, open_session

DEFAULT_WIDTH = 100
"""The width of the timeline in columns, if the output is not a terminal."""


class AvailabilityOptions(InventoryWord):
    since: datetime | None = option(
        "--since",
        parse=parse_past_time,
        metavar="TIME",
        help=f"count only from this time: {TIME_EXAMPLES} (default: all records)",
    )
    address: str | None = option(
        "--address",
        metavar="NAME",
        completes=Completion.ADDRESSES,
        help="show only this floating address, or its services (default: all)",
    )
    services: bool = flag("--services", help="show the services instead of the addresses")
    svg: Path | None = option("--svg", parse=Path, metavar="FILE", help="also save the timelines as an SVG picture")
    json: bool = flag("--json", help="print the figures and each interval as JSON")


def run(options: AvailabilityOptions) -> int:
    """Read the history of all nodes over SSH, and print the availability of each address or service; `--svg` also writes a
    picture. Nodes that cannot be read are named. The exit code says whether the nodes were read, not whether there were
    outages."""
    path, inventory = open_inventory(options.inventory)
    addresses = select_addresses(inventory, options.address)
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        outcomes = session.pool.run_on_each(
            inventory.nodes, lambda node, shell: fetch_node_history(shell, node.name), 2 * READ_HISTORY_S
        )
    for line in describe_outcomes({name: outcome for name, outcome in outcomes.items() if not outcome.ok}, ""):
        show_message(line)
    if node_histories := [outcome.value for outcome in outcomes.values() if outcome.value is not None]:
        history = merge_histories(node_histories)
        since_us = history.since_us if options.since is None else round(options.since.timestamp() * 1e6)
        if history.since_us > since_us + US_PER_S:
            show_message(f"there are no records before {format_local_time(history.since_us)}; that time is not counted")
        availabilities = [measure_address(address, history.story, since_us, history.until_us) for address in addresses]
        if options.services:
            unread_nodes = {name for name, outcome in outcomes.items() if not outcome.ok}
            availabilities = [
                measure_service(
                    service.name,
                    history.story,
                    since_us,
                    history.until_us,
                    absent=unread_nodes & find_candidate_nodes(inventory, service),
                )
                for service in inventory.services
                if options.address in (None, service.address)
            ]
        print_availabilities(availabilities, options.svg, in_json=options.json)
    return exit_code_of_outcomes(outcomes.values())


def find_candidate_nodes(inventory: Inventory, service: Service) -> set[str]:
    """Return the names of the nodes that may run the service: the candidates of its address, or all if it has none."""
    floating = inventory.configuration.find_address(service.address or "")
    return set(inventory.node_names if floating is None else floating.candidate_names)


def select_addresses(inventory: Inventory, name: str | None) -> list[str]:
    """Return the named floating address as a list of one name, or the names of all addresses if `name` is None.

    Raises PiclusterError if the inventory has no such address.
    """
    names = [floating.name for floating in inventory.configuration.addresses]
    if name is None:
        return names
    if name not in names:
        raise PiclusterError(f"there is no floating address {name} in the inventory. {suggest_option(name, names)}")
    return [name]


def print_availabilities(availabilities: Sequence[Availability], svg: Path | None, *, in_json: bool) -> None:
    """Print a summary and a timeline for each availability, or only JSON with `in_json`. In both cases, write a picture to
    the file `svg` if it is given."""
    if svg:
        svg.write_text(draw_timelines_svg(availabilities), encoding="utf-8")
    if in_json:
        print(json.dumps([as_json(availability) for availability in availabilities], indent=2))
        return
    width = (os.get_terminal_size().columns if sys.stdout.isatty() else 0) or DEFAULT_WIDTH
    glyphs = choose_glyphs(sys.stdout.encoding)
    for number, availability in enumerate(availabilities):
        heading, *details = summarise_availability(availability)
        lines = [
            f"{availability.address}: {heading}",
            *draw_timeline(availability, width, glyphs),
            *(f"  {line}" for line in details),
        ]
        print("\n".join([*([""] if number else []), *map(glyphs.clean, lines)]))


COMMAND = Command(AvailabilityOptions, run, only_looks=True)
