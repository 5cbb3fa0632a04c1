"""Show where each service runs and which node would take over. Add, stop, start and remove services.

An app's name stands for all of its containers, and immich/database for one.
See docs/guides/services.md, docs/guides/updates.md, docs/guides/recipes.md and docs/guides/compose.md.

Exit code 0: all services run; 1: one does not; 2: no node answered.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.commands.agent_commands import add_run_dir, asks_here, own_agent
from picluster.agent.commands.observer_session import add_observing, joined, observed, seconds
from picluster.core.balance import describe_balance_hint
from picluster.core.conditions.cluster import failure_of, of_kind
from picluster.core.conditions.condition import Kind
from picluster.core.conditions.rehearsals import rehearsal_on
from picluster.core.conditions.services import severity_of
from picluster.core.conditions.successors import succession
from picluster.core.console.dialogue import show_lines
from picluster.core.console.parts import Part
from picluster.core.console.time_arguments import add_log_options
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import plain
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import listed
from picluster.core.texts.app_rows import entries_of, whole_app
from picluster.core.texts.maintenance import describe_maintenance
from picluster.core.texts.service_data import describe_copy_age
from picluster.core.texts.services import (
    describe_failover,
    describe_place,
    describe_reason,
    describe_successor,
    is_well,
    takeover_json,
)
from picluster.dashboard.commands.status import fetch_status, unheard
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.inventory.files import read_inventory
from picluster.inventory.value_reader import suggestion
from picluster.services.commands.start_stop import carry_out_order

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents

VERB_PARTS = {
    "": Part(
        "", "list all services", "--watch --json --wait --host --key-file --run-dir", "apps.commands.services.list_services"
    ),
    "ps": Part(
        "[NAME]",
        "the same, or only one",
        "--watch --json --wait --host --key-file --run-dir",
        "apps.commands.services.list_services",
    ),
    "add": Part(
        "[RECIPE|FOLDER]",
        "add a recipe, apps from folders with Compose files, or those of a Docker",
        "--from --set --yes --dry-run --json",
        "apps.commands.add_service.add_service",
        "Without a name, it lists the recipes. See docs/guides/recipes.md and docs/guides/moving-in.md.",
    ),
    "copy": Part(
        "APP",
        "bring the data that an app had before",
        "--from --stopped --yes --dry-run",
        "apps.commands.copy_data.copy_data",
    ),
    "export": Part(
        "APP", "give an app and its data to a machine with Docker", "--to --yes --dry-run", "apps.commands.services.export"
    ),
    "import": Part(
        "FILE",
        "copy the services of a Compose file into the inventory, once",
        "--set --yes --dry-run --json",
        "apps.commands.import_services.import_services",
    ),
    "remove": Part(
        "[NAME]",
        "take a service out of the inventory; its data stays",
        "--delete-data --yes --dry-run --json",
        "apps.commands.services.remove",
    ),
    "update": Part(
        "[NAME]",
        "look for newer images and tags; `picluster up` installs them",
        "--to --yes --dry-run --json",
        "services.commands.update_images.update_images",
    ),
    "renew": Part(
        "[NAME]",
        "bring the fixes of its recipe to a service; your changes stay",
        "--set --yes --dry-run",
        "apps.commands.renew_service.renew_service",
    ),
    "password": Part(
        "NAME",
        "change the password of a service from a recipe, also on the Pis",
        "--yes",
        "apps.commands.change_password.change_password",
        "It asks for the new one; with --yes one is made up.",
    ),
    "rollback": Part(
        "NAME",
        "go back to the version and the data from before the last update",
        "--keep-data --yes --dry-run --json",
        "services.commands.rollback.rollback",
    ),
    "kept": Part(
        "[NAME]",
        "list the data that was set aside, bring some back, or delete it",
        "--restore --into --any-version --delete --yes --dry-run --json",
        "services.commands.kept_data.kept_data",
    ),
    "rehearse": Part(
        "[NAME]",
        "let the successor try now whether it could start an app",
        "--json",
        "services.commands.rehearse_takeovers.rehearse_takeovers",
        "Exit code 0: each was tried, and answered. See docs/guides/takeovers.md.",
    ),
    "accept": Part(
        "NAME",
        "start it on an older copy of its data, or in a version that has had no trial",
        "--yes --dry-run",
        "services.commands.accept_version.accept_version",
    ),
    **{
        name: Part(
            "NAME",
            summary,
            "--dry-run --run-dir",
            "apps.commands.services.act",
            "No effect here:\n  --host, --key-file, --wait, --json",
        )
        for name, summary in (
            ("stop", "stop a service on all nodes until you start it again"),
            ("start", "start a service that was stopped"),
            ("restart", "restart a service, one node at a time if it runs on several"),
        )
    },
    "logs": Part("NAME", "show the log of a service", "--follow --lines --since --all", "services.commands.logs.show_logs"),
    "exec": Part(
        "NAME [COMMAND]",
        "run a command (default: sh) in a container",
        "--user --workdir --env --no-tty",
        "services.commands.in_container.run_in_container",
        "As with Docker, -w is --workdir, and options stand before the name. -it is understood, and not needed.",
    ),
}
"""A new part is one entry here. Its options are declared in `add_arguments`."""
READING_PARTS = ("", "ps", "logs")
"""These parts change nothing, so `--dry-run` is harmless with them."""
SIGNS = {Severity.INFO: "✓", Severity.WARNING: "!", Severity.BAD: "✗"}
WATCH_S = 1.0
FEW = 3
"""From so many on, services that lack a successor for one cause are named together."""
ON_A_NODE = "/etc/picluster/cluster.toml"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("do", nargs="?", choices=[name for name in VERB_PARTS if name], metavar="PART")
    parser.add_argument("service", nargs="?", metavar="NAME")
    parser.add_argument("command", nargs="*", metavar="-- COMMAND")
    add_inventory_option(parser, "the cluster's inventory")
    add_observing(parser)
    add_run_dir(parser)
    parser.add_argument("--wait", type=seconds, default=3.0, metavar="S", help="how long to listen at most (default: 3)")
    parser.add_argument("-w", "--watch", action="store_true", help="refresh every second until Ctrl-C")
    add_log_options(parser)
    parser.add_argument("-u", "--user", help="as this user of the container, also UID:GID")
    parser.add_argument("--workdir", metavar="FOLDER", help="in this folder of the container")
    parser.add_argument("-e", "--env", action="append", default=[], metavar="NAME=VALUE", help="with this variable")
    parser.add_argument("-T", "--no-tty", action="store_true", help="without a terminal")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=ANSWER", help="answer a question")
    parser.add_argument("--dry-run", action="store_true", help="only show what would be changed")
    parser.add_argument("--from", dest="source", metavar="PLACE", help="USER@HOST with Docker; for copy, [USER@HOST:]FOLDER")
    parser.add_argument("--stopped", action="store_true", help="you have stopped it there, so Docker is not asked")
    parser.add_argument("--delete-data", action="store_true", help="delete the data that it left; without a name, list it")
    parser.add_argument("--to", help="a tag, or `newest` of each major version in use; for export, USER@HOST[:FOLDER]")
    parser.add_argument("--keep-data", action="store_true", help="keep the present data")
    piece = parser.add_mutually_exclusive_group()
    piece.add_argument("--restore", metavar="ID", help="bring this data back; the present data is set aside")
    piece.add_argument("--delete", metavar="ID", help="delete this data for good")
    parser.add_argument("--into", metavar="VOLUME", help="the volume that gets it, if its own is gone")
    parser.add_argument("--any-version", action="store_true", help="also if a later version of the service has written it")
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask; accept all defaults")
    parser.add_argument("--json", action="store_true", help="print everything as JSON")


def respelled(words: Sequence[str]) -> Sequence[str]:
    """A line of `exec` as Docker takes it, for the parser."""
    if words[:1] != ["exec"]:
        return words
    from picluster.services.commands.exec_words import with_command_apart  # noqa: PLC0415  only for this part

    return with_command_apart(words[1:])


def run(arguments: argparse.Namespace) -> int:
    name = arguments.do or ""
    part = VERB_PARTS[name]
    if arguments.dry_run and "--dry-run" not in part.options.split() and name not in READING_PARTS:
        raise PiclusterError(f"services {name} has no --dry-run, so nothing was done. To run it, leave that option out")
    if arguments.command and arguments.do not in ("exec", "start", "stop", "restart"):
        raise PiclusterError(f"one at a time: {arguments.service}, or {arguments.command[0]}?")
    if arguments.service is None and part.words.startswith(("NAME", "APP")):
        raise _no_name(arguments)
    module, _, function = part.function.rpartition(".")
    code: int = getattr(import_module(f"picluster.{module}"), function)(arguments)  # nodes load only what they need
    return code


def _no_name(arguments: argparse.Namespace) -> PiclusterError:
    return PiclusterError(f"which service? Name one: picluster services {arguments.do} NAME")


def export(arguments: argparse.Namespace) -> int:
    from picluster.apps.moves.commands.export_app import export_app  # noqa: PLC0415  nodes need none of it

    return export_app(arguments)


def remove(arguments: argparse.Namespace) -> int:
    from picluster.apps.commands.remove_service import remove_service  # noqa: PLC0415  as above
    from picluster.services.commands.left_data import delete_data  # noqa: PLC0415  nodes need none of it

    if arguments.delete_data:
        return delete_data(arguments)
    if arguments.service is None:
        raise _no_name(arguments)
    return remove_service(arguments)


# ── the list ────────────────────────────────────────────────────────────────────────────────────────────────────────────


def list_services(arguments: argparse.Namespace) -> int:
    return watch(arguments) if arguments.watch else show(look(arguments), as_json=arguments.json, name=arguments.service)


def _named(snapshot: ClusterSnapshot, name: str | None) -> Sequence[ServiceView]:
    """All, without a name. Raises PiclusterError."""
    views = [view for view in snapshot.services if not name or name.replace("/", "-") in (view.app, view.name)]
    if name and not views:
        names = list(dict.fromkeys(view.app or view.name for view in snapshot.services))
        raise PiclusterError(f"the Pis have no service {name}. {suggestion(name, names) if names else 'Run picluster up'}")
    return views


def look(arguments: argparse.Namespace) -> ClusterSnapshot:
    """Raises PiclusterError where nobody is heard."""
    snapshot = (fetch_status(arguments) if asks_here(arguments) else observed(arguments, strangers=False))[0]
    if words := unheard(snapshot):
        raise PiclusterError(words)
    return snapshot


def inventory_at_hand(arguments: argparse.Namespace) -> Inventory | None:
    """The user's, or on a node its copy, if that may be read."""
    try:
        return read_inventory(arguments.inventory or Path(ON_A_NODE))
    except InventoryError:
        return None


