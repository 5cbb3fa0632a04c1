"""`picluster services` and `picluster ps`: shows the state of the services as text or JSON, once or every second."""

from __future__ import annotations

import json
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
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
from picluster.core.app_marks import advise_on_absence
from picluster.core.balance import describe_balance_hint
from picluster.core.conditions.app_parts import merge_app_parts
from picluster.core.conditions.cluster import find_failure_by_name, list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import find_node_rehearsal
from picluster.core.conditions.service_health import is_well
from picluster.core.conditions.services import advise_on_exit, choose_fix, judge_service_severity
from picluster.core.conditions.successors import predict_service_succession
from picluster.core.console.command import Command
from picluster.core.console.dialogue import count_columns, show_lines
from picluster.core.console.options import JsonOption, flag
from picluster.core.model.events import Severity
from picluster.core.model.serialization import to_plain
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.app_rows import LAYER_CODES, list_app_rows
from picluster.core.texts.app_table import (
    USUAL_COLUMNS,
    build_app_row,
    format_app_table,
    has_one_copy,
    list_calm_apps,
    list_exposed_apps,
)
from picluster.core.texts.exits import describe_last_exit
from picluster.core.texts.links import find_link, localize_url
from picluster.core.texts.maintenance import describe_maintenance
from picluster.core.texts.service_data import describe_copy_age
from picluster.core.texts.services import (
    build_takeover_json,
    describe_failover,
    describe_place,
    describe_reason,
    describe_successor,
)
from picluster.core.texts.usage import describe_usage
from picluster.dashboard.commands.status import advise_if_no_node_answered
from picluster.errors import PiclusterError
from picluster.inventory.apps import part_name, refuse_inactive_service, services_named
from picluster.inventory.commands.expansion_cache import read_inventory_for_listing
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_inventory
from picluster.inventory.value_reader import suggest_option
from picluster.services.commands.service_options import OptionalServiceArgument

SIGNS = {Severity.INFO: "✓", Severity.WARNING: "!", Severity.BAD: "✗"}
ABSENCES = (ConditionKind.NODE_SILENT, ConditionKind.NODE_LEFT)
GROUPING_THRESHOLD = 3
"""If at least this many services lack a successor for the same cause, they are named together."""


def _select_services(snapshot: ClusterSnapshot, name: str | None) -> Sequence[ServiceView]:
    """Return the services of the app or service with this name, or all without a name. Raises PiclusterError if unknown."""
    app, _, part = (name or "").partition("/")
    if part:
        views = [view for view in snapshot.services if (view.app, view.name) == (app, part_name(app, part))]
    else:
        views = [view for view in snapshot.services if not name or name in (view.app, view.name)]
    if name and not views:
        names = list(dict.fromkeys(view.app_name for view in snapshot.services))
        raise PiclusterError(
            f"the cluster has no service named {name}. {suggest_option(name, names) if names else 'Run picluster up'}"
        )
    return views


def print_service_states(
    snapshot: ClusterSnapshot, *, as_json: bool, name: str | None = None, is_brief: bool = False
) -> int:
    """Print the state of the named app or service, or of all. Return 0 if all of them are well, and otherwise 1."""
    views = _select_services(snapshot, name)
    if as_json:
        json_services = [{**service_to_json(snapshot, view), "app": view.app or None} for view in views]
        print(json.dumps(json_services, indent=2))
    elif is_brief and not name:
        show_lines(*describe_overview(snapshot, count_columns(sys.stdout) or USUAL_COLUMNS))
    else:
        show_lines(*describe_service_states(snapshot, name))
    return 0 if all(map(is_well, views)) else 1


def describe_overview(snapshot: ClusterSnapshot, columns: int = USUAL_COLUMNS) -> Iterator[str]:
    """Yield the lines of `picluster ps`: a row for each app that is well, all about the others, and absent Pis."""
    rows = list_calm_apps(snapshot)
    remarks = []
    for lines, apps in _group_exposed_apps(snapshot).items():
        rows += [
            build_app_row(snapshot, name, view, predict_service_succession(snapshot, view)) for name, view in apps.items()
        ]
        remarks += [f"! {join_with_and(apps)} are running", *(f"    {line}" for line in lines)]
        if copies := [name for name, view in apps.items() if has_one_copy(view)]:
            remarks.append(
                f"    only one Pi has the newest data of {'each' if copies == list(apps) else join_with_and(copies)}"
            )
    order = [view.app_name for view in snapshot.services]
    details = [*describe_service_states(snapshot, without={row.app for row in rows}), *remarks]
    details += [f"{SIGNS[absence.severity]} {absence}" for absence in list_conditions_of_kind(snapshot, *ABSENCES)]
    yield from format_app_table(sorted(rows, key=lambda row: order.index(row.app)), columns)
    if rows and details:
        yield ""
    yield from details


