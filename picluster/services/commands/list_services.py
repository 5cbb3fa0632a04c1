"""`picluster services` and `picluster ps`: asks the cluster for its services, once or every second."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import NoReturn

from picluster.agent.commands.agent_access import (
    RunDirOption,
    read_local_status,
    uses_local_agent,
)
from picluster.agent.commands.observer_session import (
    ObserverOptions,
    observe_cluster,
    open_feed,
)
from picluster.core.console.command import Command
from picluster.core.console.options import JsonOption, flag
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.dashboard.commands.status import advise_if_no_node_answered
from picluster.errors import PiclusterError
from picluster.inventory.apps import refuse_inactive_service, services_named
from picluster.inventory.commands.expansion_cache import read_inventory_for_listing
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_inventory
from picluster.services.commands.service_lines import print_service_states
from picluster.services.commands.service_options import OptionalServiceArgument

WATCH_S = 1.0


class ListOptions(ObserverOptions, RunDirOption, JsonOption):
    watch: bool = flag("-w", "--watch", help="refresh the list every second until Ctrl-C")


class PsOptions(ListOptions, OptionalServiceArgument):
    pass


def run_list(options: ListOptions) -> int:
    """Run `picluster services`: print the state of all services, and return the exit code."""
    return list_services(options, partial(print_service_states, as_json=options.json))


def run_ps(options: PsOptions) -> int:
    """Run `picluster ps`: print a table of all apps, or the state of the named one, and return the exit code."""
    name = options.service
    if name and "/" in name and not uses_local_agent(options.inventory, options.run_dir):
        # Only the inventory knows which container has the app's own name.
        inventory = read_inventory(find_inventory(options.inventory))
        refuse_inactive_service(inventory, name)
        for service in services_named(inventory, name):
            name = f"{service.app}/{service.name}"
    return list_services(options, partial(print_service_states, as_json=options.json, name=name, is_brief=True))


def list_services(options: ListOptions, show: Callable[[ClusterSnapshot], int]) -> int:
    """Show the cluster's state once and return the exit code of `show`, or with `--watch` every second until Ctrl-C.

    Raises PiclusterError if no node answers.
    """
    run_dir = options.run_dir
    is_local = uses_local_agent(options.inventory, run_dir)
    if options.watch and is_local:
        _watch_services(lambda: show(read_local_status(run_dir).cluster), as_json=options.json)
    if options.watch:
        with closing(open_feed(options)) as feed:
            _watch_services(lambda: show(feed.latest()), as_json=options.json)
    if is_local:
        snapshot = read_local_status(run_dir).cluster
    else:
        snapshot, _ = observe_cluster(options, strangers=False, reader=read_inventory_for_listing)
    if problem := advise_if_no_node_answered(snapshot):
        raise PiclusterError(problem)
    return show(snapshot)


def _watch_services(show: Callable[[], int], *, as_json: bool) -> NoReturn:
    """Redraw the list until Ctrl-C. Without a terminal, each list is printed below the one before."""
    while True:
        if sys.stdout.isatty() and not as_json:
            print("\x1b[H\x1b[2J", end="")
        show()
        time.sleep(WATCH_S)


LIST = Command(ListOptions, run_list, only_looks=True)
PS = Command(PsOptions, run_ps, only_looks=True)
