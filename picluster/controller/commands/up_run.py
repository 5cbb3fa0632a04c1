"""Plans, confirms and applies the changes of nodes: one round of `picluster up`, which other verbs use too."""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.agent.commands.own_machine import confirm_own_machine
from picluster.backup.install import PAPER_FILES
from picluster.backup.places import CLUSTER_FILES
from picluster.controller.cluster.installed_files import InstalledFiles
from picluster.controller.cluster.installed_inventory import (
    InstalledServices,
    find_installed_services_except,
    find_services_without_layers,
)
from picluster.controller.commands.generated_secrets import HAD_DATA, refuse_second_backup_password
from picluster.controller.edits.guard import EditGuard
from picluster.controller.edits.outdated_copies import IfOutdated
from picluster.controller.edits.requests import GetHoldings
from picluster.controller.plan.commands.backup_history import StoredHistory, record_history
from picluster.controller.plan.commands.backup_offer import offer_backup
from picluster.controller.plan.commands.deployed_files import fetch_deployed_files
from picluster.controller.plan.commands.local_copy import LocalFolder
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.controller.plan.new_apps import describe_new_apps, find_new_apps
from picluster.controller.plan.next_commands import suggest_next_commands
from picluster.controller.plan.node_planner import Images, NodePlanner
from picluster.controller.plan.older_images import list_older_images_on_data
from picluster.controller.plan.parts import PARTS
from picluster.controller.plan.report import Report
from picluster.controller.plan.report_text import format_report
from picluster.controller.plan.up import ClusterProvisioner, Survey, Updates
from picluster.controller.plan.upgrade import Upgrade, would_strand_layers
from picluster.core.console.dialogue import confirm, show_activity, show_lines, show_message
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import FloatingAddress, Inventory, Role
from picluster.core.system.files import replace_file_without_backup
from picluster.core.system.network.tcp_check import probe_host_by_tcp
from picluster.core.texts.layout import format_next_steps, join_paragraphs
from picluster.errors import Mistake, PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import apps_of, services_named
from picluster.inventory.commands.inventory_option import is_found_without_name
from picluster.inventory.commands.region_warnings import list_region_mistakes
from picluster.inventory.files import read_document, read_for_nodes, read_with_warnings
from picluster.inventory.loader import LoadedInventory
from picluster.inventory.toml.editor import TomlEditor
from picluster.provision.commands.chosen_nodes import select_nodes
from picluster.provision.commands.ssh_session import Session, identify_controller
from picluster.provision.facts import Facts
from picluster.provision.firewall.commands.offer import FirewallOffer
from picluster.provision.node_context import Material
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.plan import Plan
from picluster.provision.plan_text import describe_plan
from picluster.provision.software.agent_wheels import collect_agent_wheels
from picluster.provision.steps import Blob
from picluster.services.commands.container_images import open_container_images
from picluster.services.commands.rollback import new_update_id
from picluster.services.system.image_registry import layer_directory
from picluster.services.system.node_images import NodeImages
from picluster.services.updates.commands.consent import confirm_irreversible
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.rollout import Rollout
from picluster.services.updates.update import UpdateContext
from picluster.sites.dns_records import list_manual_dns_entries
from picluster.volumes.commands.disk_erasure import DiskErasureConsent

ASK_S = 60.0
REACH_S = 8.0
"""How long a floating address may take to answer. A reverse proxy that has just stopped keeps new connections waiting for 4
s, and TCP may not try again before the seventh second."""
MAX_PLANNING_ATTEMPTS = 5
"""How often the inventory may change during one run."""


