"""Show where each service runs and which node would take over. Add, stop, start and remove services.

    picluster services                  list all services; --watch refreshes until Ctrl-C
    picluster services add              list the recipes; `add dns` adds one to the inventory
    picluster services add ./immich     add an app: the folder with its Docker Compose file
    picluster services copy immich      bring the data that it had; --from USER@HOST:FOLDER for another machine
    picluster services import FILE      copy the services of a Compose file into the inventory, once
    picluster services remove immich    take it out of the inventory; its data stays, until you add --delete-data
    picluster services update           look for newer container images; `picluster up` installs them
    picluster services rollback home    go back to the version and the data from before its last update
    picluster services stop home        stop it on all nodes until you start it again
    picluster services start home
    picluster services restart home     restart it, one node at a time if it runs on several
    picluster services logs home -f     follow its log
    picluster services exec immich/database -- psql     run a command in a container, wherever it is

An app's name stands for all of its containers, and immich/database for one.
See docs/guides/services.md, docs/guides/updates.md, docs/guides/recipes.md and docs/guides/compose.md.

Exit code 0: all services run; 1: one does not; 2: no node answered.
"""

from __future__ import annotations

import argparse
import json
import shlex
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING

from picluster.agent.commands.agent_commands import add_run_dir, agent_status, asks_here, tell_agent
from picluster.agent.commands.observer_session import add_observing, joined, observed, seconds
from picluster.core.console.dialogue import show_lines
from picluster.core.console.time_arguments import count
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.serialization import plain
from picluster.core.model.services import Run, Service
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.maintenance import told_maintenance
from picluster.core.texts.services import severity, told_failover, told_place, told_reason, told_successor
from picluster.dashboard.commands.status import told, unheard
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.inventory.files import read_inventory
from picluster.inventory.value_reader import suggestion

if TYPE_CHECKING:
    from picluster.provision.nodes.pool import NodePool
    from picluster.services.control import Cluster

DEEDS = ("add", "import", "update", "rollback", "stop", "start", "restart", "logs", "exec", "copy", "remove")
SIGNS = {Severity.INFO: "✓", Severity.WARNING: "!", Severity.BAD: "✗"}
WATCH_S = 1.0
ON_A_NODE = "/etc/picluster/cluster.toml"

Apps = Mapping[str, Service]
"""The services that are parts of apps, by their names."""
NO_APPS: Apps = MappingProxyType({})


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("do", nargs="?", choices=DEEDS, help="what to do (default: list all services)")
    parser.add_argument("service", nargs="?", metavar="SERVICE", help="an app or service; add, import: a Compose file")
    parser.add_argument("command", nargs="*", metavar="-- COMMAND", help="exec: the command (default: sh)")
    add_inventory_option(parser, "the cluster's inventory")
    add_observing(parser)
    add_run_dir(parser)
    parser.add_argument("--wait", type=seconds, default=3.0, metavar="S", help="how long to listen at most (default: 3)")
    parser.add_argument("-w", "--watch", action="store_true", help="refresh every second until Ctrl-C")
    parser.add_argument("-f", "--follow", action="store_true", help="logs: follow new lines")
    parser.add_argument("-n", "--lines", type=count, default=50, metavar="N", help="logs: number of lines (default: 50)")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=ANSWER", help="add, import: answer a question")
    parser.add_argument("--dry-run", action="store_true", help="only show what would be changed")
    parser.add_argument(
        "--from", dest="source", metavar="FOLDER", help="copy: where its Compose file was, also USER@HOST:FOLDER"
    )
    parser.add_argument(
        "--delete-data", action="store_true", help="remove: delete what it has left; without a name, list it"
    )
    parser.add_argument("--keep-data", action="store_true", help="rollback: keep the present data")
    parser.add_argument("-y", "--yes", action="store_true", help="add, import: accept all defaults; others: do not ask")
    parser.add_argument("--json", action="store_true", help="print everything as JSON")


def run(arguments: argparse.Namespace) -> int:
    if arguments.command and arguments.do != "exec":
        raise PiclusterError(f"one at a time: {arguments.service}, or {arguments.command[0]}?")
    if arguments.do is None:
        return (
            watch(arguments) if arguments.watch else show(look(arguments), as_json=arguments.json, apps=apps_in(arguments))
        )
    if arguments.do == "add":
        from picluster.services.commands.add_service import add_service  # noqa: PLC0415  nodes need none of it

        return add_service(arguments)
    if arguments.do == "update":
        from picluster.services.commands.update_images import update_images  # noqa: PLC0415  nodes need none of it

        return update_images(arguments)
    if arguments.do == "import":
        from picluster.services.commands.import_services import import_services  # noqa: PLC0415  as above

        return import_services(arguments)
    if arguments.delete_data and arguments.do == "remove":
        from picluster.services.commands.left_data import delete_data  # noqa: PLC0415  as above

        return delete_data(arguments)
    if arguments.service is None:
        raise PiclusterError(f"which service? Name one: picluster services {arguments.do} NAME")
    if arguments.do == "rollback":
        from picluster.services.commands.rollback import rollback  # noqa: PLC0415  as above

        return rollback(arguments)
    if arguments.do == "remove":
        from picluster.services.commands.remove_service import remove_service  # noqa: PLC0415  as above

        return remove_service(arguments)
    if arguments.do == "copy":
        from picluster.services.commands.copy_data import copy_data  # noqa: PLC0415  as above

        return copy_data(arguments)
    if arguments.do == "exec":
        from picluster.services.commands.in_container import run_in_container  # noqa: PLC0415  as above

        return run_in_container(arguments)
    return show_logs(arguments) if arguments.do == "logs" else act(arguments)