def _group_exposed_apps(snapshot: ClusterSnapshot) -> dict[tuple[str, ...], dict[str, ServiceView]]:
    """Return the running apps that only lack a successor, by the lines that say why, if many share these."""
    groups: dict[tuple[str, ...], dict[str, ServiceView]] = {}
    for name, view in list_exposed_apps(snapshot):
        groups.setdefault(_describe_failover_and_fixes(snapshot, view), {})[name] = view
    return {lines: apps for lines, apps in groups.items() if len(apps) >= GROUPING_THRESHOLD}


def describe_service_states(
    snapshot: ClusterSnapshot, only: str | None = None, without: Collection[str] = ()
) -> Iterator[str]:
    """Yield the lines of `picluster services`: each service's state, why it is on its node, and which node would take over.

    `only` limits them to the app or service with that name.
    """
    if not snapshot.services:
        yield "the inventory has no services; to add one: picluster services add"
    if maintenance := describe_maintenance(snapshot.nodes):
        yield f"! {maintenance}"
    if has_no_majority := not snapshot.quorum.is_held and any(view.address for view in snapshot.services):
        yield "✗ the voters have no majority, so no address is held. See picluster status"
    entries = list(list_app_rows([view for view in _select_services(snapshot, only) if view.app_name not in without]))
    width = max((len(name) for name, _ in entries), default=0)
    last_parts = {view.app_name: view for _, view in entries}.values()
    failover_counts = Counter(_describe_failover_and_fixes(snapshot, view) for view in last_parts)
    names_by_failover = dict[tuple[str, ...], list[str]]()
    for index, (name, service) in enumerate(entries):
        yield f"{SIGNS[judge_service_severity(service, snapshot)]} {name:<{width}}  {describe_place(service)}"
        indent = " " * (width + 4)
        steps = dict.fromkeys((*_describe_layer_steps(service), *_describe_next_steps(snapshot, name, service)))
        containers = [view for view in snapshot.services if view.app_name == name] or [service]
        yield from (f"{indent}{line}" for line in (*_describe_containers(containers, in_full=bool(only)), *steps))
        if service.app and any(later.app == service.app for _, later in entries[index + 1 :]):
            continue  # the rest is said once for an app
        if not has_no_majority and (reason := describe_reason(snapshot, service)):
            yield f"{indent}{reason}"
        parts = [view for view in snapshot.services if service.app and view.app == service.app]
        if copy_age := describe_copy_age(merge_app_parts(service, parts or [service])):
            yield f"{indent}{copy_age}"
        failover = _describe_failover_and_fixes(snapshot, service)
        if failover_counts[failover] < GROUPING_THRESHOLD or predict_service_succession(snapshot, service).successor:
            yield from (f"{indent}{line}" for line in failover)
        elif failover:
            names_by_failover.setdefault(failover, []).append(name)
    for failover, names in names_by_failover.items():
        yield from (f"! {join_with_and(names)}", *(f"    {line}" for line in failover))
    yield from _describe_only_copies(snapshot, {view.app_name for view in _select_services(snapshot, only)})
    if not only and (hint := describe_balance_hint(snapshot)):
        yield hint


def _describe_only_copies(snapshot: ClusterSnapshot, apps: Collection[str]) -> Iterator[str]:
    for condition in list_conditions_of_kind(snapshot, ConditionKind.DATA_SET_ASIDE):
        if condition.subject in apps:
            yield from (f"! {condition.text}", f"    {condition.fix[0].lower()}{condition.fix[1:]}")


def _describe_containers(containers: Sequence[ServiceView], *, in_full: bool) -> Iterator[str]:
    """Yield the recent crashes, and `in_full` also the usage and earlier exits."""
    for view in containers:
        subject = view.name if containers[1:] else "it"
        if in_full and (usage := describe_usage(view)):
            yield f"{subject} uses {usage}"
        if ending := view.last_exit if in_full else view.recent_crash:
            yield f"{subject} {describe_last_exit(ending, view.restarts)}"
        if view.recent_crash:
            advice, command = advise_on_exit(view)
            yield f"{advice.lower()}: {command}"