def offer_passwordless_sudo(path: Path, inventory: Inventory, asking: Collection[str], settings: UpSettings) -> bool:
    """Ask the owner once whether sudo on the Pis should work without a password, and write the answer to the inventory.

    `asking` are the nodes on which sudo wanted a password. Returns whether the inventory was changed.

    `--yes` does not agree to this, and a run for a part of the cluster cannot bring the answer to all nodes. So nothing is
    asked in those cases, nor in a dry run, if no member wanted a password, or if `sudo_password` is set. Either answer is
    written to `path`, and gives True.
    """
    nodes = [node for node in inventory.nodes if node.name in asking and node.role is Role.MEMBER]
    is_partial = settings.limit or settings.only or settings.wait_s
    if not nodes or nodes[0].access.sudo_password is not None or is_partial or settings.yes or settings.dry_run:
        return False
    user = nodes[0].access.user
    show_message(
        f"sudo on {', '.join(node.name for node in nodes)} needs a password, so you are asked for it on every change. "
        f"picluster can make sudo passwordless, as on the cards it writes. Anyone who can log in as {user} or read "
        f"{path.with_suffix('.secrets')} then has root access to the Pis. `picluster reset` undoes this."
    )
    keeps_password = not confirm("Use sudo without a password from now on?", yes=settings.yes)
    document = read_document(path)
    editor = TomlEditor(document.text)
    editor.set(("access", "sudo_password"), str(keeps_password).lower())
    load(editor.text, str(path))
    replace_file_without_backup(path, document.encode(editor.text))
    show_message(f"your answer was saved in {path}: sudo_password = {str(keeps_password).lower()} in [access]")
    return True


@frozen_dataclass
class UpRound:
    """A plan and its result."""

    plan: Plan
    report: Report | None = None
    """None if nothing was done: after a declined question or with --dry-run."""


@frozen_dataclass
class _PlannedRound:
    inventory: Inventory
    content: bytes
    """The inventory's text for the nodes."""
    up: ClusterProvisioner
    survey: Survey


@dataclass(frozen=True, kw_only=True)
class UpSettings:
    """Says what a run sets up, and how."""

    names: tuple[str, ...] = ()
    """The apps and services whose edits are applied; all if it is empty."""
    yes: bool = False
    json: bool = False
    limit: tuple[str, ...] = ()
    """The nodes to set up; all if it is empty."""
    only: tuple[str, ...] = ()
    """The parts of the plan to apply, such as `agent`; all if it is empty."""
    wait_s: float | None = None
    wheels: Path | None = None
    erase: tuple[str, ...] | None = ()
    """The disks that may be erased without a question. With None, the user is not asked about any either."""
    dry_run: bool = False
    diff: bool = False
    verbose: bool = False
    reboot: bool = False
    own_machine: str | None = None
    allow_downgrade: bool = False
    accept_differences: bool = False
    allow_older_image: bool = False
    without_backup: bool = False
    rehearses: bool = True
    undoes: bool = True
    """Whether an update that fails is taken back."""
    installed: InstalledServices = field(default_factory=InstalledServices)
    """The services to install, if they are not those of the file."""
    installed_files: InstalledFiles = field(default_factory=InstalledFiles)
    """The files and images to install, if they are not those of the inventory's folder."""
    keeps_versions: bool = False
    """Whether updates of installed services are left to `up`."""
    lost: frozenset[str] = frozenset()
    """The nodes that the owner has given up."""
    expects_data: bool = False
    """Whether new cards are known to replace earlier ones."""
    is_recovery: bool = False
    may_add_sites: bool = True
    """Whether the result names the sites to enter in the router."""
    if_outdated: IfOutdated = IfOutdated.STOP