def show(snapshot: ClusterSnapshot, *, as_json: bool, name: str | None = None) -> int:
    views = _named(snapshot, name)
    if as_json:
        found = [{**words_of(snapshot, view), "app": view.app or None} for view in views]
        print(json.dumps(found, indent=2))
    else:
        show_lines(*lines_of(snapshot, name))
    return 0 if all(map(is_well, views)) else 1


def lines_of(snapshot: ClusterSnapshot, only: str | None = None) -> Iterator[str]:
    """Some for each service: how it is, why there, and what then."""
    if not snapshot.services:
        yield "the inventory has no services; docs/guides/services.md shows how to write one"
    if maintenance := describe_maintenance(snapshot.nodes):
        yield f"! {maintenance}"
    if has_no_majority := not snapshot.quorum.held and any(view.address for view in snapshot.services):
        yield "✗ the voters have no majority, so no address is held. See picluster status"
    entries = list(entries_of(_named(snapshot, only)))
    width = max((len(name) for name, _ in entries), default=0)
    lasts = {view.app or view.name: view for _, view in entries}.values()
    failovers, shared = Counter(_failover_of(snapshot, view) for view in lasts), dict[tuple[str, ...], list[str]]()
    for number, (name, service) in enumerate(entries):
        yield f"{SIGNS[severity_of(service, snapshot)]} {name:<{width}}  {describe_place(service)}"
        before = " " * (width + 4)
        yield from (f"{before}{line}" for line in _advice(snapshot, name, service))
        if service.app and any(later.app == service.app for _, later in entries[number + 1 :]):
            continue  # the rest is said once for an app
        if not has_no_majority and (reason := describe_reason(snapshot, service)):
            yield f"{before}{reason}"
        parts = [view for view in snapshot.services if service.app and view.app == service.app]
        if copy_age := describe_copy_age(whole_app(service, parts or [service])):
            yield f"{before}{copy_age}"
        failover = _failover_of(snapshot, service)
        if failovers[failover] < FEW or succession(snapshot, service).successor:
            yield from (f"{before}{line}" for line in failover)
        elif failover:
            shared.setdefault(failover, []).append(name)
    for failover, names in shared.items():
        yield from (f"! {listed(names)}", *(f"    {line}" for line in failover))
    if not only and (hint := describe_balance_hint(snapshot)):
        yield hint