# ── the list ────────────────────────────────────────────────────────────────────────────────────────────────────────────


def look(arguments: argparse.Namespace) -> ClusterSnapshot:
    """Raises PiclusterError where nobody is heard."""
    snapshot = (told(arguments) if asks_here(arguments) else observed(arguments, strangers=False))[0]
    if words := unheard(snapshot):
        raise PiclusterError(words)
    return snapshot


def inventory_at_hand(arguments: argparse.Namespace) -> Inventory | None:
    """The user's, or on a node its copy, if that may be read."""
    try:
        return read_inventory(arguments.inventory or Path(ON_A_NODE))
    except InventoryError:
        return None


def apps_in(arguments: argparse.Namespace) -> Apps:
    inventory = inventory_at_hand(arguments)
    return {service.name: service for service in inventory.services if service.app} if inventory else {}


def show(snapshot: ClusterSnapshot, *, as_json: bool, apps: Apps = NO_APPS) -> int:
    if as_json:
        found = [
            {**words_of(snapshot, one), "app": apps[one.name].app if one.name in apps else None} for one in snapshot.services
        ]
        print(json.dumps(found, indent=2))
    else:
        show_lines(*lines_of(snapshot, apps))
    return 0 if all(severity(service) is Severity.INFO for service in snapshot.services) else 1


def entries_of(snapshot: ClusterSnapshot, apps: Apps) -> Iterator[tuple[str, ServiceView]]:
    """An app whose containers are all in the same state is one entry, with the view of one that has its data."""
    groups: dict[tuple[bool, str], list[ServiceView]] = {}
    for view in snapshot.services:
        groups.setdefault((True, apps[view.name].app) if view.name in apps else (False, view.name), []).append(view)
    for (is_app, name), views in groups.items():
        if is_app and len({(view.runs_on, view.stopped) for view in views}) == 1 and (views[0].runs_on or views[0].stopped):
            first = max(views, key=lambda view: (severity(view) is not Severity.INFO, bool(apps[view.name].volumes)))
            if not any(one.state.is_trouble for view in views for one in view.nodes):
                yield name, replace(first, sites=tuple(site for view in views for site in view.sites))
                continue
        yield from ((f"{name}/{view.name.removeprefix(f'{name}-')}" if is_app else name, view) for view in views)


def lines_of(snapshot: ClusterSnapshot, apps: Apps = NO_APPS) -> Iterator[str]:
    """Some for each service: how it is, why there, and what then."""
    if not snapshot.services:
        yield "the inventory has no services; docs/guides/services.md shows how to write one"
    if maintenance := told_maintenance(snapshot.nodes):
        yield f"! {maintenance}"
    entries = list(entries_of(snapshot, apps))
    width = max((len(name) for name, _ in entries), default=0)
    for name, service in entries:
        yield f"{SIGNS[severity(service)]} {name:<{width}}  {told_place(service)}"
        before = " " * (width + 4)
        if service.stopped:
            yield f"{before}start it again: picluster services start {name}"
        if service.sites:
            yield f"{before}open it: {', '.join(service.sites)}"
        if reason := told_reason(snapshot, service):
            yield f"{before}{reason}"
        if failover := told_failover(snapshot, service):
            yield f"{before}{failover}"


def words_of(snapshot: ClusterSnapshot, service: ServiceView) -> dict[str, object]:
    return {
        "service": service.name,
        "runs": bool(service.runs_on),
        "well": severity(service) is Severity.INFO,
        "stopped_by_hand": service.stopped,
        "runs_on": list(service.runs_on),
        "address": service.address,
        "unit": service.unit,
        "run": service.run.value,
        "state": told_place(service),
        "reason": told_reason(snapshot, service),
        "if_it_died": told_successor(snapshot, service),
        "nodes": plain(service.nodes),
        "sites": list(service.sites),
    }


def watch(arguments: argparse.Namespace) -> int:
    """Where there is no terminal, what has changed comes below."""
    if asks_here(arguments):
        return draw(lambda: told(arguments)[0], as_json=arguments.json, apps=apps_in(arguments))
    feed = joined(arguments)
    try:
        return draw(feed.latest, as_json=arguments.json, apps=apps_in(arguments))
    finally:
        feed.close()


def draw(latest: Callable[[], ClusterSnapshot], *, as_json: bool, apps: Apps = NO_APPS) -> int:
    while True:
        snapshot = latest()
        if sys.stdout.isatty() and not as_json:
            print("\x1b[H\x1b[2J", end="")
        show(snapshot, as_json=as_json, apps=apps)
        time.sleep(WATCH_S)