class UpRun:
    """Plans the changes of nodes, shows and confirms them, and applies them, within one SSH session."""

    verb = "up"
    """The verb that repeats this run."""

    def __init__(
        self, session: Session, settings: UpSettings, *, offers: bool = False, reading: LoadedInventory | None = None
    ) -> None:
        """Prepare a run. With `offers`, it may offer sudo without a password, which edits the inventory, and it waits for
        the first rehearsals of new apps. `reading` is used for the first plan, instead of reading the inventory again."""
        self._unused_reading = reading
        self._inventory = session.inventory
        self._own_text = b""
        """The owner's inventory as nodes would get it."""
        self._warnings: list[Mistake] = []
        self._session = session
        self._settings = settings
        self._offers = offers
        self._names: Sequence[str] = settings.names
        self._expects_data = self._settings.expects_data or (session.path.with_suffix(".secrets") / HAD_DATA).exists()
        self._images = open_container_images(session.path, self._show_message)
        self._images.holders = NodeImages(session.pool, session.inventory, layer_directory())
        self._images.kept = settings.installed_files.images
        self._erasure = DiskErasureConsent(session.path, settings.erase, yes=settings.yes)
        self._firewalls = FirewallOffer(session, may_ask=not (settings.yes or settings.dry_run or settings.json))
        self.architectures: dict[str, str] = {}
        """The processor architecture of each node, known after a round."""
        self._shown_messages: set[str] = set()
        self._shown_warnings: set[Mistake] = set()
        """Warnings about the inventory that were printed."""
        self._shown_notes: dict[str, str] = {}
        """The notes of the plan by node, which the report does not repeat."""

    def run(self) -> int:
        """Plan and apply one round, print its result, and return the exit code."""
        up_round = self.plan_and_apply(self._settings.limit)
        if self._settings.dry_run:
            return self._conclude_dry_run(up_round.plan)
        return 0 if up_round.report is None else self.print_result(up_round.plan, up_round.report)

    def plan_and_apply(self, limit: Sequence[str]) -> UpRound:
        """Survey the nodes in `limit` (all if it is empty), show the plan, ask for confirmation, and apply it.

        Plans again if the inventory was edited while the user read the plan. The result has no report after a dry run, or if
        the user declines. The user may also be asked about sudo's password and about erasing disks. Raises PiclusterError if
        the inventory keeps changing. Each surveyed node's processor is stored in `architectures`.
        """
        if self._names:
            self._keep_other_apps()
        for _ in range(MAX_PLANNING_ATTEMPTS):
            planned = self._plan_with_chosen_images(limit)
            survey = planned.survey
            self._session.watcher.clear_display()
            self.architectures = {name: facts.architecture for name, facts in survey.facts.items()}
            if self._offer_passwordless_sudo(planned.inventory) or self._offer_backup(planned):
                continue
            if not (self._settings.only or survey.plan.refusals):
                self._firewalls.check(planned.inventory, survey.facts, [plan.node for plan in survey.plan.nodes])
            if not self._settings.json:
                self._show_plan(planned.inventory, survey)
            self._show_warnings()
            if self._settings.dry_run:
                return UpRound(survey.plan)
            if self._settings.yes and (older := self._list_unconfirmed_older_images(survey)):
                raise PiclusterError(
                    f"nothing was done, because {' and '.join(older)} would go back to an earlier version on newer data. "
                    "To go back with the data, use picluster services rollback. To keep the newer data, run: "
                    "picluster up --allow-older-image"
                )
            if self._erasure.ask(planned.inventory, survey.facts):
                continue
            if not self._confirm_plan(survey):
                show_message("nothing was done")
                return UpRound(survey.plan)
            has_asked = not self._settings.yes and any(node.steps or node.needs_reboot for node in survey.plan.nodes)
            if not has_asked or self._read_inventory() == (planned.inventory, planned.content):
                return self._fetch_images_and_apply(planned, limit)
            show_message(f"{self._session.path} has been edited since it was read; planning again")
        raise PiclusterError(f"{self._session.path} keeps changing; run this again when you have finished editing")

    def _plan(self, inventory: Inventory, content: bytes, limit: Sequence[str]) -> _PlannedRound:
        up = self._create_provisioner(inventory, content)
        return _PlannedRound(inventory, content, up, up.survey(select_nodes(inventory, limit), self._settings.only))

    def _plan_with_chosen_images(self, limit: Sequence[str]) -> _PlannedRound:
        """Plan twice if that chooses images: containers get what these declare, and the archive for backups names them."""
        notes_before = dict(self._images.notes)
        planned = self._plan(*self._read_inventory(), limit)
        has_new_images = self._images.notes != notes_before
        if not has_new_images or self._settings.dry_run:
            return planned
        self._images.keep(self._images.notes)
        return self._plan(*self._read_inventory(), limit)

    def _offer_passwordless_sudo(self, inventory: Inventory) -> bool:
        session = self._session
        return self._offers and offer_passwordless_sudo(session.path, inventory, session.sudo_asked, self._settings)

    def _offer_backup(self, planned: _PlannedRound) -> bool:
        """Only a run that brings the answer to all nodes asks. A refused one may come from an outdated inventory."""
        settings = self._settings
        is_partial = settings.limit or settings.only or settings.wait_s or settings.names
        if not self._offers or is_partial or settings.json or planned.survey.plan.refusals or not planned.survey.facts:
            return False
        return offer_backup(self._session.path, planned.inventory, may_ask=not (settings.yes or settings.dry_run))

    def _fetch_images_and_apply(self, planned: _PlannedRound, limit: Sequence[str]) -> UpRound:
        if not self._images.fetch(planned.survey.plan):
            planned = self._plan(planned.inventory, planned.content, limit)
        if planned.survey.covers("services") and would_strand_layers(planned.inventory, planned.survey):
            report = self._upgrade_first(planned)
            if report.failed:
                return UpRound(planned.survey.plan, report)
            planned = self._plan(planned.inventory, planned.content, limit)
        report = self._apply_and_record(planned.up, planned.survey, planned.inventory, planned.content)
        return UpRound(planned.survey.plan, report)

    def _upgrade_first(self, planned: _PlannedRound) -> Report:
        """Do what `picluster upgrade` does on the planned nodes that have an agent. That returns apps to their layers."""
        inventory, content = self._fetch_services_without_layers().merge_into(planned.inventory, planned.content)
        up = self._create_provisioner(inventory, content)
        names = [
            plan.node for plan in planned.survey.plan.nodes if not plan.problem and planned.survey.facts[plan.node].agent
        ]
        upgrade = Upgrade(planned.inventory, up, Cluster(self._session.pool, inventory))
        return upgrade.apply(up.survey(select_nodes(inventory, names), ("agent",)))

    def _fetch_services_without_layers(self) -> InstalledServices:
        inventory, content = read_for_nodes(self._session.path)
        if not any(service.container and service.volumes for service in inventory.services):
            return InstalledServices()
        outcomes = send_quietly(self._session.pool, inventory.nodes, GetHoldings(), ASK_S).values()
        return find_services_without_layers((outcome.value for outcome in outcomes if outcome.value), inventory, content)

    def _show_plan(self, inventory: Inventory, survey: Survey) -> None:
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

    def _apply_and_record(self, up: ClusterProvisioner, survey: Survey, inventory: Inventory, content: bytes) -> Report:
        """Apply a confirmed plan, and bring up to date what a recovery would need."""
        is_awaited = self._offers and self._settings.rehearses
        awaited = find_new_apps(inventory, survey.facts) if is_awaited else {}
        notes_before = dict(self._images.notes)
        report = self._apply(up, survey, awaited)
        if inventory.backup and self._images.notes != notes_before and "agent" in (survey.only or PARTS):
            report = _refresh_recovery_archive(self._create_provisioner(inventory, content), report)
        record_history(self._session, inventory, survey.facts)
        return report

    def apply_after_moves(self, new: Collection[str]) -> Report:
        """Apply the inventory after the `new` apps have moved in, and wait for their first rehearsal.

        All nodes are changed without a confirmation of the plan, and `--no-rehearsal` skips the wait. Failed nodes are added
        to the report's troubles.
        """
        if self._names:
            self._keep_other_apps()
        inventory, content = self._read_inventory()
        up = self._create_provisioner(inventory, content)
        is_awaited = self._settings.rehearses
        report = up.apply(up.survey(inventory.nodes), new=new if is_awaited else ())
        self._session.watcher.clear_display()
        return replace(report, troubles=(*(f"{failed.node}: {failed.text}" for failed in report.failed), *report.troubles))

    def has_unapplied_edits(self) -> bool:
        """Tell whether a node that answers lacks a change beyond its network settings and its agent's files."""
        inventory, content = self._read_inventory()
        plan = self._create_provisioner(inventory, content).survey(inventory.nodes).plan
        self._session.watcher.clear_display()
        changes = (change for node in plan.nodes for change in node.changes if change.steps)
        return bool(plan.refusals) or any(change.part not in ("network", "agent") for change in changes)

    def apply_network_part(self, names: Sequence[str]) -> dict[str, str]:
        """Change nothing else on these nodes, and ask nothing. Returns the failures by node."""
        failures = self._create_provisioner(*self._read_inventory()).apply_only_part(names, "network")
        self._session.watcher.clear_display()
        return failures

    def _keep_other_apps(self) -> None:
        """Arrange that only the named apps get their edits. The reverse proxy and DNS follow, with their deployed files."""
        installed = self._fetch_installed_except_named()
        inventory = installed.merge_into(*read_for_nodes(self._session.path))[0]
        named = {service.name for name in self._names for service in services_named(inventory, name)}
        following = [service.name for service in inventory.services if service.generated_files and service.name not in named]
        # Lists of users belong to the sites of the named apps too.
        own = [name for service in inventory.services if service.answers_at for _, name in service.secrets]
        files = fetch_deployed_files(self._session, installed, services=following, own=own)
        self._settings = replace(self._settings, installed=installed, installed_files=files, keeps_versions=True)
        self._images.kept = files.images

    def _fetch_installed_except_named(self) -> InstalledServices:
        """Ask the nodes for the services that they run, and return these with only the named apps taken from the owner's
        file.

        Raises PiclusterError if no node that answers is set up.
        """
        inventory, content = read_for_nodes(self._session.path)
        outcomes = self._session.pool.run_on_each(
            inventory.nodes, lambda _, shell: send(shell, GetHoldings()), ASK_S, "asking"
        ).values()
        names = [service.app_name for name in self._names for service in services_named(inventory, name)]
        installed = find_installed_services_except(
            names, (outcome.value for outcome in outcomes if outcome.value), inventory, content
        )
        if not any(outcome.value and outcome.value.inventory for outcome in outcomes):
            raise PiclusterError("none of the reachable Pis is set up yet. Run picluster up without an app name")
        return installed

    def _read_inventory(self) -> tuple[Inventory, bytes]:
        """Read the inventory, note its warnings, and return what is to be installed, both parsed and as the text for the
        nodes.

        A reading that was made in advance is used once in place of the file. The stored inventory and warnings are replaced.
        """
        reading = self._unused_reading or read_with_warnings(self._session.path)
        self._unused_reading = None
        self._inventory = reading.inventory
        self._warnings = reading.warnings
        self._own_text = reading.write_for_nodes()
        return self._settings.installed.merge_into(reading.inventory, self._own_text)

    def _show_warnings(self) -> None:
        """Print the warnings about the inventory that have not been printed yet."""
        path = self._session.path
        for mistake in (*list_region_mistakes(path), *self._warnings):
            if mistake not in self._shown_warnings:
                self._shown_warnings.add(mistake)
                show_message(str(mistake))

    def print_result(self, plan: Plan, report: Report) -> int:
        """Print the report as text with advice, or the plan and the report as JSON, and return the exit code.

        No text is printed for a refused plan, except with `--wait`.
        """
        self._session.watcher.clear_display()
        report = replace(report, troubles=(*report.troubles, *self._firewalls.troubles))
        report = replace(report, warnings=(*report.warnings, *self._firewalls.warnings))
        if self._settings.json:
            print(json.dumps({"plan": plan.as_json(), "report": report.as_json()}, indent=2))
        elif not plan.refusals or self._settings.wait_s:  # other nodes may have been set up, or be missing
            nodes = (
                replace(node, text="") if node.text == self._shown_notes.get(node.node) else node for node in report.nodes
            )
            lines = format_report(
                replace(report, nodes=tuple(nodes)), apps_of(self._inventory), verbose=self._settings.verbose
            )
            show_lines(*lines, *self._describe_next_steps(report))
        return report.exit_code

    def _apply(self, up: ClusterProvisioner, survey: Survey, new: Collection[str]) -> Report:
        """Apply the plan, and return its report, whose duration leaves out the time in which the user read the plan.

        `new` names the apps whose first rehearsal is waited for.
        """
        began_s = self._session.pool.working_s() - max(survey.took_s.values(), default=0.0)
        report = up.apply(survey, with_reboots=self._settings.reboot, new=new)
        return replace(report, took_s=self._session.pool.working_s() - began_s)

    def _describe_next_steps(self, report: Report) -> list[str]:
        """Return the last lines of the output: the site names to enter in the router, and the commands to run next."""
        are_sites_ready = report.exit_code == 0 and report.changed and not report.not_moved
        are_sites_ready = are_sites_ready and self._settings.may_add_sites
        addresses = self._inventory.configuration.addresses
        are_names_known = report.floated and any(floating.leads_to_sites for floating in addresses)
        names = list_manual_dns_entries(self._inventory) if are_sites_ready and not are_names_known else []
        steps = [task.removeprefix("! ") for task in join_paragraphs(report.tasks)]
        if names:
            advice = "Add these names to your router's DNS, or let the Pis resolve them: picluster services add dns"
            steps.append("\n  ".join([advice, *names]))
        path = None if is_found_without_name(self._session.path) else self._session.path
        return format_next_steps([*steps, *suggest_next_commands(report, path, self._settings.limit, self.verb)])

    def _create_provisioner(self, inventory: Inventory, content: bytes) -> ClusterProvisioner:
        """Return the object that surveys and changes the nodes for this inventory, with its planner and its guard of edits.

        `content` is the inventory's text for the nodes. Missing keys and certificates are created, in a dry run only in a
        copy of the secrets.
        """
        wants_services = not self._settings.only or "services" in self._settings.only
        images: Images = partial(self._images.for_nodes, inventory) if wants_services else lambda _facts: {}
        refuse_second_backup_password(self._session, inventory)
        material = self._prepare_material(inventory, content)
        planner = NodePlanner(inventory, self._settings.installed_files.merge_into(material), self._fetch_wheels, images)
        allowed = self._settings.allow_downgrade
        updates = self._configure_updates(inventory)
        pool = self._session.pool
        folder = LocalFolder(
            self._session.secrets,
            inventory,
            self._own_text,
            material,
            lambda: self._images.notes,
            self._settings.if_outdated,
            self._settings.installed_files,
            self._list_updated_services(inventory) if self._names else None,
        )
        edits = EditGuard(
            inventory,
            content.decode(),
            pool,
            identify_controller(),
            self._settings.lost,
            self._expects_data,
            folder,
            self._settings.is_recovery,
            None if self._settings.is_recovery else StoredHistory(self._session, inventory, material.backup),
        )
        return ClusterProvisioner(
            inventory,
            pool,
            planner,
            identify_controller(),
            is_address_reachable,
            allow_downgrade=allowed,
            updates=updates,
            edits=edits,
        )

    def _configure_updates(self, inventory: Inventory) -> Updates | None:
        """Return the planner and the context for updates that undo themselves on failure, or None with `--no-undo`."""
        if not self._settings.undoes:
            return None
        rollout = Rollout(self._session.pool, inventory, identify_controller(), time.sleep, self._confirm)
        only = self._list_updated_services(inventory) if self._settings.keeps_versions else None
        return Updates(
            UpdatePlanner(inventory.services, only),
            UpdateContext(rollout, new_update_id(), self._settings.rehearses, self._images.pin_earlier_image),
        )

    def _list_updated_services(self, inventory: Inventory) -> list[str]:
        """Return the services of the named apps, and those that follow them, such as the reverse proxy."""
        named = [service.name for name in self._names for service in services_named(inventory, name)]
        return named + [service.name for service in inventory.services if service.generated_files and self._names]

    def _confirm(self, question: str) -> bool:
        """End the progress display, and return whether a trial may run on data that cannot be rolled back."""
        self._session.watcher.clear_display()
        return confirm_irreversible(question, has_flag=self._settings.without_backup, yes=self._settings.yes)

    def _prepare_material(self, inventory: Inventory, content: bytes) -> Material:
        material = prepare_material(
            self._session,
            inventory,
            content,
            self._show_message_once,
            dry_run=self._settings.dry_run,
            fallback=self._settings.installed_files.contents,
        )
        return replace(material, erasable=self._erasure.list_confirmed_disks(inventory))

    def _fetch_wheels(self, facts: Mapping[str, Facts]) -> Mapping[str, tuple[Blob, ...]]:
        """Return the Python wheels that each of these nodes needs, by node.

        `facts` maps the nodes' names to what the survey found on them.
        """
        return collect_agent_wheels(facts, self._settings.wheels, self._show_message)

    def _show_message(self, text: str) -> None:
        """End the progress display and print a message, unless the output is JSON."""
        if not self._settings.json:
            self._session.watcher.clear_display()
            show_activity(text)

    def _show_message_once(self, text: str) -> None:
        """Print a message, unless this run has printed it before or the output is JSON."""
        if text not in self._shown_messages:
            self._shown_messages.add(text)
            self._show_message(text)

    def _confirm_plan(self, survey: Survey) -> bool:
        """Ask the user to confirm the changes and reboots, and return the answer. Without any, return True and ask nothing.

        Taking services back and rebooting this machine each have their own question. `--yes` agrees neither to an older
        image on newer data, nor to the reboot of this machine.
        """
        plans = [node for node in survey.plan.nodes if not node.problem]
        changed = summarize_node_names([node.node for node in plans if node.steps])
        rebooted = summarize_node_names([node.node for node in plans if node.needs_reboot and self._settings.reboot])
        actions = [f"apply this to {changed}"] if changed else []
        actions += [f"reboot {rebooted} one at a time"] if rebooted else []
        if not self._confirm_reverts(survey):
            return False
        if actions and not confirm(f"{' and '.join(actions).capitalize()}?", yes=self._settings.yes):
            return False
        names = [node.node for node in plans if node.needs_reboot and self._settings.reboot]
        return not names or confirm_own_machine(self._session.inventory, names, self._settings.own_machine, "reboot")

    def _confirm_reverts(self, survey: Survey) -> bool:
        if not survey.plan.reverted_services:
            return True
        question = f"Roll back {' and '.join(survey.plan.reverted_services)}?"
        if self._list_unconfirmed_older_images(survey):
            return confirm_irreversible(question, has_flag=False, yes=self._settings.yes)
        return confirm(question, yes=self._settings.yes)

    def _list_unconfirmed_older_images(self, survey: Survey) -> list[str]:
        """A recovery that keeps the versions makes no trial, and nodes start no older image on data without one."""
        settings = self._settings
        is_agreed = settings.allow_older_image or (settings.is_recovery and settings.keeps_versions)
        return [] if is_agreed else list_older_images_on_data(survey)

    def _conclude_dry_run(self, plan: Plan) -> int:
        """Print the plan if JSON is wanted, and return the exit code: 0 if no node has a problem, 2 if all have one,
        otherwise 1."""
        if self._settings.json:
            print(json.dumps({"plan": plan.as_json()}, indent=2))
        problem_count = sum(bool(node.problem) for node in plan.nodes)
        if not problem_count:
            return 0
        return 2 if problem_count == len(plan.nodes) else 1


