"""Starts or stops all containers of an app, and prints the result."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.requests import StartService, StopService
from picluster.core.conditions.reasons import Code
from picluster.core.console.dialogue import show_lines
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Run, Service
from picluster.core.model.snapshot import ServiceView
from picluster.core.texts.app_rows import entries_of
from picluster.core.texts.services import describe_place
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.inventory.value_reader import suggestion
from picluster.services.order_storage import Stored, await_storage

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents


def change_all(cluster: Agents, do: str, names: Sequence[str], *, lasting: bool = False) -> list[ServiceView]:
    """`names` are in the order of their start. It ends with one that does not start, since others may wait for that."""
    from picluster.services.control import change  # noqa: PLC0415  as above

    for name in names if do != "restart" and len(names) > 1 else ():  # the executor keeps their order
        cluster.ask(None, StartService(name) if do == "start" else StopService(name, lasting))
    views = []
    for name in reversed(names) if do == "stop" else names:
        views.append(change(cluster, do, name, lasting=lasting))
        if do != "stop" and not views[-1].runs_on and not views[-1].is_side_part:
            break
    return views


def carry_out_order(cluster: Agents, do: str, names: Sequence[str], name: str) -> int:
    """The owner's own `stop`, `start` or `restart` of what they called `name`; returns the exit code."""
    views = change_all(cluster, do, names, lasting=True)
    stored = Stored() if do == "restart" else await_storage(cluster, names)
    full_nodes = dict.fromkeys(report.node for view in views for report in view.nodes if report.because(Code.CARD_FULL))
    if stored.is_safe and not full_nodes:
        code = finish_all(views, do, name)
    else:
        code = int(stored.has_failed or not all(_is_done(view, do) for view in views))
        show_lines(*(f"{'✗' if code else '!'} {shown} {describe_place(view)}" for shown, view in entries_of(views)))
    for warning in stored.warnings:
        show_lines(f"! {warning}")
    for node in full_nodes:
        show_lines(f"! the card of {node} is still full. See what uses the space: picluster doctor")
    return code


def _is_done(service: ServiceView, do: str) -> bool:
    return service.stopped if do == "stop" else bool(service.runs_on)


def known(inventory: Inventory, name: str, path: Path) -> tuple[Service, ...]:
    """The services with this name. Raises PiclusterError if there are none."""
    if found := services_named(inventory, name):
        return found
    names = list(dict.fromkeys(word for service in inventory.services for word in (service.app, service.name) if word))
    raise PiclusterError(f"there is no service {name} in {path}. {suggestion(name, names)}")


def finish_all(views: Sequence[ServiceView], do: str, name: str = "") -> int:
    """An app that is well has one line."""
    return max((finish(replace(view, name=shown), do, name) for shown, view in entries_of(views)), default=0)


def finish(service: ServiceView, do: str, name: str = "") -> int:
    """Tell how it is now. `name` is what the user called it, or its app."""
    done = _is_done(service, do)
    if do == "restart" and service.run is Run.EVERYWHERE:  # it ends at the first node where the service does not come back
        done = done and not any(report.state.is_trouble for report in service.nodes)
    more = f", until picluster services start {name or service.name}" if do == "stop" and not service.absence else ""
    show_lines(f"{'✓' if done else '✗'} {service.name} {describe_place(service)}{more}")
    return 0 if done else 1