# ── one of them ─────────────────────────────────────────────────────────────────────────────────────────────────────────


class Here:
    """The cluster through the agent of this node."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self._arguments = arguments

    def snapshot(self) -> ClusterSnapshot:
        return told(self._arguments)[0]

    def ask(self, node: str | None, request: Mapping[str, str]) -> None:
        own = agent_status(self._arguments).node
        if node not in (None, own):
            what = f"{request['service']} runs on {node}, and this is {own}"
            raise PiclusterError(f"{what}: say it there, or on the machine that has the inventory")
        tell_agent(self._arguments, **request)


def act(arguments: argparse.Namespace) -> int:
    """On a node its agent is asked, elsewhere one over SSH."""
    from picluster.services.control import Remote  # noqa: PLC0415  the list does not need it

    if asks_here(arguments):
        return act_on(Here(arguments), inventory_at_hand(arguments), arguments)
    from picluster.provision.commands.chosen_nodes import opened  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.provision.commands.console import watcher_for  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.provision.commands.ssh_session import session  # noqa: PLC0415  SSH is loaded where it is wanted

    path, inventory = opened(arguments)
    with session(path, inventory, watcher_for(inventory.nodes, quiet=True)) as there:
        return act_on(Remote(there.pool, inventory.nodes), inventory, arguments)


def act_on(cluster: Cluster, inventory: Inventory | None, arguments: argparse.Namespace) -> int:
    names = [service.name for service in services_named(inventory, arguments.service)] if inventory else []
    views = change_all(cluster, arguments.do, names or [arguments.service])
    return max(finish(view, arguments.do, arguments.service) for view in views)


def change_all(cluster: Cluster, do: str, names: Sequence[str]) -> list[ServiceView]:
    """`names` are in the order of their start. It ends with one that does not start, since others may wait for that."""
    from picluster.services.control import change  # noqa: PLC0415  as above

    for name in names if do == "start" and len(names) > 1 else ():
        cluster.ask(None, {"do": "start-service", "service": name})  # one may answer only when a later one runs
    views = []
    for name in reversed(names) if do == "stop" else names:
        views.append(change(cluster, do, name))
        if do != "stop" and not views[-1].runs_on:
            break
    return views


def known(inventory: Inventory, name: str, path: Path) -> tuple[Service, ...]:
    """The services with this name. Raises PiclusterError if there are none."""
    if found := services_named(inventory, name):
        return found
    names = list(dict.fromkeys(word for service in inventory.services for word in (service.app, service.name) if word))
    raise PiclusterError(f"there is no service {name} in {path}. {suggestion(name, names)}")


def finish(service: ServiceView, do: str, name: str = "") -> int:
    """Tell how it is now. `name` is what the user called it, or its app."""
    done = service.stopped if do == "stop" else bool(service.runs_on)
    if do == "restart" and service.run is Run.EVERYWHERE:  # it ends at the first node where the service does not come back
        done = done and not any(report.state.is_trouble for report in service.nodes)
    more = f", until picluster services start {name or service.name}" if do == "stop" else ""
    show_lines(f"{'✓' if done else '✗'} {service.name} {told_place(service)}{more}")
    return 0 if done else 1


def show_logs(arguments: argparse.Namespace) -> int:
    from picluster.provision.commands.chosen_nodes import opened  # noqa: PLC0415  as above
    from picluster.provision.commands.console import Prefixed  # noqa: PLC0415  as above
    from picluster.provision.commands.ssh_session import session  # noqa: PLC0415  as above

    path, inventory = opened(arguments)
    names = [service.name for service in known(inventory, arguments.service, path)]
    with session(path, inventory, Prefixed(inventory.nodes)) as there:
        return print_logs(there.pool, inventory.nodes, arguments, names)


def print_logs(pool: NodePool, nodes: Sequence[Node], arguments: argparse.Namespace, parts: Sequence[str] = ()) -> int:
    """Of the nodes on which it runs; where it runs on none, of those on which it could."""
    from picluster.monitoring.commands.logs import journal  # noqa: PLC0415  as above
    from picluster.provision.nodes.privileges import READS_JOURNAL  # noqa: PLC0415  as above
    from picluster.provision.nodes.run_command import run_everywhere, worst  # noqa: PLC0415  as above
    from picluster.services.control import Remote, places, view_of  # noqa: PLC0415  as above

    snapshot = Remote(pool, nodes).snapshot()
    first, *others = views = [view_of(snapshot, name) for name in parts or [arguments.service]]
    names = [node for view in views for node in places(view)] or [one.node for one in first.nodes]
    command = journal(arguments.lines, follow=arguments.follow, unit=first.unit)
    command += "".join(f" --unit={shlex.quote(view.unit)}" for view in others)
    chosen = [node for node in nodes if node.name in names]
    return worst(run_everywhere(pool, chosen, command, enough=READS_JOURNAL).values())