def _describe_new_addresses(inventory: Inventory) -> list[str]:
    return [
        f"{node.name} gets the address {node.new_address} once its apps have moved, and {node.address} will float. "
        "Your router must not assign either address to another device"
        for node in inventory.nodes
        if node.new_address
    ]


def _refresh_recovery_archive(up: ClusterProvisioner, report: Report) -> Report:
    """Write the archive of the controller's files to the nodes again, and return the report with any failures added.

    This follows an undone update. With the archive from before, a recovery would install the image that has failed.
    """
    failures = up.write_only_files(
        (node.node for node in report.nodes if node not in report.failed), (CLUSTER_FILES, PAPER_FILES)
    )
    troubles = (
        f"backups of {name} refer to the failed image until the next picluster up: {why}" for name, why in failures.items()
    )
    return replace(report, troubles=(*report.troubles, *troubles))


def summarize_node_names(nodes: Sequence[str]) -> str:
    """Return up to five names joined by commas, or else their number, as in "7 nodes"."""
    return f"{len(nodes)} nodes" if len(nodes) > 5 else ", ".join(nodes)


def is_address_reachable(floating: FloatingAddress, port: int) -> bool:
    """Return whether the address answers on this TCP port; also True if this machine cannot tell, since the agents have
    reported it."""
    return probe_host_by_tcp(floating.address, port, REACH_S) is not False
