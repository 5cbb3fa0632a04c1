"""`picluster services accept`: starts a service on an older copy, or in an untested version on its data.

It also lets the Pis start an app that they await from Docker or have given away, if that machine is lost.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.core.app_marks import AppMark, AppPlace, describe_absence
from picluster.core.conditions.reasons import Code
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_message
from picluster.core.console.options import DryRunOption, YesOption, flag
from picluster.core.model.inventory import Node
from picluster.core.model.services import Service, ServiceState
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory.groups import group_of
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import identify_controller, lock_cluster, open_session
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.node_client import LabelledStep, apply_steps, ask_facts
from picluster.provision.nodes.shell import Shell
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.versions import CONSENT, Version, stamp_name
from picluster.services.commands.saved_app_marks import mark_apps, remove_origins
from picluster.services.commands.service_options import ServiceArgument
from picluster.services.commands.start_stop import control_services, report_service_results, require_services
from picluster.services.orders.owned_stop import OwnedStop, Purpose
from picluster.services.updates.versions import make_version_stamps
from picluster.services.volume_data.older_copy import accept_older_copy, find_acceptable_copy

ANSWER_S = 60.0


class AcceptOptions(ServiceArgument, YesOption, DryRunOption):
    without_trial: bool = flag(
        "--without-trial", help="start an untested version, which may change the data permanently; not implied by --yes"
    )


def run(options: AcceptOptions) -> int:
    """Run `picluster services accept`: ask the owner, lift what blocks the service, start it, and return the exit code.

    The obstacle is an app that is still with Docker, a version that has had no trial on the data, or an older copy of the
    data.
    """
    path, inventory = open_inventory(options.inventory)
    name = options.service
    group = group_of(inventory.services, require_services(inventory, options.service, path)[0].name)
    names = [service.name for service in group.services]
    version_stamp = stamp_name(group.services[0].name)

    def store_consent(node: Node, shell: Shell) -> None:
        """Record on the node that its installed version may start on the group's volumes without a trial."""
        version = Version.from_stamp_text(
            ask_facts(shell, FactsQuery(stamps=(version_stamp,))).stamps.get(version_stamp, "")
        )
        # A consent counts only for data that is older than the version's number, and so not after a later update.
        stamps = make_version_stamps(replace(version, number=max(int(time.time()), version.number)))
        consents = (WriteStamp(CONSENT.format(volume.name), version.digest) for volume in group.volumes)
        steps = [LabelledStep(step, "the consent") for step in (*stamps, *consents)]
        apply_steps(shell, node.name, steps, (), identify_controller(), lambda _progress: None)

    with (
        lock_cluster(path, "services accept"),
        open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session,
    ):
        cluster = Cluster(session.pool, inventory)
        views = [view for view in cluster.fetch_snapshot().services if view.name in names]
        app = require_services(inventory, name, path)[0].app_name
        if absence := next((view.absence for view in views if view.app_name == app), None):
            return _accept_without_docker(path, cluster, absence, options)
        reports = [report for view in views for report in view.nodes]
        is_down = not any(report.state is ServiceState.RUNNING for report in reports)
        refusing_nodes = {
            report.node
            for report in reports
            if report.find_reason(Code.UNTRIED) or (is_down and report.find_reason(Code.OUTDATED))
        }
        nodes = [node for node in inventory.nodes if node.name in refusing_nodes]
        if not nodes:
            return _accept_older_copy(cluster, group.services, options.service, dry_run=options.dry_run, yes=options.yes)
        question = f"Let the version of {name} on {join_with_and(node.name for node in nodes)} start without a trial?"
        if any(report.find_reason(Code.OUTDATED) for report in reports):
            question += " A later version wrote its current data."
        if options.yes and not (options.without_trial or options.dry_run):
            raise PiclusterError(
                f"nothing was done, because this version of {name} has had no trial on its data, and may change it "
                "permanently. To start it anyway, add --without-trial"
            )
        if options.dry_run or not confirm(f"{question} It may change the data permanently.", yes=options.without_trial):
            show_message("nothing was done")
            return 0
        for node, outcome in session.pool.run_on_each(nodes, store_consent, ANSWER_S, quietly=True).items():
            if not outcome.ok:
                raise ProvisionError(f"{node}: {outcome.failure}")
        if not any(
            report.node in view.runs_on
            for view in cluster.fetch_snapshot().services
            if view.name in names
            for report in reports
        ):
            with OwnedStop(cluster, "services accept", Purpose.KEEP_DOWN) as stop:
                stop.stop(names)  # a refusal counts until then
        return report_service_results(control_services(cluster, "start", names), "start")


def _accept_without_docker(path: Path, cluster: Cluster, absence: AppMark, options: AcceptOptions) -> int:
    """Start an app on the Pis that was awaited from Docker or exported to it, if the owner agrees. Return the exit code.

    The app is marked as belonging to the Pis, and the keys that ask for its move are deleted from the inventory.
    """
    app = absence.app
    if absence.place is AppPlace.AWAITED:
        data_warning = "The Pis have only what an earlier attempt or a restore copied, so it may start empty"
    else:
        data_warning = "The Pis have its data from before the export, without any later changes"
    show_message(f"{app} {describe_absence(absence)}. {data_warning}.")
    show_message("Make sure that Docker never starts it again, or it would run twice.")
    if options.dry_run or not confirm(f"Start {app} on the Pis, without Docker's data?", yes=options.yes):
        show_message("nothing was done")
        return 0
    mark_apps(path, cluster, [app], AppPlace.HERE, absence.host)
    remove_origins(path, [app])
    names = [service.name for service in require_services(cluster.inventory, app, path)]
    return report_service_results(control_services(cluster, "start", names), "start")


def _accept_older_copy(cluster: Cluster, services: Sequence[Service], name: str, *, dry_run: bool, yes: bool) -> int:
    """Ask the owner, then stop the services and start them on the outdated copy of their data that is left.

    Returns the exit code, which is also 0 after a dry run or a refusal. `name` is what messages call the services. Raises
    PiclusterError if there is no such copy to accept, before or after the question. `yes` skips the question.
    """
    names = [service.name for service in services]
    copy = find_acceptable_copy(cluster.fetch_snapshot(), services)
    if copy is None:
        raise PiclusterError(
            f"nothing to accept: {name} is not blocked by a version mismatch or an outdated copy of its data. "
            "See picluster services"
        )
    show_message(f"{name}: {copy}. It is missing all later changes.")
    if copy.newest_on:
        show_message(f"When {copy.newest_on} returns, its data is set aside: picluster services kept {name}")
    if dry_run or not confirm(f"Start {name} with the copy on {copy.node}?", yes=yes):
        show_message("nothing was done")
        return 0
    if find_acceptable_copy(cluster.fetch_snapshot(), services) is None:
        raise PiclusterError(f"the state of {name} changed in the meantime, so nothing was done. See picluster services")
    with OwnedStop(cluster, "services accept", Purpose.USE_DATA) as stop:
        stop.stop(names)  # or its address would leave a node that cannot run it
        accept_older_copy(cluster, services, copy.node)
    return report_service_results(control_services(cluster, "start", names), "start")


COMMAND = Command(AcceptOptions, run)
