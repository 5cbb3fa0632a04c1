"""Prints what a round of `picluster up` has to say: messages, the plan, and the result."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.new_apps import describe_new_apps
from picluster.controller.plan.report import Report
from picluster.controller.plan.report_text import format_report, suggest_next_commands, suggest_recovery_sheet
from picluster.controller.plan.survey import Survey
from picluster.core.console.dialogue import show_activity, show_lines, show_message
from picluster.core.model.inventory import Inventory
from picluster.core.texts.layout import format_next_steps, join_paragraphs
from picluster.errors import Mistake
from picluster.inventory.apps import apps_of
from picluster.inventory.commands.inventory_option import is_found_without_name
from picluster.inventory.commands.region_warnings import list_region_mistakes
from picluster.provision.commands.ssh_session import Session
from picluster.provision.plan import Plan
from picluster.provision.plan_text import describe_plan
from picluster.provision.secrets import SHEET_DUE, locate_secrets
from picluster.sites.dns_records import list_manual_dns_entries


class UpOutput:
    """Remembers what it has printed, so that a run that plans several times repeats nothing."""

    def __init__(self, session: Session, settings: UpSettings, verb: str) -> None:
        """`verb` is the one that repeats the run."""
        self._session = session
        self._settings = settings
        self._verb = verb
        self._shown_messages: set[str] = set()
        self._shown_warnings: set[Mistake] = set()
        self._shown_notes: dict[str, str] = {}
        """The notes of the plan by node, which the report does not repeat."""

    def show_message(self, text: str) -> None:
        """End the progress display and print a message, unless the output is JSON."""
        if not self._settings.json:
            self._session.watcher.clear_display()
            show_activity(text)

    def show_message_once(self, text: str) -> None:
        """Print a message, unless this run has printed it before or the output is JSON."""
        if text not in self._shown_messages:
            self._shown_messages.add(text)
            self.show_message(text)

    def show_warnings(self, warnings: Sequence[Mistake]) -> None:
        """Print the warnings about the inventory that have not been printed yet."""
        path = self._session.path
        for mistake in (*list_region_mistakes(path), *warnings):
            if mistake not in self._shown_warnings:
                self._shown_warnings.add(mistake)
                show_message(str(mistake))

    def show_plan(self, inventory: Inventory, survey: Survey) -> None:
        """A plan without changes or notices is left to the report, which says the same."""
        settings = self._settings
        verbose = settings.verbose or settings.diff
        has_changes = any(node.changes for node in survey.plan.nodes)
        new_apps = (
            describe_new_apps(inventory, survey.facts, verbose=verbose) if has_changes and survey.covers("services") else ()
        )
        plan = replace(survey.plan, notices=(*new_apps, *_describe_new_addresses(inventory), *survey.plan.notices))
        if has_changes or plan.notices or plan.refusals or settings.dry_run:
            show_lines(*describe_plan(plan, diff=settings.diff, verbose=verbose), verbatim=settings.diff)
            self._shown_notes |= {node.node: "; ".join(node.notes) for node in plan.nodes}

    def conclude_dry_run(self, plan: Plan) -> int:
        """Print the plan if JSON is wanted, and return the exit code: 0 if no node has a problem, 2 if all have one,
        otherwise 1."""
        if self._settings.json:
            print(json.dumps({"plan": plan.as_json()}, indent=2))
        problem_count = sum(bool(node.problem) for node in plan.nodes)
        if not problem_count:
            return 0
        return 2 if problem_count == len(plan.nodes) else 1

    def print_result(self, inventory: Inventory, plan: Plan, report: Report) -> int:
        """Print the report as text with advice, or the plan and the report as JSON, and return the exit code.

        No text is printed for a refused plan, except with `--wait`.
        """
        self._session.watcher.clear_display()
        if self._settings.json:
            print(json.dumps({"plan": plan.as_json(), "report": report.as_json()}, indent=2))
        elif not plan.refusals or self._settings.wait_s:  # other nodes may have been set up, or be missing
            nodes = (
                replace(node, text="") if node.text == self._shown_notes.get(node.node) else node for node in report.nodes
            )
            lines = format_report(replace(report, nodes=tuple(nodes)), apps_of(inventory), verbose=self._settings.verbose)
            show_lines(*lines, *self._describe_next_steps(inventory, report))
        return report.exit_code

    def _describe_next_steps(self, inventory: Inventory, report: Report) -> list[str]:
        """Return the last lines of the output: the site names to enter in the router, and the commands to run next."""
        are_sites_ready = report.exit_code == 0 and report.changed and not report.not_moved
        are_sites_ready = are_sites_ready and self._settings.may_add_sites
        addresses = inventory.configuration.addresses
        are_names_known = report.floated and any(floating.leads_to_sites for floating in addresses)
        names = list_manual_dns_entries(inventory) if are_sites_ready and not are_names_known else []
        steps = [task.removeprefix("! ") for task in join_paragraphs(report.tasks)]
        if names:
            advice = "Add these names to your router's DNS, or let the Pis resolve them: picluster services add dns"
            steps.append("\n  ".join([advice, *names]))
        path = None if is_found_without_name(self._session.path) else self._session.path
        steps += suggest_next_commands(report, path, self._settings.limit, self._verb)
        if inventory.backup and (marker := locate_secrets(self._session.path) / "backup" / SHEET_DUE).exists():
            marker.unlink()
            steps.append(suggest_recovery_sheet(path))
        return format_next_steps(steps)


def _describe_new_addresses(inventory: Inventory) -> list[str]:
    return [
        f"{node.name} gets the address {node.new_address} once its apps have moved, and {node.address} will float. "
        "Your router must not assign either address to another device"
        for node in inventory.nodes
        if node.new_address
    ]