def _advice(snapshot: ClusterSnapshot, name: str, service: ServiceView) -> Iterator[str]:
    if service.stopped:
        yield f"start it again: picluster services start {name}"
    is_part = "/" in name
    failure = failure_of(snapshot, service.name if is_part else name)
    if failure and failure.cure and (not is_part or failure.services[0] == service.name):
        yield f"{failure.cure[0].lower()}{failure.cure[1:]}"
    if service.sites:
        yield f"open it: {', '.join(service.sites)}"
    elif name == service.app and (floating := snapshot.floating(service.address)):
        yield f"open it: {service.link}" if service.link else f"its address is {floating.address}"


def _failover_of(snapshot: ClusterSnapshot, service: ServiceView) -> tuple[str, ...]:
    return *filter(None, [describe_failover(snapshot, service)]), *_cures_of_failover(snapshot, service)


def _cures_of_failover(snapshot: ClusterSnapshot, service: ServiceView) -> Iterator[str]:
    for found in of_kind(snapshot, Kind.NO_SUCCESSOR, Kind.REHEARSAL_FAILED):
        if service.name in found.services and found.cure:
            failed = rehearsal_on(service, found.nodes[0]) if found.nodes else None
            if failed and succession(snapshot, service).successor:
                yield f"{failed.node} could not start it in a rehearsal: {failed.cause}"
            yield f"{found.cure[0].lower()}{found.cure[1:]}"


