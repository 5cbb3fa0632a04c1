"""Starts or stops all containers of an app, and prints the result."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.requests import StartService, StopService
from picluster.core.conditions.reasons import Code
from picluster.core.console.dialogue import show_lines, show_progress, show_step
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service
from picluster.core.model.snapshot import ServiceView
from picluster.core.texts.app_rows import list_app_rows
from picluster.core.texts.services import describe_place
from picluster.errors import PiclusterError
from picluster.inventory.apps import refuse_inactive_service, services_named
from picluster.inventory.value_reader import suggest_option
from picluster.services.health.failed_starts import FailedStarts
from picluster.services.orders.order_storage import OrderStorageVerdict, await_storage

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents


def control_services(
    cluster: Agents,
    action: str,
    names: Sequence[str],
    *,
    lasting: bool = False,
    watch: Callable[[ServiceView], None] = lambda _view: None,
) -> list[ServiceView]:
    """Start, stop or restart the services, as `action` says, wait for each, and return their new states.

    `names` are in the order of their start, and a stop goes through them in reverse. The work and the result end at a main
    part that does not start, since others may wait for it. A `lasting` stop outlasts a power cut.
    """
    from picluster.services.orders.control import await_restart, change_service_state, restart_together  # noqa: PLC0415  it is loaded only when an order is given

    for name in names if action != "restart" and len(names) > 1 else ():  # the executor keeps their order
        cluster.ask(None, StartService(name, cluster.identity) if action == "start" else StopService(name, lasting))
    order = restart_together(cluster, names) if action == "restart" and len(names) > 1 else None
    views = []
    for name in reversed(names) if action == "stop" else names:
        with show_step(f"waiting for {name} to {action}"):
            if order:
                views.append(await_restart(cluster, name, order, show_progress, watch))
            else:
                views.append(change_service_state(cluster, action, name, lasting=lasting, show=show_progress, watch=watch))
        if action != "stop" and not views[-1].runs_on and not views[-1].is_side_part:
            break
    return views


def carry_out_order(
    cluster: Agents,
    action: str,
    names: Sequence[str],
    name: str,
    fetch_lines: Callable[[str, str], Sequence[str]] = lambda _node, _unit: (),
) -> int:
    """Carry out the owner's `stop`, `start` or `restart` of these services, print the result, and return the exit code.

    A stop or start is stored on the nodes, so that it outlasts a power cut. `name` is what the owner has typed. `action` is
    one of those three verbs. `fetch_lines` returns the end of a unit's log on a node.
    """
    failed_starts = FailedStarts(fetch_lines, show_lines)
    views = control_services(cluster, action, names, lasting=True, watch=failed_starts.watch)
    storage = OrderStorageVerdict() if action == "restart" else await_storage(cluster, names)
    full_nodes = dict.fromkeys(report.node for view in views for report in view.nodes if report.find_reason(Code.CARD_FULL))
    if storage.is_safe and not full_nodes:
        exit_code = report_service_results(views, action, name)
    else:
        exit_code = int(storage.has_failed or not all(_has_reached_state(view, action) for view in views))
        show_lines(*(f"{'✗' if exit_code else '!'} {label} {describe_place(view)}" for label, view in list_app_rows(views)))
    failed_starts.report(views)
    for warning in storage.warnings:
        show_lines(f"! {warning}")
    for node in full_nodes:
        show_lines(f"! the card of {node} is still full. See what is using the space: picluster doctor")
    return exit_code


def _has_reached_state(service: ServiceView, action: str) -> bool:
    return service.stopped if action == "stop" else bool(service.runs_on)


def require_services(inventory: Inventory, name: str, path: Path) -> tuple[Service, ...]:
    """Return the services of the app or service with this name. Raises PiclusterError with a suggestion if there are none;
    `path` names the inventory in that message."""
    if services := services_named(inventory, name):
        return services
    refuse_inactive_service(inventory, name)
    names = list(
        dict.fromkeys(candidate for service in inventory.services for candidate in (service.app, service.name) if candidate)
    )
    raise PiclusterError(f"there is no service {name} in {path}. {suggest_option(name, names)}")


def report_service_results(views: Sequence[ServiceView], action: str, name: str = "") -> int:
    """Print how a start, stop or restart has ended for each service, and return 0 only if all have succeeded.

    An app that is well gets one line for all of its containers. `action` is `start`, `stop` or `restart`, and decides which
    state is a success.
    """
    rows = [(name, views[0])] if "/" in name and len(views) == 1 else list_app_rows(views)
    return max((report_service_result(replace(view, name=label), action, name) for label, view in rows), default=0)


def report_service_result(service: ServiceView, action: str, name: str = "") -> int:
    """Print the service's state after a start, stop or restart. Return 0 if that has succeeded, and otherwise 1.

    `name` is what the owner has called the service or its app. `action` is `start`, `stop` or `restart`, and decides which
    state is a success.
    """
    has_succeeded = _has_reached_state(service, action)
    if (
        action == "restart" and service.run is RunMode.EVERYWHERE
    ):  # it ends at the first node where the service does not come back
        has_succeeded = has_succeeded and not any(report.state.is_trouble for report in service.nodes)
    start_hint = (
        f", until picluster services start {name or service.name}" if action == "stop" and not service.absence else ""
    )
    show_lines(f"{'✓' if has_succeeded else '✗'} {service.name} {describe_place(service)}{start_hint}")
    return 0 if has_succeeded else 1
