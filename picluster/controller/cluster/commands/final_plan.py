"""The plan with which each command that changes the Pis ends: that of `picluster up` for all nodes, without the edits that
the owner has not applied yet."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from picluster.controller.cluster.installed_files import InstalledFiles
from picluster.controller.cluster.installed_inventory import WAITING_TABLES, InstalledServices, find_installed_services
from picluster.controller.commands.cluster_setup import finish_address_returns
from picluster.controller.commands.up_run import UpRun
from picluster.controller.edits.guard import ANSWER_S
from picluster.controller.edits.holdings import Holdings, request_holdings
from picluster.controller.edits.missing_files import require_app_files
from picluster.controller.plan.commands.installed_services import fetch_deployed_files
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.report import Report
from picluster.controller.plan.survey import Survey
from picluster.core.console.dialogue import show_message
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.files import read_inventory, read_with_warnings
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, lock_cluster, open_session
from picluster.provision.nodes.calls import send_quietly


class _StepRun(UpRun):
    def _show_plan(self, inventory: Inventory, survey: Survey) -> None:
        if survey.plan.refusals:
            super()._show_plan(inventory, survey)


def fetch_set_up_nodes(session: Session) -> list[Holdings]:
    """Return what each node has that answers and has an inventory."""
    outcomes = send_quietly(session.pool, session.inventory.nodes, request_holdings(), ANSWER_S).values()
    return [outcome.value for outcome in outcomes if outcome.value and outcome.value.inventory]


def find_applied_settings(session: Session, nodes: Collection[Holdings]) -> InstalledServices:
    """Return the settings that the Pis run with. Call this before the command edits the inventory.

    Raises ProvisionError if this machine lacks a file of an app, since the plan would be refused afterwards.
    """
    require_app_files(session.inventory, nodes)
    reading = read_with_warnings(session.path)  # the owner may have edited an app while the command waited
    return find_installed_services(nodes, reading.write_for_nodes(), WAITING_TABLES, reading.inventory)


def apply_final_plan(
    session: Session,
    settings: UpSettings,
    *,
    with_edits: bool = False,
    own: Collection[str] = (),
    is_quiet: bool = False,
    is_step: bool = False,
) -> Report | None:
    """Plan all nodes, ask for confirmation, apply the plan, and print the result. Returns None if the user declines.

    `settings.installed` has the settings that the Pis run with. Unless `with_edits` is set, services also keep their
    files, images, and all secrets but those in `own`. With `is_quiet`, a result without news is not printed. A plan
    that `is_step` of a larger one, which the user has agreed to, is printed only if it fails.
    """
    reading = read_with_warnings(session.path)
    session = replace(session, inventory=reading.inventory)
    files = InstalledFiles() if with_edits else fetch_deployed_files(session, settings.installed, own=own)
    settings = replace(settings, installed_files=files, may_add_sites=with_edits)
    up_run = (_StepRun if is_step else UpRun)(session, settings, reading=reading)
    up_round = up_run.plan_and_apply(settings.limit)
    if up_round.report is None:
        show_message("✗ the Pis do not have all of this change yet. To finish it, run: picluster up")
        return None
    report = finish_address_returns(session, up_run, up_round.plan, up_round.report)
    if (is_quiet and not (report.changed or report.exit_code)) or (is_step and is_complete(report)):
        return report
    up_run.print_result(up_round.plan, report)
    if waiting := (*settings.installed.list_waiting_sections(), *files.apps):
        show_message(f"! your edits of {join_with_and(list(waiting))} were not applied. To apply them, run: picluster up")
    return report


def apply_secrets(path: Path, doing: str, *, yes: bool, own: Collection[str] = (), section: str = "") -> int:
    """Run the final plan for a command that has changed only secrets, such as those in `own`, and return the exit code.

    If the `section` that uses them has unapplied edits, such as `sites`, all edits are applied. `doing` names the command
    for other controllers.
    """
    inventory = read_inventory(path)
    with lock_cluster(path, doing), open_session(path, inventory, choose_watcher(inventory.nodes)) as session:
        installed = find_applied_settings(session, fetch_set_up_nodes(session))
        with_edits = section in installed.differences
        settings = UpSettings(yes=yes) if with_edits else UpSettings(yes=yes, installed=installed)
        report = apply_final_plan(session, settings, with_edits=with_edits, own=own)
    if report is None:
        return 2
    return 0 if is_complete(report) else report.exit_code


def is_complete(report: Report | None) -> bool:
    """Tell whether the plan has left nothing for `up` to do. A service may be down nevertheless, as for lack of its data."""
    return report is not None and not (report.failed or report.failed_updates or report.is_unfinished or report.unmet)