def _describe_layer_steps(service: ServiceView) -> Iterator[str]:
    for reason in (reason for reason in service.running_reasons if reason.code in LAYER_CODES):
        fix = ": ".join(filter(None, choose_fix([reason], service)))
        yield f"{fix[0].lower()}{fix[1:]}"


def _describe_next_steps(snapshot: ClusterSnapshot, name: str, service: ServiceView) -> Iterator[str]:
    """Yield what the owner can do with the service: how to start it, how to fix its failure, and where to open it."""
    if service.absence:
        advice, command = advise_on_absence(service.absence)
        yield f"{advice[0].lower()}{advice[1:]}: {command}"
        return
    if service.stopped_for:
        yield f"it {'stays stopped' if service.stopped_for.then_stopped else 'starts again'} when that command has ended"
        return
    if service.stopped:
        yield f"start it again: picluster services start {name}"
    is_part = "/" in name
    failure = find_failure_by_name(snapshot, service.name if is_part else name)
    if failure and failure.fix and (not is_part or failure.services[0] == service.name):
        yield f"{failure.fix[0].lower()}{failure.fix[1:]}"
    elif not failure and (not is_well(service) or any(one.code is Code.LAYER_LARGE for one in service.running_reasons)):
        warnings = list_conditions_of_kind(
            snapshot, ConditionKind.SITE_DOWN, ConditionKind.VOLUME_SPACE, ConditionKind.SERVICE_WARNING
        )
        yield from (f"{one.fix[0].lower()}{one.fix[1:]}" for one in warnings if service.name in one.services and one.fix)
    if service.sites:
        yield f"open it: {', '.join(localize_url(snapshot.local_names, site) for site in service.sites)}"
    elif name == service.app and (floating := snapshot.find_address(service.address)):
        yield f"open it: {find_link(snapshot, service)}" if service.link else f"its address is {floating.address}"


def _describe_failover_and_fixes(snapshot: ClusterSnapshot, service: ServiceView) -> tuple[str, ...]:
    """Return the lines that say which node would take the service over, and what to do if that would fail."""
    return *filter(None, [describe_failover(snapshot, service)]), *_describe_failover_fixes(snapshot, service)


def _describe_failover_fixes(snapshot: ClusterSnapshot, service: ServiceView) -> Iterator[str]:
    """Yield the lines of advice for a service whose successor is missing, is doubted, or has failed a rehearsal."""
    kinds = (ConditionKind.NO_SUCCESSOR, ConditionKind.SUCCESSOR_DOUBTED, ConditionKind.REHEARSAL_FAILED)
    for condition in list_conditions_of_kind(snapshot, *kinds):
        if service.name in condition.services and condition.fix:
            failed_rehearsal = (
                find_node_rehearsal(service, condition.nodes[0])
                if condition.kind is ConditionKind.REHEARSAL_FAILED
                else None
            )
            if failed_rehearsal and predict_service_succession(snapshot, service).successor:
                yield f"{failed_rehearsal.node} could not start it in a rehearsal: {failed_rehearsal.cause}"
            yield f"{condition.fix[0].lower()}{condition.fix[1:]}"


def service_to_json(snapshot: ClusterSnapshot, service: ServiceView) -> dict[str, object]:
    return {
        "service": service.name,
        "runs": bool(service.runs_on),
        "well": is_well(service),
        "stopped_by_hand": service.stopped and not (service.absence or service.stopped_for),
        **({"stopped_for": service.stopped_for.command} if service.stopped_for else {}),
        **({"mark": service.absence.place.value} if service.absence else {}),
        "runs_on": list(service.runs_on),
        "address": service.address,
        "unit": service.unit,
        "run": service.run.value,
        "state": describe_place(service),
        "reason": describe_reason(snapshot, service),
        "if_it_died": describe_successor(snapshot, service),
        "takeover": build_takeover_json(predict_service_succession(snapshot, service)),
        "copy_age_s": service.data.copy_age_s if service.data else None,
        "cpu_percent": service.cpu_percent,
        "memory_mb": service.memory_mb,
        "restarts": service.restarts,
        "last_exit": to_plain(service.last_exit),
        "nodes": to_plain(service.nodes),
        "sites": list(service.sites),
    }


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
