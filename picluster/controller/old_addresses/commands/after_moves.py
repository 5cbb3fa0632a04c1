"""The last part of an `up` that has moved apps in: it lets old addresses float, or lists what the owner has to change."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.apps.links.system.own_files import read_own_files
from picluster.apps.links.tasks import describe_tasks_after_move
from picluster.controller.commands.up_run import UpRun
from picluster.controller.old_addresses.commands.handover import Handover
from picluster.controller.plan.desired_state import SSH_DROP_IN
from picluster.controller.plan.report import Report, State
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.files import read_inventory
from picluster.provision.commands.ssh_session import Session
from picluster.provision.plan import Plan
from picluster.provision.remote.steps.system import SetHostName
from picluster.services.links.peers import get_links
from picluster.services.old_addresses.install import list_returning_nodes
from picluster.services.old_addresses.ports import find_given_up_address, list_awaited_apps


def float_old_addresses(session: Session, up_run: UpRun, report: Report) -> Report:
    """Hand over the address of each node that has `new_address`, once all its apps have moved."""
    inventory = read_inventory(session.path)
    for node in (node for node in inventory.nodes if node.new_address):
        if list_awaited_apps(inventory, str(node.address)):
            continue
        began_s = session.pool.working_s()
        try:
            last = Handover(session, up_run).take_from_node(node, report.new_apps)
        except PiclusterError as error:
            way_out = f"To skip this, delete new_address in [nodes.{node.name}]"
            report = replace(report, troubles=(*report.troubles, f"{node.address} is not floating: {error}\n{way_out}"))
            continue
        report = replace(
            report,
            nodes=report.nodes if report.changed else last.nodes,
            took_s=report.took_s + session.pool.working_s() - began_s,
            standing=last.standing,
            takeovers=last.takeovers,
            tried=last.tried,
            untried=last.untried,
            floated=(*report.floated, *last.updates),
            tasks=(
                *report.tasks,
                f"Make sure that your router does not assign {node.address} or {node.new_address} to other devices",
            ),
            warnings=last.warnings,
            troubles=tuple(dict.fromkeys((*report.troubles, *last.troubles))),
        )
    return report


def finish_returns(session: Session, up_run: UpRun, plan: Plan, report: Report) -> Report:
    """Finish the interrupted return of each old address that this plan has found."""
    names = list_returning_nodes(plan) - {failed.node for failed in report.failed}
    for node in (node for node in session.inventory.nodes if node.name in names and not plan.refusals):
        try:
            report = replace(report, updates=(*report.updates, *Handover(session, up_run).finish_return(node)))
        except PiclusterError as error:
            report = replace(
                report, troubles=(*report.troubles, f"{node.address} is not yet the node's primary address: {error}")
            )
    return report


def add_tasks(session: Session, plan: Plan, report: Report) -> Report:
    if not (report.moved or report.floated or report.not_moved):
        return report
    inventory = read_inventory(session.path)
    report = replace(report, updates=(*report.updates, *_describe_ended_ways(inventory, plan, report)))
    tasks = describe_tasks_after_move(inventory, read_own_files(session.path, inventory)) if report.moved else {}
    return replace(report, tasks=(*report.tasks, *(line for lines in tasks.values() for line in lines)))


def _describe_ended_ways(inventory: Inventory, plan: Plan, report: Report) -> Iterator[str]:
    """Repeat what the plan has said of a Pi that had the apps, since devices may use its name or its password."""
    old_addresses = {get_links(service).old_address for service in inventory.services} - {""}
    for node_plan in plan.nodes:
        node = inventory.node(node_plan.node)
        floating = find_given_up_address(inventory, node_plan.node)
        is_old = floating or (node and str(node.address) in old_addresses)
        is_changed = any(result.node == node_plan.node and result.state is State.CHANGED for result in report.nodes)
        for change in node_plan.changes if is_old and is_changed else ():
            is_way = any(isinstance(step, SetHostName) for step in change.steps) or change.target.name == SSH_DROP_IN
            if is_way and change.meaning:
                yield f"! {node_plan.node}: {change.meaning.replace('NODE', node_plan.node)}"