def words_of(snapshot: ClusterSnapshot, service: ServiceView) -> dict[str, object]:
    return {
        "service": service.name,
        "runs": bool(service.runs_on),
        "well": is_well(service),
        "stopped_by_hand": service.stopped,
        "runs_on": list(service.runs_on),
        "address": service.address,
        "unit": service.unit,
        "run": service.run.value,
        "state": describe_place(service),
        "reason": describe_reason(snapshot, service),
        "if_it_died": describe_successor(snapshot, service),
        "takeover": takeover_json(succession(snapshot, service)),
        "copy_age_s": service.data.copy_age_s if service.data else None,
        "nodes": plain(service.nodes),
        "sites": list(service.sites),
    }


def watch(arguments: argparse.Namespace) -> int:
    """Where there is no terminal, what has changed comes below."""
    if asks_here(arguments):
        return draw(lambda: fetch_status(arguments)[0], arguments)
    feed = joined(arguments)
    try:
        return draw(feed.latest, arguments)
    finally:
        feed.close()


def draw(latest: Callable[[], ClusterSnapshot], arguments: argparse.Namespace) -> int:
    while True:
        snapshot = latest()
        if sys.stdout.isatty() and not arguments.json:
            print("\x1b[H\x1b[2J", end="")
        show(snapshot, as_json=arguments.json, name=arguments.service)
        time.sleep(WATCH_S)


# ── one of them ─────────────────────────────────────────────────────────────────────────────────────────────────────────


def act(arguments: argparse.Namespace) -> int:
    """On a node its agent is asked, elsewhere one over SSH."""
    if asks_here(arguments):
        return act_on(own_agent(arguments), inventory_at_hand(arguments), arguments)
    from picluster.agent.clients.cluster import Cluster  # noqa: PLC0415  the list does not need it
    from picluster.provision.commands.chosen_nodes import opened  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.provision.commands.console import watcher_for  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.provision.commands.ssh_session import open_session  # noqa: PLC0415  SSH is loaded where it is wanted

    path, inventory = opened(arguments)
    with open_session(path, inventory, watcher_for(inventory.nodes, quiet=True)) as session:
        return act_on(Cluster(session.pool, inventory), inventory, arguments)


def act_on(cluster: Agents, inventory: Inventory | None, arguments: argparse.Namespace) -> int:
    code = 0
    for word in (arguments.service, *vars(arguments).get("command", ())):
        names = [service.name for service in (services_named(inventory, word) if inventory else ())] or [word]
        if arguments.dry_run:
            show_lines(f"this would {arguments.do} {', '.join(names)}")
        else:
            code = max(code, carry_out_order(cluster, arguments.do, names, word))
    return code
